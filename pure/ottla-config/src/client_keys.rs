//! Finds the keys of a `client.properties` that no Java client of Kafka knows.

use crate::{edit_distance, providers};

/// The keys of Kafka's producer, consumer and admin client, one in each line.
const KEYS: &str = include_str!("client_keys.txt");
/// The prefixes of the keys for a schema registry.
const REGISTRY_PREFIXES: [&str; 3] = ["schema.registry.", "basic.auth.", "bearer.auth."];
/// The keys for a schema registry that Ottla's commands read.
const REGISTRY_KEYS: [&str; 6] = [
    "basic.auth.credentials.source",
    "basic.auth.user.info",
    "bearer.auth.token",
    "schema.registry.basic.auth.user.info",
    "schema.registry.bearer.auth.token",
    "schema.registry.url",
];

/// A key that has no effect.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StrayClientKey {
    /// The key is probably a misspelling of this one.
    Near(&'static str),
    Unknown,
}

/// Classifies a key that has no effect. `None` for a known key, and for text that does not look like a key: it may be the rest of a
/// broken line with a password, and must not be printed.
pub fn stray(key: &str) -> Option<StrayClientKey> {
    let known = || KEYS.lines().chain(REGISTRY_KEYS);
    if known().any(|name| name == key) || providers::is_provider_key(key) {
        return None;
    }
    let dotted = key.to_ascii_lowercase().replace(['_', '-'], ".");
    if let Some(near) = edit_distance::nearest(&dotted, known()) {
        return Some(StrayClientKey::Near(near));
    }
    let is_key =
        key.contains('.') && key.bytes().all(|one| one.is_ascii_lowercase() || one == b'.');
    let is_of_registry = REGISTRY_PREFIXES.iter().any(|prefix| key.starts_with(prefix));
    (is_key && !is_of_registry).then_some(StrayClientKey::Unknown)
}

#[cfg(test)]
mod tests {
    use super::StrayClientKey::{Near, Unknown};
    use super::*;

    #[test]
    fn a_misspelt_key_is_named_and_a_piece_of_a_password_is_not() {
        for (key, expected) in [
            ("security.protocol", None),
            ("config.providers.env.class", None),
            ("schema.registry.ssl.truststore.location", None),
            ("securty.protocol", Some(Near("security.protocol"))),
            ("SECURITY_PROTOCOL", Some(Near("security.protocol"))),
            ("sasl.mechanisms", Some(Near("sasl.mechanism"))),
            ("schema.registry.urls", Some(Near("schema.registry.url"))),
            ("sasl.username", Some(Unknown)),
            ("hunter2", None),
            ("Tr0ub4dor.3\";", None),
        ] {
            assert_eq!(stray(key), expected, "{key}");
        }
    }
}
