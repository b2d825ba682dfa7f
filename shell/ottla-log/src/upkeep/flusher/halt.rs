//! Decides when the flusher stops: after an error of the disk, or if one of its loops makes no progress.

use std::fmt::Debug;

use ottla_env::Env;

use super::{Flusher, Halt};
use crate::disk::trouble::DiskTask;
use crate::error::DiskError;
use crate::livelock::LivelockDetector;

impl<E: Env> Flusher<E> {
    /// Passes a success through. A transient disk error stops the pass, and any other takes the directory offline.
    pub(super) fn or_halt(&self, result: Result<(), DiskError>) -> Result<(), Halt> {
        result.map_err(|error| self.halt(&error))?;
        Ok(self.volume.wal.check()?)
    }

    pub(super) fn halt(&self, error: &DiskError) -> Halt {
        if error.passes() {
            return Halt::Later(self.volume.wal.note_error(DiskTask::Segments, error));
        }
        self.volume.wal.fail(error);
        Halt::Offline
    }

    /// Reports one iteration of a loop to its livelock detector, and returns whether the loop may continue. A livelock fails the
    /// node. It also takes the directory offline, so that no task waits for the flusher during the shutdown.
    pub(super) fn may_continue<P: PartialEq + Debug>(
        &self,
        livelock: &mut LivelockDetector<P>,
        position: P,
    ) -> bool {
        let volume = &self.volume;
        let path = self.volume.path();
        let may_continue =
            livelock.note(&volume.env, position, || format!("the flusher of {}", path.display()));
        if !may_continue {
            volume.wal.fail(&DiskError::at("flush", path)(std::io::Error::other("no progress")));
        }
        may_continue
    }
}
