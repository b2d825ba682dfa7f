//! Keeps the losses and the set-aside logs of an open directory current. The flusher calls this about once a second.

use ottla_env::{Disk, Env};

use crate::loss::LossStage;
use crate::registry::LogRegistry;
use crate::volume::Volume;

/// Ends the losses whose records are back, and writes the file of losses.
pub(crate) fn review_losses<E: Env>(volume: &Volume<E>, registry: &LogRegistry<E>) {
    for loss in volume.losses.matching(|loss| loss.stage == LossStage::Fetching) {
        let Some(log) = registry.by_id(loss.id.topic_id, loss.id.partition) else { continue };
        if log.offsets().durable_end >= loss.offsets.end {
            volume.losses.update(&loss.id, 0, |other| *other != loss);
            let (from, to) = (loss.offsets.start, loss.offsets.end);
            tracing::info!(partition = %loss.id, from, to, "the missing records are back");
        }
    }
    volume.save_losses();
}

/// Forgets a set-aside log that the operator has dropped. Each call looks at one folder.
pub(crate) fn review_aside<E: Env>(volume: &Volume<E>) {
    let Some(path) = volume.shelf.next_to_review() else { return };
    if matches!(volume.env.disk().try_exists(&path), Ok(false)) {
        // Others have probably gone with it.
        let logs = volume.shelf.logs();
        let gone =
            logs.iter().filter(|log| matches!(volume.env.disk().try_exists(&log.path), Ok(false)));
        gone.for_each(|log| volume.shelf.forget(&log.path));
    }
}
