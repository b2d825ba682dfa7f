//! Joins the lines of pretty-printed JSON into one value.

use bytes::Bytes;

/// An object or an array whose end has not come yet.
#[derive(Default)]
pub(super) struct OpenDocument {
    text: Vec<u8>,
    depth: usize,
}

impl OpenDocument {
    pub(super) fn is_open(&self) -> bool {
        self.depth > 0
    }

    /// Adds a line. Returns the collected text once all its brackets are closed, or once it is longer than `bytes_max`.
    pub(super) fn add(&mut self, line: &[u8], bytes_max: usize) -> Option<Bytes> {
        let mut in_string = false;
        let mut is_escaped = false;
        for byte in line {
            match byte {
                _ if std::mem::take(&mut is_escaped) => {}
                b'\\' => is_escaped = in_string,
                b'"' => in_string = !in_string,
                b'{' | b'[' if !in_string => self.depth += 1,
                b'}' | b']' if !in_string => self.depth = self.depth.saturating_sub(1),
                _ => {}
            }
        }
        if !self.text.is_empty() {
            self.text.push(b'\n');
        }
        self.text.extend_from_slice(line);
        // A JSON string cannot continue in the next line. So return the text now if a string is open, and let the parser reject it.
        (!self.is_open() || in_string || self.text.len() > bytes_max).then(|| self.take())
    }

    pub(super) fn take(&mut self) -> Bytes {
        std::mem::take(self).text.into()
    }
}
