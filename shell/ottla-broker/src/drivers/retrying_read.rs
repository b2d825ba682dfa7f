//! Reads a log with retries, for tasks that cannot continue without the records.

use std::sync::Arc;
use std::time::Duration;

use ottla_env::Env;

use crate::log::{PartitionLog, ReadError, ReadOptions, ReadOutcome, Slices};

/// Pause before a failed read is repeated.
const PAUSE: Duration = Duration::from_secs(1);

/// Reads records from offset `from` on. Retries after a disk error while `is_needed` returns true, because some errors are
/// temporary, such as a lack of file descriptors. `None` if this node stops.
pub(super) async fn read<E: Env>(
    env: &E,
    log: &Arc<PartitionLog<E>>,
    from: i64,
    options: &ReadOptions,
    is_needed: impl Fn() -> bool,
) -> Result<Option<Slices>, ReadError> {
    let mut is_logged = false;
    loop {
        let error = match log.read(from, options) {
            Ok(ReadOutcome::Hot(slices)) => return Ok(Some(slices)),
            Ok(ReadOutcome::Cold(cold)) => match env.run_blocking(move || cold.run()).await {
                Ok(Ok(slices)) => return Ok(Some(slices)),
                Ok(Err(error)) => error,
                Err(_stopped) => return Ok(None),
            },
            Err(error) => error,
        };
        if !matches!(error, ReadError::Io { .. }) || !is_needed() {
            return Err(error);
        }
        if !is_logged {
            tracing::warn!(%error, partition = %log.id(), "cannot read a log that this node needs; it retries");
            is_logged = true;
        }
        env.sleep(PAUSE).await;
    }
}
