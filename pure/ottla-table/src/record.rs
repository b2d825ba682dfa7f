//! A record as a filter and an export see it.

use ottla_schema::TypedJson;

#[derive(Debug, Clone, Copy, Default)]
pub struct RecordView<'a> {
    pub topic: &'a str,
    pub partition: i32,
    pub offset: i64,
    /// Milliseconds since 1970.
    pub timestamp: i64,
    pub key: PartView<'a>,
    pub value: PartView<'a>,
    pub headers: &'a [(&'a [u8], Option<&'a [u8]>)],
}

/// A key or a value.
#[derive(Debug, Clone, Copy, Default)]
pub enum PartView<'a> {
    #[default]
    Null,
    Bytes(&'a [u8]),
    /// The JSON that a schema has made of the bytes.
    Decoded(&'a TypedJson),
}

impl<'a> PartView<'a> {
    pub fn new(bytes: Option<&'a [u8]>, decoded: Option<&'a TypedJson>) -> Self {
        decoded.map(Self::Decoded).or(bytes.map(Self::Bytes)).unwrap_or_default()
    }

    pub(crate) fn bytes(self) -> &'a [u8] {
        match self {
            Self::Null => &[],
            Self::Bytes(bytes) => bytes,
            Self::Decoded(json) => json.text.as_bytes(),
        }
    }

    pub(crate) fn decoded(self) -> Option<&'a TypedJson> {
        if let Self::Decoded(json) = self { Some(json) } else { None }
    }

    pub(crate) fn is_binary(self) -> bool {
        matches!(self, Self::Bytes(_)) && self.text().is_none()
    }

    /// Without a byte order mark. `None` for null, and for bytes that are not UTF-8. Numbers in big-endian are often
    /// valid UTF-8, so a zero byte at the start means binary, and so does a control byte in 2, 4 or 8 bytes.
    pub(crate) fn text(self) -> Option<&'a str> {
        match self {
            Self::Null | Self::Bytes([0, ..]) => None,
            Self::Bytes(bytes) if looks_like_integer(bytes) => None,
            Self::Bytes(bytes) => {
                std::str::from_utf8(bytes.strip_prefix(b"\xef\xbb\xbf").unwrap_or(bytes)).ok()
            }
            Self::Decoded(json) => Some(&json.text),
        }
    }
}

/// Whether the bytes look like a big-endian integer and not like text. The console shows the same bytes as a number.
fn looks_like_integer(bytes: &[u8]) -> bool {
    matches!(bytes.len(), 2 | 4 | 8)
        && bytes.iter().any(|byte| *byte < b' ' && !b"\t\n\r\x1b".contains(byte))
}
