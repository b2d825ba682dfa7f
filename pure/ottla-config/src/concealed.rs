//! Keeps secrets out of values that are printed or described: the results of config providers, and passwords in URLs.

use std::collections::BTreeMap;

use crate::check::Check;
use crate::definition::ConfigType;
use crate::keys;

/// The values that config providers have returned, by key.
#[derive(Clone, PartialEq, Eq, Default)]
pub struct ProvidedValues(pub(crate) BTreeMap<String, Vec<ProvidedValue>>);

#[derive(Clone, PartialEq, Eq)]
pub(crate) struct ProvidedValue {
    pub(crate) value: String,
    /// The text as it was written, with its placeholders.
    pub(crate) written: String,
    pub(crate) is_dynamic: bool,
}

impl ProvidedValues {
    pub(crate) fn add(&mut self, key: &str, provided: ProvidedValue) {
        let known = self.0.entry(key.to_owned()).or_default();
        if !known.contains(&provided) {
            known.push(provided);
        }
    }

    /// Finds the entry for a value that a config provider has returned for this key. A key with a listener prefix may inherit its
    /// value from the key without the prefix, so that key is tried too.
    pub(crate) fn find(&self, key: &str, value: &str) -> Option<&ProvidedValue> {
        let of = |key: &str| self.0.get(key)?.iter().rfind(|one| one.value == value);
        of(key).or_else(|| of(keys::listener_base(key)?))
    }
}

impl std::fmt::Debug for ProvidedValues {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_set().entries(self.0.keys()).finish()
    }
}

impl ProvidedValue {
    /// Whether the value may be shown, because no valid value of this key can be a secret. In a dynamic setting, free text is never
    /// public, because a client could put a placeholder for a secret under any key.
    pub(crate) fn is_public(&self, key: &str) -> bool {
        use ConfigType::{Class, List, Password, String};
        keys::find_broker(key).is_some_and(|def| {
            !matches!(def.value_type, String | List | Class | Password)
                || matches!(
                    def.check,
                    Check::OneOf(_) | Check::OneOfIgnoringCase(_) | Check::ListOf(_)
                )
                || !self.is_dynamic && PUBLIC.contains(&def.name)
        })
    }
}

/// Keys whose values are never secret: the node announces them to every client or in its first log lines, and tools parse them.
const PUBLIC: [&str; 12] = [
    "advertised.listeners",
    "broker.rack",
    "controller.listener.names",
    "controller.quorum.bootstrap.servers",
    "controller.quorum.voters",
    "inter.broker.listener.name",
    "listener.security.protocol.map",
    "listeners",
    "log.dir",
    "log.dirs",
    "metadata.log.dir",
    "ottla.http.listen",
];

/// The text with `[hidden]` for the user, the password and the query of each URL in it.
pub fn without_url_secrets(text: &str) -> String {
    if !text.contains(':') {
        return text.to_owned();
    }
    let hidden = |word: &str| {
        let Some((scheme, rest)) = word.split_once("://") else { return word.to_owned() };
        // People do not escape `/`, `?` and `@` in their passwords, so take everything before the last `@` as user and password.
        let (user, rest) = rest.rsplit_once('@').map_or(("", rest), |(user, rest)| {
            // There is a `?` before the `@`, so the `@` may be part of the URL's query. Hide the text after it too.
            if user.contains('?') {
                ("[hidden]", &rest[rest.trim_end().len()..])
            } else {
                ("[hidden]@", rest)
            }
        });
        match rest.split_once('?') {
            Some((place, _)) => {
                format!("{scheme}://{user}{place}?[hidden]{}", &rest[rest.trim_end().len()..])
            }
            None => format!("{scheme}://{user}{rest}"),
        }
    };
    text.split_inclusive(char::is_whitespace).map(hidden).collect()
}
