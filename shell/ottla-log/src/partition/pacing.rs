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

    pub(crate) fn volume(&self) -> &Volume<E> {
        &self.volume
    }

    /// Like [`PartitionLog::give_way`], for a piece that was copied from this log to its `copy` in another directory. Slow appends
    /// in either directory cause a pause.
    pub async fn give_way_with(&self, copy: &PartitionLog<E>, piece: WorkPiece) {
        self.volume.give_way(piece, Some(&copy.volume)).await;
    }
}
