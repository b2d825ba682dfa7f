//! One entry of the write-ahead log: a head of 32 bytes, then the payload. See docs/storage-format.md.
//!
//! An entry has no checksum of its own: the WAL group that contains it has one.

use bytes::Bytes;

/// Size of an entry's head.
pub const HEAD_BYTES: usize = 32;

/// The kind of an entry decides the meaning of its fields.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
pub enum EntryKind {
    /// Adds records. The payload has whole batches with their final offsets. `offset` is the first one's base offset.
    /// For `extra`, see [`EntryHead::append`].
    Append = 1,
    /// Creates a partition. The payload has its name, see `checkpoint::encode_name`. `offset` and `extra` are as in
    /// `Move`.
    Create = 2,
    /// Deletes the partition.
    Delete = 3,
    /// Removes the records at and after `offset`. If the truncation ends inside a segment, `extra` is 1 plus the base offset of the
    /// last batch that stays in that segment. Otherwise it is 0, or with `flush=none` the end offset of the synced segments.
    Truncate = 4,
    /// Removes the records below `offset`. If `extra` is [`TIERED`], only from this disk.
    LogStart = 5,
    /// Leader epoch `extra` begins at `offset`.
    Epoch = 6,
    /// Removes all records. The next record gets `offset`. If `extra` is [`TIERED`], the payload has the log start offset in tiered
    /// storage, and the leader epochs and producers up to `offset`.
    Restart = 7,
    /// Records below `offset` are committed. From here on, the high watermark depends on the followers (`extra` 1), or only on this
    /// disk (0).
    Commit = 8,
    /// From here on, the log is a copy of the replica in another directory (`extra` 1) or the replica itself (0).
    /// `offset` counts the replica's moves; see `checkpoint::CopyState`.
    Move = 9,
    /// A direct append: the records from `offset` to `extra` were written to the partition's segments instead of the write-ahead
    /// log. If `extra` is [`OPEN_END`], so are later records, without further entries. The payload says how many more bytes the
    /// equivalent `Append` entries would have taken, so that positions advance by the same amount.
    ///
    /// An entry with log number 0 belongs to no partition. It only advances the position past records that an earlier `OPEN_END`
    /// entry covers.
    Stored = 10,
    /// The records from `offset` to the local log start offset are in tiered storage. The payload has their leader epochs.
    Tier = 11,
}

/// See [`EntryKind::LogStart`] and [`EntryKind::Restart`].
pub const TIERED: i64 = 1;

/// See [`EntryKind::Stored`].
pub const OPEN_END: i64 = i64::MAX;

impl EntryKind {
    fn from_u8(value: u8) -> Option<EntryKind> {
        Some(match value {
            1 => EntryKind::Append,
            2 => EntryKind::Create,
            3 => EntryKind::Delete,
            4 => EntryKind::Truncate,
            5 => EntryKind::LogStart,
            6 => EntryKind::Epoch,
            7 => EntryKind::Restart,
            8 => EntryKind::Commit,
            9 => EntryKind::Move,
            10 => EntryKind::Stored,
            11 => EntryKind::Tier,
            _ => return None,
        })
    }
}

/// The head of an entry.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct EntryHead {
    pub kind: EntryKind,
    /// The partition's number in this directory. A number is never used twice.
    pub number: u64,
    pub offset: i64,
    pub extra: i64,
}

impl EntryHead {
    /// The head of an append of records from `offset` on, to a log that ends at `log_end`. The low 32 bits of `extra` are the
    /// leader epoch. The high 32 bits are 1 plus the number of skipped offsets, or 0 if that does not fit.
    pub fn append(number: u64, offset: i64, leader_epoch: i32, log_end: i64) -> EntryHead {
        let step = i32::try_from((offset - log_end).saturating_add(1)).unwrap_or(0);
        let extra = i64::from(step) << 32 | i64::from(leader_epoch.cast_unsigned());
        EntryHead { kind: EntryKind::Append, number, offset, extra }
    }

