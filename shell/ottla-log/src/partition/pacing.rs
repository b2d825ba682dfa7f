//! Lets background work on a log give way to appends. `pacer.rs` decides.

use ottla_env::Env;

use super::PartitionLog;
use crate::pacer::WorkPiece;

impl<E: Env> PartitionLog<E> {
    /// Pauses after a piece of background work on this log, if appends to its directory have suffered.
    pub async fn give_way(&self, piece: WorkPiece) {
        self.volume.give_way(piece, None).await;
    }

    /// The same for a piece that went from this log to its `copy` in another directory. Appends to both count.
    pub async fn give_way_with(&self, copy: &PartitionLog<E>, piece: WorkPiece) {
        self.volume.give_way(piece, Some(&copy.volume)).await;
    }
}
