//! Direct writes of one partition: when they begin, and how they end.
//!
//! While they last, the last segment's file ends with zeroes up to a whole page. Readers go by the size in the segment's
//! record, and a recovery cuts the zeroes off like any torn end. Kafka's tools read the whole file, so the zeroes are
//! cut off before a roll, at a checkpoint, and once the partition has rested.
//!
//! A checkpoint cannot leave them for later: a kill and a power cut could undo the cut, and no entry of the write-ahead
//! log would make a recovery sync the file.

use std::io;
use std::time::Duration;

use ottla_env::{Disk, Env};
use ottla_plant::{Plant, planted};

use super::PartitionLog;
use crate::open_file::OpenOf;

/// A flush ends the direct writes of a partition that has had none for this long.
const REST: Duration = Duration::from_secs(1);

/// The end of the last segment, if it gets direct writes.
pub(super) type DirectEndOf<E> =
    Option<Box<crate::direct::DirectEnd<<<E as Env>::Disk as Disk>::File>>>;

impl<E: Env> PartitionLog<E> {
    /// Whether the next writes should be direct, if they are large.
    pub(super) fn bypasses_cache(&self) -> bool {
        if !self.volume.direct.are_possible() {
            return false;
        }
        let (volume, now) = (&self.volume, self.volume.env.now());
        let mut state = self.state.lock();
        // The log cleaner reads every record of a compacted log.
        let wants_cache = state.readers.are_behind(now) || state.config.cleanup_policy.compact;
        drop(state);
        volume.direct.pay(now, volume.wal.durable(), wants_cache)
    }

    /// Writes past the page cache. Returns whether that was possible. The caller holds `files`.
    pub(super) fn write_direct(
        &self,
        file: &OpenOf<E>,
        slices: &[&[u8]],
        position: u64,
    ) -> io::Result<bool> {
        let (writes, known) = (&self.volume.direct, self.direct.lock().take());
        let Some(mut end) = known.or_else(|| writes.open(&***file).map(Box::new)) else {
            return Ok(false);
        };
        writes.write(&self.volume.env, (&***file, &mut end), slices, position)?;
        *self.direct.lock() = Some(end);
        Ok(true)
    }

    /// Forgets the direct writes, because their file is cut or removed.
    pub(super) fn forget_direct(&self) {
        *self.direct.lock() = None;
    }

    /// Ends the direct writes. Returns whether there were any. The next write or `cut_file` then cuts the zeroes off.
    pub(super) fn end_direct(&self) -> bool {
        let has_zeroes = self.direct.lock().take().is_some() && !planted(Plant::ZeroesKept);
        if has_zeroes {
            self.state.lock().file_work.must_cut = true;
        }
        has_zeroes
    }

    /// [`PartitionLog::end_direct`] if the partition rests. Otherwise the next flush looks again.
    pub(super) fn end_direct_at_rest(&self) -> bool {
        let written_at = self.direct.lock().as_ref().map(|end| end.written_at);
        let Some(written_at) = written_at else { return false };
        if self.volume.env.now().since(written_at) >= REST {
            return self.end_direct();
        }
        self.mark_dirty(&mut self.state.lock());
        false
    }
}
