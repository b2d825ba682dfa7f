//! Splits standard input into lines. PowerShell writes UTF-16 with a byte order mark, which is converted to UTF-8.
//! Input without a mark is passed on as bytes.

use std::io::Read;

use bytes::Bytes;

const MARKS: [(&[u8], Encoding); 3] = [
    (b"\xef\xbb\xbf", Encoding::Bytes),
    (b"\xff\xfe", Encoding::Utf16(u16::from_le_bytes)),
    (b"\xfe\xff", Encoding::Utf16(u16::from_be_bytes)),
];

/// Longest line. No broker accepts a record of this size, and without a limit an endless line would fill the memory.
pub(crate) const LINE_BYTES_MAX: usize = 128 << 20;

#[derive(Debug, Clone, Copy, Default)]
enum Encoding {
    /// Too few bytes have arrived to decide.
    #[default]
    Unknown,
    Bytes,
    Utf16(fn([u8; 2]) -> u16),
}

/// Input that arrives in pieces.
#[derive(Default)]
pub struct TextInput {
    encoding: Encoding,
    /// Bytes that are not yet decoded: part of a mark or of a character.
    raw: Vec<u8>,
    /// The beginning of an unfinished line.
    text: Vec<u8>,
}

impl TextInput {
    pub fn new() -> Self {
        Self::default()
    }

    /// Adds a piece, and returns the completed lines without line ends. An empty piece marks the end of the input,
    /// where the last line may lack its line end.
    ///
    /// # Errors
    /// The input has the mark of UTF-16 and is not valid UTF-16, or a line is too long.
    pub fn take(&mut self, piece: Vec<u8>) -> Result<Vec<Bytes>, String> {
        let too_long = || format!("a line is longer than {} MiB", LINE_BYTES_MAX >> 20);
        let ended = piece.is_empty();
        if self.raw.is_empty() {
            self.raw = piece;
        } else {
            self.raw.extend(piece);
        }
        if let Encoding::Unknown = self.encoding {
            let is_begun = |(mark, _): &(&[u8], Encoding)| mark.starts_with(&self.raw);
            let mark = MARKS.into_iter().find(|(mark, _)| self.raw.starts_with(mark));
            if mark.is_none() && !ended && MARKS.iter().any(is_begun) {
                return Ok(Vec::new());
            }
            let (mark, encoding) = mark.unwrap_or((b"", Encoding::Bytes));
            self.raw.drain(..mark.len());
            self.encoding = encoding;
        }
        let searched = self.text.len();
        match self.encoding {
            Encoding::Utf16(unit) => self.decode(unit, ended)?,
            _ if self.text.is_empty() => self.text = std::mem::take(&mut self.raw),
            // Check the limit before appending, because the buffer would otherwise double its capacity for bytes that are rejected
            // anyway.
            _ if searched + self.raw.len() > LINE_BYTES_MAX && !self.raw.contains(&b'\n') => {
                return Err(too_long());
            }
            _ => {
                let no_memory =
                    |_| format!("there is no memory for a line of {} MiB", searched >> 20);
                self.text.try_reserve(self.raw.len()).map_err(no_memory)?;
                self.text.append(&mut self.raw);
            }
        }
        if ended && !self.text.is_empty() {
            self.text.push(b'\n');
        }
        let lines = take_lines(&mut self.text, searched);
        match self.text.len() {
            0..=LINE_BYTES_MAX => Ok(lines),
            _ => Err(too_long()),
        }
    }

    fn decode(&mut self, unit: fn([u8; 2]) -> u16, ended: bool) -> Result<(), String> {
        let (pairs, rest) = self.raw.as_chunks::<2>();
        let mut units: Vec<u16> = pairs.iter().copied().map(unit).collect();
        // The second half of a surrogate pair may be in the next piece.
        let is_half = !ended && units.last().is_some_and(|last| (0xd800..0xdc00).contains(last));
        units.truncate(units.len() - usize::from(is_half));
        let text = String::from_utf16(&units).ok().filter(|_| !ended || rest.is_empty());
        let text =
            text.ok_or("the input begins with a UTF-16 byte order mark, but is not valid UTF-16")?;
        self.text.extend(text.as_bytes());
        self.raw.drain(..units.len() * 2);
        Ok(())
    }
}

