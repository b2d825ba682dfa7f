//! Notices when the operator has removed a set-aside (`-stray`) folder while the node runs. The flusher calls this about once a
//! second.

use ottla_env::{Disk, Env};

use crate::volume::Volume;

/// Forgets a set-aside log that the operator has dropped. Each call looks at one folder.
pub(crate) fn check_aside_logs<E: Env>(volume: &Volume<E>) {
    let Some(path) = volume.aside_logs.next_to_check() else { return };
    if matches!(volume.env.disk().try_exists(&path), Ok(false)) {
        // One folder is gone. Check all the others now, because the operator has probably removed several at once.
        let logs = volume.aside_logs.logs();
        let gone =
            logs.iter().filter(|log| matches!(volume.env.disk().try_exists(&log.path), Ok(false)));
        gone.for_each(|log| volume.aside_logs.forget(&log.path));
    }
}
