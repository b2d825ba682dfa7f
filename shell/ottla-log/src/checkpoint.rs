//! The checkpoint: the state of all partitions at one position of the write-ahead log, in one file that is always
//! replaced as a whole. A restart loads it and replays the entries after that position.
//!
//! This module only reads and writes the file. It compares each length with the file's size before it allocates memory.

mod decode;
mod encode;

use std::path::{Path, PathBuf};

use ottla_env::Disk;
use ottla_protocol::Uuid;

use crate::epochs::EpochEntry;
use crate::error::DiskError;
use crate::fault::OpenError;
use crate::index::AbortedTransaction;
use crate::options::TopicIdPartition;
use crate::producers::Producers;
use crate::twin;
use crate::wal::EpochFile;

pub(crate) use decode::decode_name;
pub(crate) use encode::{Builder, encode_name};

/// Name of the file in the data directory.
pub(crate) const FILE_NAME: &str = "ottla.checkpoint";
const MAGIC: u32 = 0x4f43_4b50;
const VERSION: u16 = 2;
/// The first version that knows about the log cleaner.
const VERSION_WITH_CLEANER: u16 = 2;
const HEADER_BYTES: usize = 80;
/// Largest checkpoint that is read.
pub(crate) const BYTES_MAX: u64 = 4 << 30;

/// Content of the header.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct CheckpointHeader {
    pub(crate) directory: Uuid,
    /// The session that the checkpoint belongs to.
    pub(crate) epoch: u64,
    /// The checkpoint covers all entries below this position.
    pub(crate) wal_start_lsn: u64,
    /// Number for the next new partition.
    pub(crate) next_number: u64,
    /// No group of this session follows: the directory was closed in order, or recovery has replayed all groups.
    pub(crate) clean: bool,
}

/// State of one segment.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct SegmentRecord {
    pub(crate) base_offset: i64,
    pub(crate) size: u64,
    /// -1 if no record has a timestamp.
    pub(crate) max_timestamp: i64,
    pub(crate) max_timestamp_offset: i64,
    /// Largest timestamp of the first batch, or -1.
    pub(crate) first_timestamp: i64,
    pub(crate) created_ms: i64,
    /// The last write. It decides the segment's age if no record has a timestamp.
    pub(crate) modified_ms: i64,
    /// The cleaner wrote the segment to replace older ones. Its files have names with `.swap` until the node has renamed
    /// them, which may have happened already.
    pub(crate) is_swap: bool,
}

impl SegmentRecord {
    /// A segment without batches.
    pub(crate) fn empty(base_offset: i64, now_ms: i64) -> SegmentRecord {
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
    pub(crate) fn newest_ms(&self) -> i64 {
        if self.max_timestamp >= 0 { self.max_timestamp } else { self.modified_ms }
    }

    /// Adds a batch at the end of the segment.
    pub(crate) fn note(&mut self, last_offset: i64, max_timestamp: i64, bytes: usize) {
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
pub(crate) struct CopyState {
    /// The log is a copy. The replica is in another directory.
    pub(crate) is_copy: bool,
    /// Number of moves of the replica, including the one that made this log the replica; see [`MOVES_COUNTED`]. If a
    /// crash leaves two logs, it tells which is newer.
    pub(crate) moves: u8,
}

/// The number of moves begins again at 0 after this many. Only numbers of successive moves are ever compared.
const MOVES_COUNTED: u8 = 16;

impl CopyState {
    /// The state of a new copy of this log.
    pub(crate) fn next(self) -> CopyState {
        CopyState { is_copy: true, moves: (self.moves + 1) % MOVES_COUNTED }
    }

    /// Whether this log has replaced the other one.
    pub(crate) fn follows(self, other: CopyState) -> bool {
        !self.is_copy && !other.is_copy && self.moves == other.next().moves
    }

    fn to_bits(self) -> u8 {
        self.moves << 1 | u8::from(self.is_copy)
    }

    fn from_bits(bits: u8) -> CopyState {
        CopyState { is_copy: bits & 1 != 0, moves: (bits >> 1) % MOVES_COUNTED }
    }

    /// The fields `offset` and `extra` of an entry in the write-ahead log.
    pub(crate) fn to_entry(self) -> (i64, i64) {
        (self.moves.into(), self.is_copy.into())
    }

    pub(crate) fn from_entry(offset: i64, extra: i64) -> CopyState {
        let moves = u8::try_from(offset.rem_euclid(MOVES_COUNTED.into())).unwrap_or(0);
        CopyState { is_copy: extra == 1, moves }
    }
}

/// State of one partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct PartitionRecord {
    pub(crate) number: u64,
    pub(crate) id: TopicIdPartition,
    /// The checkpoint covers all entries of this partition below this position, even if it is above `wal_start_lsn`.
    pub(crate) applied_lsn: u64,
    pub(crate) log_start: i64,
    pub(crate) high_watermark: i64,
    pub(crate) log_end: i64,
    /// The topic's `segment.bytes`. Replay needs it before the broker sets the configuration.
    pub(crate) segment_bytes: u32,
    /// The partition's folder exists.
    pub(crate) has_folder: bool,
    /// The index files of the last segment match its log.
    pub(crate) index_saved: bool,
    /// Followers move the high watermark.
    pub(crate) replicated: bool,
    pub(crate) copying: CopyState,
    pub(crate) segments: Vec<SegmentRecord>,
    pub(crate) epochs: Vec<EpochEntry>,
    pub(crate) producers: Producers,
    pub(crate) aborted: Vec<AbortedTransaction>,
    /// The offset at which the last round of cleaning has ended. 0 before the first.
    pub(crate) cleaned_end: i64,
}

/// A decoded checkpoint.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Checkpoint {
    pub(crate) header: CheckpointHeader,
    pub(crate) partitions: Vec<PartitionRecord>,
}

/// Why a checkpoint cannot be used.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum CheckpointError {
    /// A later release wrote it.
    Version(u16),
    /// It is damaged.
    Corrupt(String),
}

