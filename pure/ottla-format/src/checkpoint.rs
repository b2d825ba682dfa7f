//! The checkpoint: the state of all partitions at one position of the write-ahead log, in one file that is always
//! replaced as a whole. A restart loads it and replays the entries after that position.
//!
//! Decoding compares each length with the file's size before it allocates memory.
//!
//! A *position* (LSN) is a byte offset in the write-ahead log. A *WAL group* is one write to the write-ahead log (WAL). A *WAL
//! epoch* lasts from one startup of the node to the next.

mod decode;
mod encode;

use ottla_protocol::Uuid;

use crate::epochs::EpochEntry;
use crate::id::TopicIdPartition;
use crate::index::AbortedTransaction;
use crate::producers::Producers;
use crate::segment::{Incoming, is_out_of_reach};

pub use decode::decode_name;
pub use encode::{Builder, encode_name};

/// Name of the file in the data directory.
pub const FILE_NAME: &str = "ottla.checkpoint";
const MAGIC: u32 = 0x4f43_4b50;
/// This format version is only written if the directory has a tiered log, so that earlier releases can still open all other
/// directories.
const VERSION_WITH_TIER: u16 = 3;
/// The first version that knows about the log cleaner.
const VERSION_WITH_CLEANER: u16 = 2;
const HEADER_BYTES: usize = 80;
/// Largest checkpoint that is read.
pub const BYTES_MAX: u64 = 4 << 30;

/// Content of the header.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CheckpointHeader {
    pub directory: Uuid,
    /// The WAL epoch that the checkpoint belongs to. Each startup begins a new one.
    pub epoch: u64,
    /// The checkpoint covers all entries below this position.
    pub wal_start_lsn: u64,
    /// The log number for the next new partition. WAL entries refer to a partition by this number.
    pub next_number: u64,
    /// No WAL group of this epoch follows: the directory was closed cleanly, or recovery has replayed all groups.
    pub clean: bool,
}

/// State of one segment.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SegmentRecord {
    pub base_offset: i64,
    pub size: u64,
    /// -1 if no record has a timestamp.
    pub max_timestamp: i64,
    pub max_timestamp_offset: i64,
    /// Largest timestamp of the first batch, or -1.
    pub first_timestamp: i64,
    pub created_ms: i64,
    /// The last write. It decides the segment's age if no record has a timestamp.
    pub modified_ms: i64,
    /// The cleaner wrote the segment to replace older ones. Its files have names with `.swap` until the node has renamed
    /// them, which may have happened already.
    pub is_swap: bool,
}

impl SegmentRecord {
    /// A segment without batches.
    pub fn empty(base_offset: i64, now_ms: i64) -> SegmentRecord {
        SegmentRecord {
            base_offset,
            size: 0,
            max_timestamp: -1,
            max_timestamp_offset: -1,
            first_timestamp: -1,
            created_ms: now_ms,
            modified_ms: now_ms,
            is_swap: false,
        }
    }

    /// The time from which the segment's age counts.
    pub fn newest_ms(&self) -> i64 {
        if self.max_timestamp >= 0 { self.max_timestamp } else { self.modified_ms }
    }

    pub fn is_older(&self, segment_ms: i64, incoming: &Incoming, now_ms: i64) -> bool {
        self.size > 0
            && incoming.segment_age_ms(self.first_timestamp, self.created_ms, now_ms) > segment_ms
    }

    /// Whether a batch needs a new segment, as far as this can be decided without the indexes.
    pub fn must_roll(&self, incoming: &Incoming, segment_bytes: u32) -> bool {
        let full = self.size > 0 && self.size + incoming.size > u64::from(segment_bytes);
        full || is_out_of_reach(self.base_offset, incoming.last_offset)
    }

