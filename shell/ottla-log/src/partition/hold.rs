//! Pauses the log cleaner for a log while a future replica in another directory copies that log. Such a pause is called a *hold*.
//!
//! A future replica that has an old value or aborted records must also get the later tombstone or transaction marker. The cleaner
//! removes those after `delete.retention.ms`, and copying may take longer than that.

use std::sync::Arc;

use ottla_env::Env;

use super::PartitionLog;

/// No round of cleaning begins or goes on while this exists.
pub struct CleaningHold<E: Env> {
    log: Arc<PartitionLog<E>>,
    restarts: u64,
}

impl<E: Env> PartitionLog<E> {
    /// Stops the cleaner for this log. Segments that a round has already finished are still swapped in; see
    /// [`CleaningHold::is_cleaner_idle`].
    pub fn hold_cleaning(self: &Arc<Self>) -> CleaningHold<E> {
        let mut state = self.state.lock();
        state.cleaning.holds += 1;
        CleaningHold { log: Arc::clone(self), restarts: state.cleaning.restarts }
    }
}

impl<E: Env> CleaningHold<E> {
    /// Whether this hold belongs to `log`, and the log was not restarted or rewritten since. Otherwise the copy must start over.
    pub fn is_of(&self, log: &Arc<PartitionLog<E>>) -> bool {
        Arc::ptr_eq(&self.log, log) && log.state.lock().cleaning.restarts == self.restarts
    }

    /// Whether the cleaner has no running round and no pending swap, so that the segments no longer change.
    pub fn is_cleaner_idle(&self) -> bool {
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
