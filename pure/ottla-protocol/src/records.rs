//! Record batches: their headers, the records in them, and older formats. A batch that is only passed on is never
//! copied.

mod attributes;
mod crc;
pub mod compression;
mod batch_error;
mod varint;
mod header;
mod batches;
mod record;
mod fingerprint;
mod builder;
mod skim;
mod outline;
mod excerpt;
pub mod control;
pub mod coordinator_record;
pub mod legacy;
pub mod metadata_frame;

pub use attributes::TimestampType;
pub use batch_error::BatchError;
pub use batches::{Batches, batches};
pub use builder::{BatchBuilder, BatchOptions};
pub use compression::{Compression, UnpackLimits, Unpacker, compress, decompress};
pub use crc::{Crc32c, crc32, crc32c};
pub use excerpt::{excerpt, uncompressed};
pub use fingerprint::RecordFingerprint;
pub use header::{
    BATCH_HEADER_SIZE, BatchHeader, NO_PRODUCER_EPOCH, NO_PRODUCER_ID, NO_SEQUENCE,
    set_base_offset, set_leader_epoch, set_max_timestamp, verify_crc,
};
pub use outline::{OutlineReader, RecordOutline};
pub use record::{Record, RecordIter, RecordRef, RecordRefs, records};
pub use skim::{SkimmedRecords, skim};
