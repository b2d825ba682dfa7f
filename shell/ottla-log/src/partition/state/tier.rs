//! The part of a log's state that describes its records in tiered storage. The rest of the log knows only its local records.

use bytes::{Buf, BufMut, Bytes};

use super::LogState;
use crate::epochs::EpochCache;
use crate::producers::Producers;
use crate::write::checkpoint::SegmentRecord;

/// Describes the records below the local log start offset, which are only in tiered storage.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct TieredPrefix {
    /// The first offset in tiered storage.
    pub start: i64,
    pub epochs: EpochCache,
    /// The producer state after those records. It is used only by a log that restarts empty at their end.
    pub producers: Producers,
}

impl TieredPrefix {
    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut bytes = Vec::new();
        bytes.put_i64(self.start);
        self.epochs.encode(&mut bytes);
        self.producers.encode(&mut bytes);
        bytes
    }

    pub(crate) fn decode(mut bytes: Bytes) -> Option<TieredPrefix> {
        Some(TieredPrefix {
            start: bytes.try_get_i64().ok().filter(|start| *start >= 0)?,
            epochs: EpochCache::decode(&mut bytes)?,
            producers: Producers::decode(&mut bytes).ok()?,
        })
    }
}

impl LogState {
    /// The log start offset, which clients and followers see.
    ///
    /// A log of a tiered topic may not know its start in tiered storage, after a lost checkpoint or a move by hand. It then
    /// reports 0. If it reported its local log start offset, its followers would delete the tiered records.
    pub(crate) fn log_start_offset(&self) -> i64 {
        match self.tier_start {
            Some(start) => start.min(self.offsets.local_log_start),
            // The write-ahead log of release 0.5.0 or older may have a restart at a negative offset, if a leader asked for one.
            None if self.is_tiered() => self.offsets.local_log_start.min(0),
            None => self.offsets.local_log_start,
        }
    }

    /// Whether the log uses tiered storage. A future replica does not, until it replaces its original.
    pub(crate) fn is_tiered(&self) -> bool {
        (self.tier_start.is_some() || self.config.tier.is_on) && !self.role.copying.is_copy
    }

    /// The log's tiered start offset and leader epochs, without producer state. `None` if the start offset is unknown.
    pub(crate) fn front(&self) -> Option<TieredPrefix> {
        let epochs = self.derived.epochs.clone();
        Some(TieredPrefix { start: self.tier_start?, epochs, producers: Producers::new() })
    }

    /// Returns a `TieredPrefix` which says that the log starts at `start` and has no tiered records before it. `None` if the log
    /// does not use tiered storage.
    pub(crate) fn empty_front(&self, start: i64) -> Option<TieredPrefix> {
        self.is_tiered().then(|| TieredPrefix { start, ..TieredPrefix::default() })
    }

    pub(crate) fn attach(&mut self, front: &TieredPrefix) {
        self.tier_start = Some(front.start);
        if front.start < self.offsets.local_log_start {
            self.derived.epochs.continue_from(&front.epochs, self.offsets.local_log_start);
            self.derived.epochs.truncate_from_start(front.start);
        }
    }

    /// Deletes the tiered records below `offset`.
    pub(crate) fn raise_tier_start(&mut self, offset: i64) {
        if self.tier_start.is_some_and(|start| start < offset) {
            self.tier_start = Some(offset);
            self.derived.epochs.truncate_from_start(offset.min(self.offsets.local_log_start));
        }
    }

    /// Like [`LogState::restart`]. With a `front`, the records before `offset` are in tiered storage.
    pub(crate) fn restart_after_tier(
        &mut self,
        offset: i64,
        front: Option<TieredPrefix>,
    ) -> Vec<SegmentRecord> {
        let removed = self.restart(offset);
        if let Some(front) = front {
            self.attach(&front);
            self.derived.set_producers(front.producers);
            self.derived.note_checkpoint(offset);
        }
        removed
    }
}
