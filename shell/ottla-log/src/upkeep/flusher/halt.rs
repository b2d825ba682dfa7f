//! Decides when the flusher stops: after an error of the disk, or if one of its loops makes no progress.

use std::fmt::Debug;
use std::time::Duration;

use ottla_env::Env;

use super::Halt;
use crate::disk::trouble::DiskTask;
use crate::error::DiskError;
use crate::livelock::LivelockDetector;
use crate::partition::FlushError;
use crate::volume::Volume;

/// Calls `flush`. If that needs more of the write-ahead log to be durable, waits for it and calls `flush` again.
pub(super) async fn flush_with<E: Env, T>(
    volume: &Volume<E>,
    mut flush: impl FnMut() -> Result<T, FlushError>,
) -> Result<T, Halt> {
    let mut livelock = LivelockDetector::new();
    loop {
        volume.wal.check()?;
        match flush() {
            Ok(done) => return Ok(done),
            Err(FlushError::NotDurable(lsn)) => {
                if !may_continue(volume, &mut livelock, lsn) {
                    return Err(Halt::Offline);
                }
                volume.wal.kick();
                if volume.wal.wait_settled(lsn).await? < lsn {
                    return Err(Halt::Later(LOG_PAUSE));
                }
                or_halt(volume, volume.wal.sync())?;
            }
            Err(FlushError::Disk(error)) => return Err(halt(volume, &error)),
        }
    }
}

/// Passes a success through. A transient disk error stops the pass, and any other takes the directory offline.
pub(super) fn or_halt<E: Env>(
    volume: &Volume<E>,
    result: Result<(), DiskError>,
) -> Result<(), Halt> {
    result.map_err(|error| halt(volume, &error))?;
    Ok(volume.wal.check()?)
}

fn halt<E: Env>(volume: &Volume<E>, error: &DiskError) -> Halt {
    if error.passes() {
        return Halt::Later(volume.wal.note_error(DiskTask::Segments, error));
    }
    volume.wal.fail(error);
    Halt::Offline
}

/// Reports one iteration of a loop to its livelock detector, and returns whether the loop may continue. A livelock fails the node.
/// It also takes the directory offline, so that no task waits for the flusher during the shutdown.
pub(super) fn may_continue<E: Env, P: PartialEq + Debug>(
    volume: &Volume<E>,
    livelock: &mut LivelockDetector<P>,
    position: P,
) -> bool {
    let path = volume.path();
    let may_continue =
        livelock.note(&volume.env, position, || format!("the flusher of {}", path.display()));
    if !may_continue {
        volume.wal.fail(&DiskError::at("flush", path)(std::io::Error::other("no progress")));
    }
    may_continue
}

/// How long a pass backs off if it needs entries to be durable and the write-ahead log cannot be written.
const LOG_PAUSE: Duration = Duration::from_millis(100);
