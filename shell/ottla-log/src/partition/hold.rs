//! Keeps the cleaner away from a log while it is copied.
//!
//! A copy that has an old value or aborted records must also get the tombstone or the marker behind them. The cleaner
//! removes these after `delete.retention.ms`, and a copy may take longer.

use std::sync::Arc;

use ottla_env::Env;

use super::PartitionLog;

/// No round of cleaning begins or goes on while this exists.
pub struct CleaningHold<E: Env> {
    log: Arc<PartitionLog<E>>,
    restarts: u64,
}

impl<E: Env> PartitionLog<E> {
    /// Stops the cleaner for this log. Finished parts of a round still come into use; see [`CleaningHold::is_firm`].
    pub fn hold_cleaning(self: &Arc<Self>) -> CleaningHold<E> {
        let mut state = self.state.lock();
        state.cleaning.holds += 1;
        CleaningHold { log: Arc::clone(self), restarts: state.cleaning.restarts }
    }
}

impl<E: Env> CleaningHold<E> {
    /// Whether this is a hold of `log`, which has not been restarted since.
    pub fn is_of(&self, log: &Arc<PartitionLog<E>>) -> bool {
        Arc::ptr_eq(&self.log, log) && log.state.lock().cleaning.restarts == self.restarts
    }

    /// Whether the cleaner has made its last change. All reads from here on belong to one state of the log.
    pub fn is_firm(&self) -> bool {
        !self.log.state.lock().cleaning.is_busy()
    }
}

impl<E: Env> Drop for CleaningHold<E> {
    fn drop(&mut self) {
        let mut state = self.log.state.lock();
        state.cleaning.holds -= 1;
        self.log.note_changed(&state);
    }
}
