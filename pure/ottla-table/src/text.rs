//! Turns the bytes of a file into text, in the encodings that spreadsheets and Windows write.

use encoding_rs::{Decoder, DecoderResult, Encoding, UTF_8, UTF_16BE, UTF_16LE, WINDOWS_1252};

/// The encoding of a file, if the user names it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TextEncoding(&'static Encoding);

impl std::str::FromStr for TextEncoding {
    type Err = String;

    fn from_str(label: &str) -> Result<Self, String> {
        Encoding::for_label_no_replacement(label.as_bytes()).map(Self).ok_or_else(|| {
            format!(
                "{label:?} is not an encoding such as utf-8, utf-16le, windows-1250 or shift_jis"
            )
        })
    }
}

/// Takes a file in pieces. The text does not depend on where they are cut.
///
/// A byte order mark decides, then the user, then the zero bytes of UTF-16. Otherwise the first byte beyond ASCII
/// decides between UTF-8 and Windows-1252.
#[derive(Default)]
pub struct TextDecoder {
    named: Option<TextEncoding>,
    decoder: Option<Decoder>,
    /// Bytes that are buffered until the encoding is detected.
    pending: Vec<u8>,
    has_begun: bool,
    is_guessed: bool,
}

/// Enough bytes to recognize a byte order mark, or one whole UTF-8 character.
const LOOK_AHEAD: usize = 4;

const SIGNATURES: [(&[u8], &str); 16] = [
    (b"PK\x03\x04", "a ZIP archive, such as an .xlsx or .ods file: save the sheet as CSV"),
    (b"\xd0\xcf\x11\xe0", "an .xls file: save the sheet as CSV"),
    (b"\x1f\x8b", "compressed with gzip: unpack it first"),
    (b"\x28\xb5\x2f\xfd", "compressed with zstd: unpack it first"),
    (b"\xfd7zXZ", "compressed with xz: unpack it first"),
    (b"BZh91AY&SY", "compressed with bzip2: unpack it first"),
    (b"\x04\x22\x4d\x18", "compressed with lz4: unpack it first"),
    (b"7z\xbc\xaf", "a 7-Zip archive: unpack it first"),
    (b"PAR1\x15", "a Parquet file: export it as CSV or JSON"),
    (b"Obj\x01", "an Avro container file: export it as JSON"),
    (b"ARROW1\0", "an Arrow file: export it as CSV or JSON"),
    (b"SQLite format 3\0", "an SQLite database: export a table as CSV or JSON"),
    (b"%PDF-", "a PDF document, and not text"),
    (b"\x89PNG", "an image, and not text"),
    (b"\xff\xfe\0\0", "UTF-32: save it as UTF-8"),
    (b"\0\0\xfe\xff", "UTF-32: save it as UTF-8"),
];

/// Returns false if more of a file's first bytes are needed to tell what it is.
///
/// # Errors
/// The file begins like a known kind that is not text.
pub fn check_signature(first: &[u8]) -> Result<bool, String> {
    const TAR_MARK_AT: usize = 257;
    if first.get(TAR_MARK_AT - 1..).is_some_and(|rest| rest.starts_with(b"\0ustar")) {
        return Err("the input is a tar archive: unpack it first".to_owned());
    }
    match SIGNATURES.iter().find(|(signature, _)| first.starts_with(signature)) {
        Some((_, kind)) => Err(format!("the input is {kind}")),
        None => Ok(!SIGNATURES.iter().any(|(signature, _)| signature.starts_with(first))),
    }
}

/// The text of a whole file.
///
/// # Errors
/// The file is not text.
pub fn decoded(bytes: &[u8]) -> Result<String, String> {
    let mut text = String::new();
    TextDecoder::new(None).push(bytes, true, &mut text).map(|()| text)
}

impl TextDecoder {
    pub fn new(named: Option<TextEncoding>) -> Self {
        Self { named, ..Self::default() }
    }

    /// Whether the file is read as Windows-1252 only because it is not UTF-8.
    pub fn is_guessed(&self) -> bool {
        self.is_guessed
    }

    /// Appends the text of a piece.
    ///
    /// # Errors
    /// The file is not text. `out` then ends where the fault begins.
    pub fn push(&mut self, piece: &[u8], is_last: bool, out: &mut String) -> Result<(), String> {
        let before = out.len();
        let outcome = self.push_any(piece, is_last, out);
        let Some(zero) = out[before..].find('\0') else { return outcome };
        out.truncate(before + zero);
        Err("the input has a zero byte, so it is not text; for UTF-16 add --encoding utf-16le"
            .into())
    }

    fn push_any(&mut self, piece: &[u8], is_last: bool, out: &mut String) -> Result<(), String> {
        if self.decoder.is_some() {
            return self.decode(piece, is_last, out);
        }
        self.pending.extend_from_slice(piece);
        let Some(encoding) = self.decide(is_last, out)? else { return Ok(()) };
        self.decoder = Some(encoding.new_decoder_without_bom_handling());
        let pending = std::mem::take(&mut self.pending);
        self.decode(&pending, is_last, out)
    }

    /// Tries to detect the encoding, and returns `None` if it is still undecided. Meanwhile it moves the leading ASCII text to
    /// `out`.
    fn decide(
        &mut self,
        is_last: bool,
        out: &mut String,
    ) -> Result<Option<&'static Encoding>, String> {
        if !self.has_begun {
            if (!check_signature(&self.pending)? || self.pending.len() < LOOK_AHEAD) && !is_last {
                return Ok(None);
            }
            self.has_begun = true;
            let marked = Encoding::for_bom(&self.pending);
            self.pending.drain(..marked.map_or(0, |(_, length)| length));
            let known = marked.map(|(encoding, _)| encoding).or(self.named.map(|named| named.0));
            match (known, &self.pending[..]) {
                (Some(_), _) => return Ok(known),
                (None, [1..=255, 0, 1..=255, 0, ..]) => return Ok(Some(UTF_16LE)),
                (None, [0, 1..=255, 0, 1..=255, ..]) => return Ok(Some(UTF_16BE)),
                _ => {}
            }
        }
        let ascii = Encoding::ascii_valid_up_to(&self.pending);
        out.push_str(std::str::from_utf8(&self.pending[..ascii]).unwrap_or_default());
        self.pending.drain(..ascii);
        if self.pending.is_empty() || self.pending.len() < LOOK_AHEAD && !is_last {
            return Ok(None);
        }
        self.is_guessed =
            Encoding::utf8_valid_up_to(&self.pending[..self.pending.len().min(LOOK_AHEAD)]) == 0;
        Ok(Some(if self.is_guessed { WINDOWS_1252 } else { UTF_8 }))
    }

    fn decode(&mut self, mut bytes: &[u8], is_last: bool, out: &mut String) -> Result<(), String> {
        let Some(decoder) = &mut self.decoder else { return Ok(()) };
        loop {
            out.reserve(3 * bytes.len() + 16);
            let (result, read) = decoder.decode_to_string_without_replacement(bytes, out, is_last);
            match result {
                DecoderResult::InputEmpty => return Ok(()),
                DecoderResult::OutputFull => bytes = &bytes[read..],
                DecoderResult::Malformed(..) => {
                    let name = decoder.encoding().name();
                    return Err(format!(
                        "the input began as {name}, but this is not {name}; --encoding names another one"
                    ));
                }
            }
        }
    }
}