    /// Adds a batch at the end of the segment.
    pub fn note(&mut self, last_offset: i64, max_timestamp: i64, bytes: usize) {
        if self.size == 0 {
            self.first_timestamp = max_timestamp;
        }
        if max_timestamp > self.max_timestamp {
            (self.max_timestamp, self.max_timestamp_offset) = (max_timestamp, last_offset);
        }
        self.size += bytes as u64;
    }
}

/// Role of a log in moves of its replica between data directories (KIP-113).
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct CopyState {
    /// The log is a future replica: a copy of the current replica, which is in another directory.
    pub is_copy: bool,
    /// How often the replica has moved between directories, including the move that created this log; see [`MOVES_COUNTED`]. If a
    /// crash leaves two logs of a partition, the count tells which is newer.
    pub moves: u8,
}

/// The count of moves wraps to 0 at this value. That is safe because only the counts of successive moves are ever compared.
const MOVES_COUNTED: u8 = 16;

impl CopyState {
    /// The state of a new copy of this log.
    pub fn next(self) -> CopyState {
        CopyState { is_copy: true, moves: (self.moves + 1) % MOVES_COUNTED }
    }

    /// Whether this log has replaced the other one.
    pub fn follows(self, other: CopyState) -> bool {
        !self.is_copy && !other.is_copy && self.moves == other.next().moves
    }

    fn to_bits(self) -> u8 {
        self.moves << 1 | u8::from(self.is_copy)
    }

    fn from_bits(bits: u8) -> CopyState {
        CopyState { is_copy: bits & 1 != 0, moves: (bits >> 1) % MOVES_COUNTED }
    }

    /// Encodes the state as the fields `offset` and `extra` of an entry in the write-ahead log.
    pub fn to_entry(self) -> (i64, i64) {
        (self.moves.into(), self.is_copy.into())
    }

    pub fn from_entry(offset: i64, extra: i64) -> CopyState {
        let moves = u8::try_from(offset.rem_euclid(MOVES_COUNTED.into())).unwrap_or(0);
        CopyState { is_copy: extra == 1, moves }
    }
}

/// State of one partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PartitionRecord {
    pub number: u64,
    pub id: TopicIdPartition,
    /// The checkpoint covers all entries of this partition below this position, even if it is above `wal_start_lsn`.
    pub applied_lsn: u64,
    pub local_log_start: i64,
    pub high_watermark: i64,
    pub log_end: i64,
    /// The topic's `segment.bytes`. Replay needs it before the broker sets the configuration.
    pub segment_bytes: u32,
    /// The partition's folder exists.
    pub has_folder: bool,
    /// The index files of the last segment match its log.
    pub index_saved: bool,
    /// The partition is replicated, so the high watermark depends on the followers and not only on this disk.
    pub replicated: bool,
    pub copying: CopyState,
    pub segments: Vec<SegmentRecord>,
    pub epochs: Vec<EpochEntry>,
    pub producers: Producers,
    pub aborted: Vec<AbortedTransaction>,
    /// The offset at which the last round of cleaning has ended. 0 before the first.
    pub cleaned_end: i64,
    /// The records from here to the local log start offset are in tiered storage. `None` if the log does not know of any.
    pub tier_start: Option<i64>,
}

impl PartitionRecord {
    /// The log start offset: the first offset that is not deleted, including tiered records.
    pub fn log_start_offset(&self) -> i64 {
        self.tier_start.map_or(self.local_log_start, |start| start.min(self.local_log_start))
    }
}

/// A decoded checkpoint.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Checkpoint {
    pub header: CheckpointHeader,
    pub partitions: Vec<PartitionRecord>,
}

/// Why a checkpoint cannot be used.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum CheckpointError {
    /// A later release wrote it.
    Version(u16),
    /// The checkpoint is damaged. The text names the cause.
    Corrupt(String),
}

impl Checkpoint {
    /// Decodes the bytes of a file.
    pub fn decode(bytes: &[u8]) -> Result<Checkpoint, CheckpointError> {
        decode::checkpoint(bytes)
    }
}

#[cfg(test)]
mod tests;
