//! The offsets, epochs and snapshots of the metadata log, as the state machine sees it. It holds no records.
//!
//! start ≤ end and durable ≤ end. The epochs ascend, and so do their first offsets.

use crate::offset::OffsetAndEpoch;

/// Positions in the metadata log.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct LogView {
    /// The first offset that can be read. If it is above 0, a snapshot replaces the records below it.
    pub start: i64,
    /// The offset of the next record.
    pub end: i64,
    /// All records below this offset are on this node's stable storage.
    pub durable: i64,
    /// Each epoch with the offset of its first record, oldest first.
    pub epochs: Vec<(i32, i64)>,
    /// The earliest snapshot that is kept. It ends at the start of the log.
    pub earliest_snapshot: Option<OffsetAndEpoch>,
    /// The latest snapshot that is kept.
    pub latest_snapshot: Option<OffsetAndEpoch>,
}

/// The result of checking whether a follower can fetch from an offset and epoch (KIP-595, KIP-630).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fetchable {
    /// The follower's log agrees with this log up to the fetch offset.
    Valid,
    /// The logs diverge. The follower truncates its log to the end of this epoch, and at most to this
    /// offset.
    Diverging(OffsetAndEpoch),
    /// The log does not reach back that far. The follower must fetch this snapshot.
    Snapshot(OffsetAndEpoch),
}

impl LogView {
    /// The end of the log and the epoch of its last record.
    pub fn end_and_epoch(&self) -> OffsetAndEpoch {
        OffsetAndEpoch::new(self.end, self.last_epoch())
    }

    /// Epoch of the last record. If the log is empty, that of its snapshot, or 0 without one.
    pub fn last_epoch(&self) -> i32 {
        let snapshot = self.latest_snapshot.filter(|snapshot| snapshot.offset >= self.end);
        let written = self.epochs.last().map_or(0, |(epoch, _)| *epoch);
        snapshot.map_or(written, |snapshot| snapshot.epoch.max(written))
    }

    /// The greatest epoch in the log that is not above `epoch`, with the end of its records.
    pub fn end_offset_for(&self, epoch: i32) -> OffsetAndEpoch {
        let after = self.epochs.partition_point(|(known, _)| *known <= epoch);
        let end = self.epochs.get(after).map_or(self.end, |(_, start)| *start);
        match after.checked_sub(1) {
            Some(at) => OffsetAndEpoch::new(end, self.epochs[at].0),
            None => self.before_all_epochs(),
        }
    }

    /// The snapshot at the start of the log, or its start offset with epoch 0.
    fn before_all_epochs(&self) -> OffsetAndEpoch {
        self.earliest_snapshot.unwrap_or(OffsetAndEpoch::new(self.start, 0))
    }

    /// Whether a follower with the log up to `at` can fetch from there.
    pub fn fetchable(&self, at: OffsetAndEpoch) -> Fetchable {
        if at.offset == 0
            && let Some(latest) = self.latest_snapshot
        {
            // The follower's log is empty, so the snapshot is the shorter way to catch up.
            return Fetchable::Snapshot(latest);
        }
        if self.start == 0 && at.offset == 0 {
            return Fetchable::Valid;
        }
        if let (Some(earliest), Some(latest)) = (self.earliest_snapshot, self.latest_snapshot) {
            let before = at.offset < self.start
                || (at.offset == self.start && at.epoch != earliest.epoch)
                || at.epoch < earliest.epoch;
            if before {
                return Fetchable::Snapshot(latest);
            }
            if at == earliest {
                return Fetchable::Valid;
            }
        }
        let ours = self.end_offset_for(at.epoch);
        if ours.epoch != at.epoch || ours.offset < at.offset {
            return Fetchable::Diverging(ours);
        }
        Fetchable::Valid
    }

    /// The offset to truncate this log to after the leader reported a divergence.
    pub fn truncation(&self, diverging: OffsetAndEpoch) -> i64 {
        if diverging.epoch == 0 {
            return diverging.offset.min(self.end);
        }
        let ours = self.end_offset_for(diverging.epoch);
        if ours.epoch == diverging.epoch { ours.offset.min(diverging.offset) } else { ours.offset }
    }

    /// Appends `count` records of `epoch`.
    pub fn append(&mut self, epoch: i32, count: i64) {
        assert!(count > 0 && epoch >= self.last_epoch(), "epochs never decrease along the log");
        if self.epochs.last().is_none_or(|(last, _)| *last < epoch) {
            self.epochs.push((epoch, self.end));
        }
        self.end += count;
    }

    /// Truncates the log to `to`.
    pub fn truncate(&mut self, to: i64) {
        assert!((self.start..=self.end).contains(&to), "the offset is within the log");
        self.end = to;
        self.durable = self.durable.min(to);
        self.epochs.retain(|(_, start)| *start < to);
    }

    /// Whether this log has the record just below `at.offset` with the epoch `at.epoch`. Offsets up to the log start always match.
    pub fn contains(&self, at: OffsetAndEpoch) -> bool {
        let ours = self.end_offset_for(at.epoch);
        at.offset <= self.start || (ours.epoch == at.epoch && at.offset <= ours.offset)
    }

    /// Notes that this node has written a snapshot and deleted the log up to `log_start`. The call is ignored if a later snapshot
    /// exists, because that one came from the leader and replaced the log in the meantime.
    pub fn take_snapshot(&mut self, snapshot: OffsetAndEpoch, log_start: i64) {
        if self.latest_snapshot.is_some_and(|latest| latest.offset > snapshot.offset) {
            return;
        }
        assert!(
            log_start <= snapshot.offset && snapshot.offset <= self.end,
            "the snapshot is within the log"
        );
        if log_start > self.start {
            self.start = log_start;
            let kept = self.epochs.partition_point(|(_, from)| *from <= log_start).max(1) - 1;
            self.epochs.drain(..kept);
            if let Some(first) = self.epochs.first_mut() {
                first.1 = first.1.max(log_start);
            }
        }
        let before = self.latest_snapshot.filter(|before| before.offset == self.start);
        self.earliest_snapshot = match self.earliest_snapshot {
            _ if self.start == snapshot.offset => Some(snapshot),
            Some(earliest) if earliest.offset >= self.start => Some(earliest),
            _ => before.or(Some(snapshot)),
        };
        self.latest_snapshot = Some(snapshot);
    }

    /// Empties the log. It restarts at the end of `snapshot`.
    pub fn restart_at(&mut self, snapshot: OffsetAndEpoch) {
        *self = Self {
            start: snapshot.offset,
            end: snapshot.offset,
            durable: snapshot.offset,
            epochs: Vec::new(),
            earliest_snapshot: Some(snapshot),
            latest_snapshot: Some(snapshot),
        };
    }
}

#[cfg(test)]
mod tests;
