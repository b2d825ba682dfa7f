//! Pauses background work on a log while it slows down appends. The directory's pacer computes the pauses.

use ottla_env::Env;

use super::PartitionLog;
use crate::disk::pacer::WorkPiece;
use crate::volume::Volume;

impl<E: Env> PartitionLog<E> {
    /// Pauses after a piece of background work on this log, if appends to its directory have become slow.
    pub async fn give_way(&self, piece: WorkPiece) {
        self.volume.give_way(piece, None).await;
    }

    /// Like [`PartitionLog::give_way`], for work that passes the I/O scheduler. It needs no pause while the scheduler limits it.
    pub async fn give_way_unless_limited(&self, piece: WorkPiece) {
        if !self.volume.wal.scheduler.is_limiting(self.volume.env.now()) {
            self.volume.give_way(piece, None).await;
        }
    }

    /// Waits until the directory has room for `len` bytes of a follower that catches up. They count as a flood, because the same disk
    /// has replicas that are in sync, and producers wait for those (ADR 70). Call [`PartitionLog::note_backlog`] after the append.
    pub async fn wait_for_backlog_turn(&self, len: usize) {
        if self.volume.wal.is_bulk(len) {
            self.volume.wal.wait_for_backlog_turn().await;
        }
    }

    /// Notes that a follower that catches up has appended `len` bytes, which end at `lsn`.
    pub fn note_backlog(&self, len: usize, lsn: u64) {
        if self.volume.wal.is_bulk(len) {
            self.volume.wal.note_backlog_append(len, lsn);
        }
    }

    pub(crate) fn volume(&self) -> &Volume<E> {
        &self.volume
    }

    /// Like [`PartitionLog::give_way`], for a piece that was copied from this log to its `copy` in another directory. Slow appends
    /// in either directory cause a pause.
    pub async fn give_way_with(&self, copy: &PartitionLog<E>, piece: WorkPiece) {
        self.volume.give_way(piece, Some(&copy.volume)).await;
    }
}
