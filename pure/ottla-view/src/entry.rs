//! One entry of a view. A view is an in-memory table with the latest record of each key of a compacted topic, like a KTable.
//!
//! An entry copies its record into one allocation, because a slice of the fetched bytes would keep the whole batch in memory.

/// A fetched record that is about to be applied to the view.
#[derive(Debug, Clone, Copy)]
pub struct NewRecord<'a> {
    pub partition: i32,
    pub offset: i64,
    pub timestamp: i64,
    pub key: &'a [u8],
    /// The text form of the key, if it differs from the key's bytes.
    pub key_text: Option<&'a str>,
    /// Whether all such keys with this text form are one key. Each version of a topic's key schema gives a key other bytes.
    pub is_identified_by_text: bool,
    /// `None` is a tombstone.
    pub value: Option<&'a [u8]>,
    pub headers: &'a [(&'a [u8], Option<&'a [u8]>)],
}

/// The last record of a key in one partition, or a marker that the key was deleted.
#[derive(Debug)]
pub struct Entry {
    /// The sequence number of the change that created this entry. It grows with each change of the view.
    pub change: u64,
    pub partition: i32,
    /// In a deletion, offset and timestamp are those of the tombstone, or of the record that retention has removed.
    pub offset: i64,
    pub timestamp: i64,
    pub(crate) state: EntryState,
    text_role: TextRole,
    /// The length of the key's text form.
    text_bytes: u16,
    key_bytes: u32,
    value_bytes: u32,
    /// The key, the value, the key's text form, and then the headers. Each header name and header value is prefixed with its length.
    bytes: Box<[u8]>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum EntryState {
    Current,
    /// A tombstone, or a record that retention has removed. Both hide the older records of their key in other partitions.
    Deletion,
    /// The entry was replaced or removed. Its bytes are freed, and it only keeps its position in the view's list of changes.
    Obsolete,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum TextRole {
    Absent,
    Alias,
    Identity,
}

impl Entry {
    pub(crate) fn new(change: u64, record: &NewRecord<'_>) -> Entry {
        let value = record.value.unwrap_or_default();
        // No URL can hold a longer text.
        let text = record.key_text.filter(|text| u16::try_from(text.len()).is_ok());
        let text_bytes = text.map_or(0, str::len);
        let header_bytes = |(name, value): &(&[u8], Option<&[u8]>)| {
            2 * size_of::<u32>() + name.len() + value.map_or(0, <[u8]>::len)
        };
        let headers_bytes: usize = record.headers.iter().map(header_bytes).sum();
        let mut bytes =
            Vec::with_capacity(record.key.len() + value.len() + text_bytes + headers_bytes);
        bytes.extend_from_slice(record.key);
        bytes.extend_from_slice(value);
        bytes.extend_from_slice(text.unwrap_or_default().as_bytes());
        for part in record.headers.iter().flat_map(|(name, value)| [Some(*name), *value]) {
            bytes.extend(part.map_or(NULL_LENGTH, length).to_le_bytes());
            bytes.extend_from_slice(part.unwrap_or_default());
        }
        Entry {
            change,
            partition: record.partition,
            offset: record.offset,
            timestamp: record.timestamp,
            state: if record.value.is_some() { EntryState::Current } else { EntryState::Deletion },
            text_role: match text {
                None => TextRole::Absent,
                Some(_) if record.is_identified_by_text => TextRole::Identity,
                Some(_) => TextRole::Alias,
            },
            text_bytes: text_bytes as u16,
            key_bytes: length(record.key),
            value_bytes: length(value),
            bytes: bytes.into_boxed_slice(),
        }
    }

    pub fn key(&self) -> &[u8] {
        &self.bytes[..self.key_bytes as usize]
    }

    /// The text form of the key, if it differs from the key's bytes.
    pub fn key_text(&self) -> Option<&str> {
        std::str::from_utf8(self.text()?).ok()
    }

    pub(crate) fn text(&self) -> Option<&[u8]> {
        (self.text_role != TextRole::Absent)
            .then(|| &self.bytes[self.value_end()..self.headers_start()])
    }

    /// The text form, or else the bytes of the key.
    pub(crate) fn name(&self) -> &[u8] {
        self.text().unwrap_or(self.key())
    }

    /// The text form, if it identifies the key: see [`NewRecord::is_identified_by_text`].
    pub fn identifying_text(&self) -> Option<&[u8]> {
        if self.text_role == TextRole::Identity { self.text() } else { None }
    }

    pub(crate) fn is_deletion(&self) -> bool {
        self.state == EntryState::Deletion
    }

    /// `None` if the key was deleted.
    pub fn value(&self) -> Option<&[u8]> {
        let value = &self.bytes[self.key_bytes as usize..self.value_end()];
        (self.state == EntryState::Current).then_some(value)
    }

    pub fn headers(&self) -> impl Iterator<Item = (&[u8], Option<&[u8]>)> {
        let mut rest = &self.bytes[self.headers_start()..];
        let mut next_part = move || {
            let (length, after) = rest.split_first_chunk()?;
            rest = after;
            match u32::from_le_bytes(*length) {
                NULL_LENGTH => Some(None),
                length => rest.split_off(..length as usize).map(Some),
            }
        };
        std::iter::from_fn(move || Some((next_part()??, next_part()?)))
    }

    /// The bytes of key, value and headers.
    pub fn size(&self) -> usize {
        self.bytes.len() - usize::from(self.text_bytes)
    }

    /// The size of the allocation. The allocator rounds up to one of four sizes between two powers of two, and at least to 16
    /// bytes.
    pub(crate) fn heap_bytes(&self) -> usize {
        let step = (self.bytes.len().next_power_of_two() / 8).max(16);
        self.bytes.len().next_multiple_of(step)
    }

    pub(crate) fn make_obsolete(&mut self) {
        self.state = EntryState::Obsolete;
        self.text_bytes = 0;
        self.key_bytes = 0;
        self.value_bytes = 0;
        self.bytes = Box::default();
    }

    fn headers_start(&self) -> usize {
        self.value_end() + usize::from(self.text_bytes)
    }

    fn value_end(&self) -> usize {
        self.key_bytes as usize + self.value_bytes as usize
    }
}

/// Returns the length of a part of a record. It fits into 32 bits, because Kafka's format limits lengths to 31 bits.
fn length(part: &[u8]) -> u32 {
    part.len() as u32
}

const NULL_LENGTH: u32 = u32::MAX;
