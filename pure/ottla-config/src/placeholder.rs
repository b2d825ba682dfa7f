//! Finds placeholders in values: `${provider:path:key}` as Kafka reads them, and `${NAME}`, which nothing replaces.

use std::ops::Range;

/// `${provider:key}` or `${provider:path:key}`.
pub(crate) struct Placeholder<'a> {
    /// The placeholder's byte range in the value, including the braces.
    pub(crate) place: Range<usize>,
    pub(crate) provider: &'a str,
    pub(crate) path: &'a str,
    pub(crate) key: &'a str,
}

impl Placeholder<'_> {
    /// Whether the text only looks like a placeholder and is probably part of a generated password, because its provider name has
    /// characters that nobody would use. Text that contains the start of another placeholder never counts as accidental.
    pub(crate) fn is_accidental(&self) -> bool {
        let is_usual = |c: char| c.is_alphanumeric() || c.is_whitespace() || "_.-{".contains(c);
        !self.provider.chars().all(is_usual)
            && [self.provider, self.path, self.key].iter().all(|part| !part.contains("${"))
    }
}

pub(crate) fn placeholders(text: &str) -> impl Iterator<Item = Placeholder<'_>> {
    braced(text).filter_map(|(place, inner)| {
        let (provider, rest) = inner.split_once(':')?;
        let (path, key) = rest.split_once(':').unwrap_or(("", rest));
        Some(Placeholder { place, provider, path, key })
    })
}

/// Whether the text has a placeholder for a config provider.
pub fn has_placeholder(text: &str) -> bool {
    placeholders(text).next().is_some()
}

/// The error message for a secret that contains `${NAME}`. It explains how to use a config provider instead.
pub(crate) const BARE_NAME: &str = "nothing replaces ${NAME} in this secret; write ${env:NAME} and set config.providers=env \
    and config.providers.env.class=org.apache.kafka.common.config.provider.EnvVarConfigProvider. A password that really \
    has these characters must come from such a variable too";

/// Whether the text has `${NAME}`, as a shell or a template leaves it when it does not replace it.
pub(crate) fn has_bare_name(text: &str) -> bool {
    let is_name = |inner: &str| {
        inner.starts_with(|c: char| c.is_ascii_alphabetic() || c == '_')
            && inner.chars().all(|c| c.is_ascii_alphanumeric() || "_.-".contains(c))
    };
    braced(text).any(|(_, inner)| is_name(inner))
}

/// Each `${…}` with the text between its braces. The first `}` ends it.
fn braced(text: &str) -> impl Iterator<Item = (Range<usize>, &str)> {
    let mut from = 0;
    std::iter::from_fn(move || {
        let start = from + text[from..].find("${")?;
        let end = start + text[start..].find('}')?;
        from = end + 1;
        Some((start..from, &text[start + 2..end]))
    })
}
