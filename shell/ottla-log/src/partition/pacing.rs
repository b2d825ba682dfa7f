//! Pauses background work on a log while it slows down appends. The directory's pacer computes the pauses.

use ottla_env::Env;

use super::PartitionLog;
use crate::disk::pacer::WorkPiece;

impl<E: Env> PartitionLog<E> {
    /// Pauses after a piece of background work on this log, if appends to its directory have become slow.
    pub async fn give_way(&self, piece: WorkPiece) {
        self.volume.give_way(piece, None).await;
    }

    /// Like [`PartitionLog::give_way`], for a piece that was copied from this log to its `copy` in another directory. Slow appends
    /// in either directory cause a pause.
    pub async fn give_way_with(&self, copy: &PartitionLog<E>, piece: WorkPiece) {
        self.volume.give_way(piece, Some(&copy.volume)).await;
    }
}
