//! The scrubber reads all segments of a data directory, and the directory's own files, once per `ottla.scrub.interval.ms`. It marks
//! damage and repairs nothing. It pauses for appends, and resumes at the same segment after a restart.

use std::sync::Arc;
use std::time::Duration;

use ottla_env::Env;
use ottla_log::{RepairError, ScrubProgress, WorkPiece};
use ottla_protocol::Uuid;

use super::{DirRepairs, RepairedLog, blocking};
use crate::durations::milliseconds;

/// Longest pause between two checks of the clock and the setting. The scrubber also stores its position at most this often.
const CHECK_PAUSE: Duration = Duration::from_secs(10);
/// Pause before each segment. The pacer counts bytes, and many small segments would keep a thread busy.
const SEGMENT_PAUSE: Duration = Duration::from_millis(6);
/// Pause before a segment is tried again, and the number of attempts. A round that skips a segment does not count as complete.
const RETRY_PAUSE: Duration = Duration::from_millis(500);
const ATTEMPTS: u32 = 20;

impl<E: Env> DirRepairs<E> {
    /// Runs until it is aborted.
    pub(super) async fn scrub_all(self: Arc<Self>) {
        let env = &self.handles.env;
        loop {
            let interval_ms = self.handles.config.get().ottla.scrub_interval_ms;
            env.sleep(if interval_ms > 0 {
                CHECK_PAUSE.min(milliseconds(interval_ms))
            } else {
                CHECK_PAUSE
            })
            .await;
            let place = self.dir.scrub_place();
            let now_ms = env.wall_ms();
            match place.began_ms {
                _ if interval_ms <= 0 || self.dir.failed().is_some() => continue,
                _ if place.next.is_some() => self.scrub_round().await,
                // Use the absolute difference, so that a clock that was set back does not postpone the next round forever.
                Some(began_ms)
                    if now_ms.saturating_sub(began_ms).saturating_abs() < interval_ms =>
                {
                    continue;
                }
                None if milliseconds(interval_ms) > CHECK_PAUSE => {
                    self.dir.set_scrub_place(ScrubProgress { began_ms: Some(now_ms), ..place });
                }
                _ => {
                    self.dir.set_scrub_place(ScrubProgress {
                        began_ms: Some(now_ms),
                        next: Some((0, 0)),
                        ..place
                    });
                    self.scrub_round().await;
                }
            }
            self.save_marks().await;
        }
    }

    /// Scrubs from the stored position on. After a failure it returns, and the next call resumes at that position.
    async fn scrub_round(&self) {
        let env = &self.handles.env;
        let place = self.dir.scrub_place();
        let (first, from) = place.next.unwrap_or_default();
        let mut saved = env.now();
        for log in self.dir.partitions().into_iter().filter(|log| log.number() >= first) {
            // Stop at the present log end offset, or new appends could keep the round from ever ending.
            let mut offset = if log.number() == first { from } else { 0 };
            let end = log.offsets().log_end;
            while offset < end {
                self.dir
                    .set_scrub_place(ScrubProgress { next: Some((log.number(), offset)), ..place });
                if env.now().since(saved) >= CHECK_PAUSE {
                    self.save_marks().await;
                    saved = env.now();
                }
                env.sleep(SEGMENT_PAUSE).await;
                match scrub_patiently(env, &log, offset).await {
                    Ok(next) => offset = next.unwrap_or(end),
                    Err(error) => {
                        return tracing::warn!(partition = %log.id(), %error, "cannot scrub a segment now, and retries");
                    }
                }
            }
            if log.id().topic_id == Uuid::ONE {
                self.cluster.scrub_snapshot().await;
            }
        }
        let dir = self.dir.clone();
        match blocking(env, move || Ok(dir.scrub_own_files()?)).await {
            Ok(()) => self.dir.set_scrub_place(ScrubProgress {
                finished_ms: Some(env.wall_ms()),
                next: None,
                ..place
            }),
            Err(error) => {
                tracing::warn!(%error, "cannot check the files of a data directory now, and retries")
            }
        }
    }
}

/// Marks the damage in all segments of a log.
pub(crate) async fn scrub_log<E: Env>(env: &E, log: &RepairedLog<E>) -> Result<(), RepairError> {
    let mut offset = 0;
    let end = log.offsets().log_end;
    while offset < end {
        offset = scrub_patiently(env, log, offset).await?.unwrap_or(end);
    }
    Ok(())
}

async fn scrub_patiently<E: Env>(
    env: &E,
    log: &RepairedLog<E>,
    offset: i64,
) -> Result<Option<i64>, RepairError> {
    for _ in 1..ATTEMPTS {
        match scrub_segment(env, log, offset).await {
            Err(RepairError::Outdated) => env.sleep(RETRY_PAUSE).await,
            done => return done,
        }
    }
    scrub_segment(env, log, offset).await
}

/// Checks the segment with `offset`. Returns the offset after it, or `None` if no segment is left.
pub(super) async fn scrub_segment<E: Env>(
    env: &E,
    log: &RepairedLog<E>,
    offset: i64,
) -> Result<Option<i64>, RepairError> {
    let own = Arc::clone(log);
    let Some(mut scrub) = blocking(env, move || own.begin_scrub(offset)).await? else {
        return Ok(None);
    };
    loop {
        let began = env.now();
        let (bytes, rest) = blocking(env, move || Ok((scrub.step()?, scrub))).await?;
        if bytes.is_none() {
            return Ok(Some(rest.end()));
        }
        scrub = rest;
        // Report the largest possible amount of work, to get the longest pause if appends have become slow. Unlike the cleaner, the
        // scrubber need not keep up with the appends.
        log.give_way(WorkPiece { began, bytes: u64::MAX }).await;
    }
}
