//! Reads the fields of MIT's files, which are big-endian.

/// The rest of a file. Each method returns `None` if too little is left.
pub(crate) struct StoredFields<'a>(pub(crate) &'a [u8]);

impl<'a> StoredFields<'a> {
    pub(crate) fn bytes(&mut self, count: usize) -> Option<&'a [u8]> {
        self.0.split_off(..count)
    }

    /// An unsigned number of at most four bytes.
    pub(crate) fn number(&mut self, width: usize) -> Option<u32> {
        Some(self.bytes(width)?.iter().fold(0, |number, byte| number << 8 | u32::from(*byte)))
    }

    /// A length of this width, and as many bytes.
    pub(crate) fn counted(&mut self, width: usize) -> Option<&'a [u8]> {
        let count = self.number(width)?;
        self.bytes(count as usize)
    }

    pub(crate) fn text(&mut self, width: usize) -> Option<String> {
        Some(String::from_utf8_lossy(self.counted(width)?).into_owned())
    }
}
