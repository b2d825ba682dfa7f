//! Whether the keys of a topic are Java's numbers. That decides the text form of a key whose bytes could be a number or text.

use ottla_http::error::{HttpError, HttpResult};

use crate::{key_text, payload};

/// What the keys so far say about their topic. It only ever changes to a later variant. The numbers are sizes in bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum KeyKind {
    #[default]
    Unknown,
    SameSize(usize),
    Numbers(usize),
    Mixed,
}

impl KeyKind {
    /// `is_number` says that the key's own text form is a number.
    pub(super) fn with_key(self, key: &[u8], is_number: bool) -> KeyKind {
        match self {
            KeyKind::SameSize(size) | KeyKind::Numbers(size) if size != key.len() => KeyKind::Mixed,
            KeyKind::Unknown | KeyKind::SameSize(_)
                if is_number && !payload::has_no_control_characters(key) =>
            {
                KeyKind::Numbers(key.len())
            }
            KeyKind::Unknown => KeyKind::SameSize(key.len()),
            kind => kind,
        }
    }

    /// The bytes of a new key without a schema, which a request names by this text.
    ///
    /// # Errors
    /// If the topic's keys are numbers, and the text is none of their size.
    pub fn bytes_of(self, text: &[u8]) -> HttpResult<Vec<u8>> {
        let KeyKind::Numbers(size) = self else { return Ok(text.to_vec()) };
        let number = str::from_utf8(text).ok().and_then(|text| text.parse::<i64>().ok());
        let bytes = number.map(|number| number.to_be_bytes()[8 - size..].to_vec());
        let is_exact =
            |bytes: &Vec<u8>| key_text::shows_number(bytes, &String::from_utf8_lossy(text));
        bytes.filter(is_exact).ok_or_else(|| only_numbers(size))
    }

    /// # Errors
    /// If a new key with these bytes would change the text forms of other keys.
    pub fn admit(self, key: &[u8], has_schema: bool) -> HttpResult<()> {
        let is_number =
            key_text::of_bytes(key).is_some_and(|text| key_text::shows_number(key, &text));
        match (self, if has_schema { KeyKind::Mixed } else { self.with_key(key, is_number) }) {
            (KeyKind::Numbers(size), KeyKind::Mixed) => Err(only_numbers(size)),
            (KeyKind::SameSize(size), KeyKind::Numbers(_)) => Err(HttpError::new(
                422,
                format!(
                    "all keys of the topic are text of {size} bytes, and this one would make them count as numbers; write it as text"
                ),
            )),
            _ => Ok(()),
        }
    }
}

fn only_numbers(size: usize) -> HttpError {
    let bits = size * 8;
    HttpError::new(
        422,
        format!(
            "the keys of the topic are numbers of {bits} bits, so a new key must be such a number too"
        ),
    )
}