impl Checkpoint {
    /// Decodes the bytes of a file.
    pub(crate) fn decode(bytes: &[u8]) -> Result<Checkpoint, CheckpointError> {
        decode::checkpoint(bytes)
    }

    /// Makes the directory's checkpoint and its copy equal. The directory is not open.
    pub(crate) fn mend<D: Disk>(disk: &D, folder: &Path) -> Result<(), DiskError> {
        let path = folder.join(FILE_NAME);
        if disk.try_exists(&path).map_err(DiskError::at("look at", &path))?
            || has_session(disk, folder)?
        {
            twin::mend(disk, &path, BYTES_MAX, |bytes| Checkpoint::decode(bytes).is_ok())?;
        }
        Ok(())
    }

    /// Whether the directory has a checkpoint, whole or not.
    pub(crate) fn exists<D: Disk>(disk: &D, folder: &Path) -> Result<bool, DiskError> {
        let (path, has) = (folder.join(FILE_NAME), |path: &Path| {
            disk.try_exists(path).map_err(DiskError::at("look at", path))
        });
        Ok(has(&path)? || has_session(disk, folder)? && has(&twin::copy_of(&path))?)
    }

    /// Reads the directory's checkpoint, or else its copy. `None` if it has none.
    pub(crate) fn read<D: Disk>(disk: &D, folder: &Path) -> Result<Option<Checkpoint>, OpenError> {
        twin::read(
            &folder.join(FILE_NAME),
            || has_session(disk, folder),
            |path| Checkpoint::read_file(disk, path),
        )
    }

    /// Like [`Checkpoint::read`], for a file of any name.
    pub(crate) fn read_file<D: Disk>(
        disk: &D,
        path: PathBuf,
    ) -> Result<Option<Checkpoint>, OpenError> {
        let bytes =
            disk.read_file_if_any(&path, BYTES_MAX).map_err(DiskError::at("read", &path))?;
        let checkpoint = bytes.map(|bytes| Checkpoint::decode(&bytes)).transpose();
        checkpoint.map_err(|error| match error {
            CheckpointError::Version(found) => OpenError::Version { path, found },
            CheckpointError::Corrupt(what) => OpenError::Corrupt { path, what },
        })
    }
}

/// An export, and the operator who gives a directory to Kafka, remove the write-ahead log. A copy that they leave is void.
fn has_session<D: Disk>(disk: &D, folder: &Path) -> Result<bool, DiskError> {
    EpochFile::exists(disk, folder)
}

#[cfg(test)]
mod tests;
