//! Retries disk calls after transient errors: a full disk, or no free file descriptor. Work that depends on them is delayed, and
//! nothing is lost.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use ottla_env::Env;
use ottla_log::error::DiskError;
use ottla_log::{AppendError, DataDir, LogError};
use ottla_protocol::ErrorCode;

use super::RaftDriver;

/// Pause after the first failure. It doubles with each further one, up to `PAUSE_MAX`.
const PAUSE_MIN: Duration = Duration::from_millis(50);
const PAUSE_MAX: Duration = Duration::from_secs(2);

/// The maximum wait before an append is retried. The log sends a signal when its buffers have room again, but there is no signal
/// when a full disk has.
const SPACE_WAIT_MAX: Duration = Duration::from_secs(1);

/// Waits until an append is worth retrying after the log had no room.
pub(super) async fn wait_for_space<E: Env>(env: &E, data_dir: &DataDir<E>) {
    let _either = env.timeout(SPACE_WAIT_MAX, data_dir.wait_for_space()).await;
}

/// Whether the same append may succeed later.
pub(super) fn may_append_later(error: &AppendError) -> bool {
    match error {
        AppendError::Busy => true,
        AppendError::Refused { code, .. } => *code == ErrorCode::KafkaStorageError,
        AppendError::Deleted | AppendError::Failed(_) => false,
    }
}

/// Whether the same change of the log, such as a truncation, may succeed later.
pub(super) fn may_succeed_later(error: &LogError) -> bool {
    match error {
        LogError::Busy => true,
        LogError::Refused { code, .. } => *code == ErrorCode::KafkaStorageError,
        _ => false,
    }
}

impl<E: Env> RaftDriver<E> {
    /// Runs `work` on the file at `path`, and retries after transient errors until it succeeds. Returns any other error.
    pub(super) async fn retry<T: Send + 'static>(
        &self,
        doing: &'static str,
        path: &Path,
        work: impl Fn(&E::Disk, &Path) -> io::Result<T> + Send + Sync + 'static,
    ) -> Result<T, String> {
        let work = Arc::new(work);
        let mut pause = PAUSE_MIN;
        loop {
            let disk = self.env.disk().clone();
            let path_there = path.to_owned();
            let work = work.clone();
            let done = self.env.run_blocking(move || work(&disk, &path_there)).await;
            let error = match done.map_err(|stopped| stopped.to_string())? {
                Ok(done) => {
                    if pause > PAUSE_MIN {
                        tracing::info!(
                            path = %path.display(),
                            "the disk works again: the metadata quorum could write or read this \
                             file"
                        );
                    }
                    return Ok(done);
                }
                Err(error) => DiskError::at(doing, path)(error),
            };
            if !error.passes() {
                return Err(error.to_string());
            }
            if pause == PAUSE_MIN {
                tracing::warn!(
                    %error,
                    "this node's part in the metadata quorum waits for the disk, and retries by \
                     itself; free disk space, or raise the limit of open files"
                );
            }
            self.env.sleep(pause).await;
            pause = (pause * 2).min(PAUSE_MAX);
        }
    }
}
