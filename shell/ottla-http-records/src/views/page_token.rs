//! A position in a list of keys as text for a URL: up to three parts in base64url, separated by dots.

use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use ottla_view::KeyPosition;

pub fn write(position: &KeyPosition) -> String {
    let texts = position.after_text.iter().flat_map(|(text, key)| [text, key]);
    Vec::from_iter(position.after_bytes.iter().chain(texts).map(|part| base64url(part))).join(".")
}

pub fn read(token: &str) -> Option<KeyPosition> {
    let parts = token
        .split_terminator('.')
        .map(|part| BASE64_URL_SAFE_NO_PAD.decode(part.trim_end_matches('=')).ok());
    let mut parts = parts.collect::<Option<Vec<_>>>()?.into_iter();
    let after_bytes = if parts.len() == 2 { None } else { parts.next() };
    let after_text = parts.next().zip(parts.next());
    parts.next().is_none().then_some(KeyPosition { after_bytes, after_text })
}

/// Encodes a key for a URL. The empty key becomes `=`, because a path cannot have an empty segment.
pub fn base64url(key: &[u8]) -> String {
    if key.is_empty() { "=".to_owned() } else { BASE64_URL_SAFE_NO_PAD.encode(key) }
}
