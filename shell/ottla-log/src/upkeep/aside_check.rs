//! Notices when the operator has removed a set-aside (`-stray`) folder while the node runs. The flusher calls this about once a
//! second.

use ottla_env::{Disk, Env};

use crate::volume::Volume;

/// Forgets a set-aside log that the operator has dropped. Each call looks at one folder.
pub(crate) fn review_aside<E: Env>(volume: &Volume<E>) {
    let Some(path) = volume.shelf.next_to_review() else { return };
    if matches!(volume.env.disk().try_exists(&path), Ok(false)) {
        // Check all the others now, because they were probably removed together.
        let logs = volume.shelf.logs();
        let gone =
            logs.iter().filter(|log| matches!(volume.env.disk().try_exists(&log.path), Ok(false)));
        gone.for_each(|log| volume.shelf.forget(&log.path));
    }
}