/// Removes the complete lines from the buffer, and returns them without line ends. They share their memory. There is no line end in
/// the first `searched` bytes: searching them again for every piece would make a long line slow.
fn take_lines(buffer: &mut Vec<u8>, searched: usize) -> Vec<Bytes> {
    let Some(last) = memchr::memrchr(b'\n', &buffer[searched..]) else { return Vec::new() };
    let rest = buffer.split_off(searched + last + 1);
    // A short piece must not keep the whole buffer of its read while its records wait.
    let whole = Bytes::from(std::mem::replace(buffer, rest).into_boxed_slice());
    let mut start = 0;
    let line_to = |end: usize| {
        let line = &whole[std::mem::replace(&mut start, end + 1)..end];
        whole.slice_ref(line.strip_suffix(b"\r").unwrap_or(line))
    };
    memchr::memchr_iter(b'\n', &whole).map(line_to).collect()
}

/// The parts of a line between its carriage returns.
pub(crate) fn split_at_returns(line: &Bytes) -> impl Iterator<Item = Bytes> {
    let mut start = 0;
    let ends = memchr::memchr_iter(b'\r', line).chain([line.len()]);
    ends.map(move |end| line.slice(std::mem::replace(&mut start, end + 1)..end))
}

/// The bytes before and after the first separator. An empty separator is never found.
pub(crate) fn split_once<'a>(bytes: &'a [u8], separator: &[u8]) -> Option<(&'a [u8], &'a [u8])> {
    let mut candidates = memchr::memchr_iter(*separator.first()?, bytes);
    candidates.find_map(|at| Some((&bytes[..at], bytes[at..].strip_prefix(separator)?)))
}

/// Reads the input that is available, or waits for at least one byte; empty at the end. Lines typed by hand are sent at
/// once, and pipes are read in large pieces.
pub fn read_some() -> std::io::Result<Vec<u8>> {
    let mut some = vec![0; 64 << 10];
    let count = std::io::stdin().read(&mut some)?;
    some.truncate(count);
    Ok(some)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Goal: the lines depend neither on the encoding nor on how the input is cut into pieces.
    #[test]
    fn lines_do_not_depend_on_encoding_and_pieces() {
        let text = "a\r\nZürich 🚋\n\nlast";
        let units = || std::iter::once(0xfeff).chain(text.encode_utf16());
        let plain = text.as_bytes().to_vec();
        let inputs = [
            [b"\xef\xbb\xbf", plain.as_slice()].concat(),
            units().flat_map(u16::to_le_bytes).collect(),
            units().flat_map(u16::to_be_bytes).collect(),
            plain,
        ];
        for input in &inputs {
            for size in [1, 3, 1000] {
                let mut reading = TextInput::new();
                let pieces = input.chunks(size).map(<[u8]>::to_vec).chain([Vec::new()]);
                let lines: Vec<Bytes> =
                    pieces.flat_map(|piece| reading.take(piece).unwrap()).collect();
                let lines: Vec<&str> =
                    lines.iter().map(|line| std::str::from_utf8(line).unwrap()).collect();
                assert_eq!(lines, ["a", "Zürich 🚋", "", "last"], "{size}: {input:?}");
            }
        }
    }

    #[test]
    fn bytes_without_a_mark_stay_and_half_characters_and_endless_lines_are_rejected() {
        let mut bytes = TextInput::new();
        assert_eq!(bytes.take(b"\xff\n\xef\xbb".to_vec()), Ok(vec![Bytes::from_static(b"\xff")]));
        assert_eq!(bytes.take(Vec::new()), Ok(vec![Bytes::from_static(b"\xef\xbb")]));
        let mut endless = TextInput::new();
        let mut pieces = std::iter::repeat_with(|| endless.take(vec![b'a'; 1 << 20]));
        assert!(pieces.by_ref().take(128).all(|lines| lines == Ok(Vec::new())));
        assert!(pieces.next().unwrap().is_err());
        let mut half = TextInput::new();
        assert_eq!(half.take(b"\xff\xfea".to_vec()), Ok(Vec::new()));
        assert!(half.take(Vec::new()).is_err());
    }
}
