//! Decodes the bytes of a file, in the encodings that editors and shells use.

use super::ParseError;

/// Encodings of files without a byte-order mark.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Unmarked {
    /// UTF-8, or else ISO-8859-1, which Java uses.
    Latin1,
    /// Only UTF-8.
    Utf8,
}

/// Decodes a file. A byte-order mark selects UTF-8 or UTF-16, and is removed.
///
/// # Errors
/// The bytes are invalid in the file's encoding. The error has the line and says what to do.
pub fn decode(path: &str, bytes: &[u8], unmarked: Unmarked) -> Result<String, ParseError> {
    let fault = |line, what: &str| {
        let message = format!("{what}; save the file as UTF-8");
        ParseError { path: path.to_owned(), line, message }
    };
    let broken = |at: usize| {
        let line = 1 + bytes[..at].iter().filter(|byte| **byte == b'\n').count();
        fault(line, "this line has an invalid or incomplete character")
    };
    let text = match bytes {
        [0xff, 0xfe, rest @ ..] => utf16(rest, u16::from_le_bytes).ok_or_else(|| broken(0))?,
        [0xfe, 0xff, rest @ ..] => utf16(rest, u16::from_be_bytes).ok_or_else(|| broken(0))?,
        [0xef, 0xbb, 0xbf, rest @ ..] => {
            let text = std::str::from_utf8(rest).map_err(|error| broken(error.valid_up_to()))?;
            text.to_owned()
        }
        _ => match std::str::from_utf8(bytes) {
            Ok(text) => text.to_owned(),
            Err(_) if unmarked == Unmarked::Latin1 && is_latin1(bytes) => {
                bytes.iter().map(|byte| char::from(*byte)).collect()
            }
            Err(error) => return Err(broken(error.valid_up_to())),
        },
    };
    match text.find('\0') {
        None => Ok(text),
        Some(at) => {
            let line = 1 + text[..at].matches('\n').count();
            Err(fault(
                line,
                "this line has a NUL: the file is UTF-16 or UTF-32 without a byte-order mark, or not text",
            ))
        }
    }
}

/// Whether to read bytes that are not UTF-8 as ISO-8859-1, like Java. If other characters are valid UTF-8, the file is
/// damaged instead.
pub fn is_latin1(bytes: &[u8]) -> bool {
    let mut is_utf8 = true;
    bytes.utf8_chunks().all(|chunk| {
        is_utf8 &= chunk.invalid().is_empty();
        chunk.valid().is_ascii()
    }) && !is_utf8
}

/// Decodes UTF-16. Returns `None` if a character is incomplete.
fn utf16(bytes: &[u8], unit: fn([u8; 2]) -> u16) -> Option<String> {
    let (units, rest) = bytes.as_chunks::<2>();
    let text: Result<String, _> = char::decode_utf16(units.iter().copied().map(unit)).collect();
    if rest.is_empty() { text.ok() } else { None }
}
