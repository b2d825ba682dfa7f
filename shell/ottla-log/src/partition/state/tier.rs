//! The part of a log's state that reaches into the tier. The rest of the log knows only its local records.

use bytes::{Buf, BufMut, Bytes};

use super::LogState;
use crate::checkpoint::SegmentRecord;
use crate::epochs::EpochCache;
use crate::producers::Producers;

/// The records before a log's local start.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct TierFront {
    /// Their first offset.
    pub start: i64,
    pub epochs: EpochCache,
    /// The producers behind them. Only a log that restarts there takes these.
    pub producers: Producers,
}

impl TierFront {
    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut bytes = Vec::new();
        bytes.put_i64(self.start);
        self.epochs.encode(&mut bytes);
        self.producers.encode(&mut bytes);
        bytes
    }

    pub(crate) fn decode(mut bytes: Bytes) -> Option<TierFront> {
        Some(TierFront {
            start: bytes.try_get_i64().ok().filter(|start| *start >= 0)?,
            epochs: EpochCache::decode(&mut bytes)?,
            producers: Producers::decode(&mut bytes).ok()?,
        })
    }
}

impl LogState {
    /// The start that clients and followers see.
    ///
    /// A log of a tiered topic that does not know its start in the tier claims 0. With its local start, it would make its
    /// followers delete the tier after a lost checkpoint or a move by hand.
    pub(crate) fn earliest(&self) -> i64 {
        match self.tier_start {
            Some(start) => start.min(self.offsets.log_start),
            None if self.is_tiered() => 0,
            None => self.offsets.log_start,
        }
    }

    /// Whether the log belongs to a tier. A copy gets the tier of its original when it replaces that.
    pub(crate) fn is_tiered(&self) -> bool {
        (self.tier_start.is_some() || self.config.tier.is_on) && !self.role.copying.is_copy
    }

    /// The log's own front, without producers.
    pub(crate) fn front(&self) -> Option<TierFront> {
        let epochs = self.derived.epochs.clone();
        Some(TierFront { start: self.tier_start?, epochs, producers: Producers::new() })
    }

    /// The front of a tiered log whose records below `start` are deleted.
    pub(crate) fn empty_front(&self, start: i64) -> Option<TierFront> {
        self.is_tiered().then(|| TierFront { start, ..TierFront::default() })
    }

    pub(crate) fn attach(&mut self, front: &TierFront) {
        self.tier_start = Some(front.start);
        if front.start < self.offsets.log_start {
            self.derived.epochs.continue_from(&front.epochs, self.offsets.log_start);
            self.derived.epochs.truncate_from_start(front.start);
        }
    }

    /// Deletes the tiered records below `offset`.
    pub(crate) fn raise_tier_start(&mut self, offset: i64) {
        if self.tier_start.is_some_and(|start| start < offset) {
            self.tier_start = Some(offset);
            self.derived.epochs.truncate_from_start(offset.min(self.offsets.log_start));
        }
    }

    /// [`LogState::restart`], behind a tier if there is one.
    pub(crate) fn restart_behind(
        &mut self,
        offset: i64,
        front: Option<TierFront>,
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
