//! Cuts a stream of bytes into JSON objects. It looks at each byte once, and leaves the check of the JSON to its caller.

use bytes::{Bytes, BytesMut};

#[derive(Default)]
pub(super) struct ObjectSplitter {
    bytes: BytesMut,
    scanned: usize,
    depth: usize,
    is_in_string: bool,
    is_escaped: bool,
}

/// The stream has something other than a JSON object between its objects.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct NotAnObject;

impl ObjectSplitter {
    pub(super) fn push(&mut self, piece: &[u8]) {
        self.bytes.extend_from_slice(piece);
    }

    /// The bytes that are not yet returned.
    pub(super) fn waiting_bytes(&self) -> usize {
        self.bytes.len()
    }

    /// The bytes that [`Self::next`] has not looked at.
    pub(super) fn unscanned_bytes(&self) -> usize {
        self.bytes.len() - self.scanned
    }

    /// Whether an object has begun and not ended.
    pub(super) fn is_inside(&self) -> bool {
        self.depth > 0
    }

    pub(super) fn next(&mut self) -> Result<Option<Bytes>, NotAnObject> {
        while let Some(&byte) = self.bytes.get(self.scanned) {
            self.scanned += 1;
            match byte {
                _ if self.is_escaped => self.is_escaped = false,
                b'\\' if self.is_in_string => self.is_escaped = true,
                b'"' if self.depth > 0 => self.is_in_string = !self.is_in_string,
                _ if self.is_in_string => {}
                b'{' => self.depth += 1,
                b'}' if self.depth > 1 => self.depth -= 1,
                b'}' if self.depth == 1 => {
                    self.depth = 0;
                    return Ok(Some(
                        self.bytes.split_to(std::mem::take(&mut self.scanned)).freeze(),
                    ));
                }
                _ if self.depth > 0 => {}
                _ if byte.is_ascii_whitespace() => {
                    drop(self.bytes.split_to(std::mem::take(&mut self.scanned)))
                }
                _ => return Err(NotAnObject),
            }
        }
        Ok(None)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn objects_are_found_wherever_the_pieces_end() {
        let objects = [r#"{"a":"}\"{\\"}"#, "{}", r#"{"b":[{"c":{}}]}"#];
        let stream = format!(" {}\r\n{}{} ", objects[0], objects[1], objects[2]);
        for size in 1..=stream.len() {
            let mut splitter = ObjectSplitter::default();
            let mut found = Vec::new();
            for piece in stream.as_bytes().chunks(size) {
                splitter.push(piece);
                found.extend(std::iter::from_fn(|| splitter.next().unwrap()));
            }
            assert_eq!((found, splitter.waiting_bytes()), (objects.map(Bytes::from).to_vec(), 0));
            splitter.push(b"[{}]");
            assert_eq!(splitter.next(), Err(NotAnObject));
        }
    }
}