    /// The log end offset before this append. `None` if the entry does not record it.
    pub fn log_end_before(&self) -> Option<i64> {
        let step = self.extra >> 32;
        (step > 0).then(|| self.offset - (step - 1))
    }

    /// Writes the head to the beginning of `into`.
    pub fn encode(&self, payload_len: usize, into: &mut [u8]) {
        let length = u32::try_from(payload_len).expect("an entry is smaller than a file");
        into[..4].copy_from_slice(&[self.kind as u8, 0, 0, 0]);
        into[4..8].copy_from_slice(&length.to_be_bytes());
        into[8..16].copy_from_slice(&self.number.to_be_bytes());
        into[16..24].copy_from_slice(&self.offset.to_be_bytes());
        into[24..32].copy_from_slice(&self.extra.to_be_bytes());
    }
}

/// An entry that was read back. Its group's checksum is valid, so a malformed entry is the fault of the program that
/// wrote it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct WalEntry {
    pub head: EntryHead,
    pub payload: Bytes,
    /// The position after the entry.
    pub lsn: u64,
}

/// Splits a group's payload, which begins at `start_lsn`, into entries. An error says which part is malformed.
pub fn entries(payload: &Bytes, start_lsn: u64) -> Result<Vec<WalEntry>, String> {
    let mut found = Vec::new();
    let mut lsn = start_lsn;
    for entry in EntryWalk::new(payload) {
        let RawEntry { head, start, end } = entry?;
        let payload = payload.slice(start + HEAD_BYTES..end);
        lsn += (end - start) as u64;
        if head.kind == EntryKind::Stored {
            lsn = lsn.saturating_add(elsewhere_bytes(&payload)?);
        }
        found.push(WalEntry { head, payload, lsn });
    }
    Ok(found)
}

/// Decodes the payload of an [`EntryKind::Stored`] entry: how many more bytes the equivalent `Append` entries would have taken.
fn elsewhere_bytes(payload: &[u8]) -> Result<u64, String> {
    let bytes = payload.try_into().map_err(|_| "a stored entry has a payload of another size")?;
    Ok(u64::from_be_bytes(bytes))
}

/// An entry in a group's payload.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RawEntry {
    pub head: EntryHead,
    /// Position of the head in the payload of the group.
    pub start: usize,
    /// Position after the entry.
    pub end: usize,
}

/// Iterates over the entries of a group's payload. Ends after the first error.
pub struct EntryWalk<'a> {
    payload: &'a [u8],
    at: usize,
}

impl<'a> EntryWalk<'a> {
    pub fn new(payload: &'a [u8]) -> EntryWalk<'a> {
        EntryWalk { payload, at: 0 }
    }

    fn read(&self) -> Result<RawEntry, String> {
        let start = self.at;
        let rest = &self.payload[self.at..];
        if rest.len() < HEAD_BYTES {
            return Err(format!("the head of the entry at byte {start} of its group is cut short"));
        }
        let length = u32::from_be_bytes(array(rest, 4)) as usize;
        let kind = EntryKind::from_u8(rest[0]).ok_or_else(|| {
            format!("unknown entry kind {} at byte {start} of its group", rest[0])
        })?;
        if rest.len() - HEAD_BYTES < length {
            return Err(format!("the entry at byte {start} of its group is cut short"));
        }
        let head = EntryHead {
            kind,
            number: u64::from_be_bytes(array(rest, 8)),
            offset: i64::from_be_bytes(array(rest, 16)),
            extra: i64::from_be_bytes(array(rest, 24)),
        };
        Ok(RawEntry { head, start, end: start + HEAD_BYTES + length })
    }
}

impl Iterator for EntryWalk<'_> {
    type Item = Result<RawEntry, String>;

    fn next(&mut self) -> Option<Result<RawEntry, String>> {
        if self.at >= self.payload.len() {
            return None;
        }
        let entry = self.read();
        self.at = entry.as_ref().map_or(self.payload.len(), |entry| entry.end);
        Some(entry)
    }
}

fn array<const N: usize>(bytes: &[u8], at: usize) -> [u8; N] {
    bytes[at..at + N].try_into().expect("the caller checked the length")
}
