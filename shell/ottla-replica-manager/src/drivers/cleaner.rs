//! Compacts the logs of topics with `cleanup.policy=compact`, the dirtiest first. `log.cleaner.threads` logs are cleaned
//! at the same time.
//!
//! The work runs in small steps on the blocking pool. It pauses for appends, and `log.cleaner.io.max.bytes.per.second` limits it. A
//! damaged log is not cleaned until it is repaired.
//!
//! A *round* is one cleaning of one log. A *lane* is a worker task that cleans one log at a time.

mod queue;

use std::sync::Arc;
use std::time::Duration;

use ottla_env::{Env, MonoTime, Task};
use ottla_log::{Cleaning, CleaningError, CleaningLimits, CleaningNeed, PartitionLog, WorkPiece};
use parking_lot::Mutex;

use crate::drivers::repair::scrub_log;
use crate::durations::milliseconds;
use crate::host::ReplicaHandles;
use queue::{CleaningQueue, LogKey};

/// Shortest pause between two checks for work.
const PAUSE_MIN: Duration = Duration::from_millis(100);
/// Longest pause for one step, so that a higher rate takes effect soon.
const PAUSE_MAX: Duration = Duration::from_secs(60);
/// Pause before a log is tried again after the disk had no room to clean it.
const ROOM_PAUSE: Duration = Duration::from_secs(300);
/// How long a cleaning round pauses while it waits for the log's background flusher to delete the segments that the round has
/// replaced.
const SWAP_PAUSE: Duration = Duration::from_secs(1);
/// The maximum number of such pauses before one group of segments is cleaned. It is limited because other logs need the cleaner
/// too.
const SWAP_PAUSES_MAX: u32 = 60;
/// The cleaner sleeps only once it is ahead of its allowed rate by more than this time. This avoids many tiny pauses.
const AHEAD_MAX: Duration = Duration::from_millis(20);
/// The cleaner reads a new record twice and writes it once.
const PASSES: u64 = 3;

/// Shared by the tasks of the cleaner.
struct Cleaner<E: Env> {
    handles: ReplicaHandles<E>,
    /// The cleaner's part of `ottla.memory.budget`.
    memory_bytes: usize,
    queue: Mutex<CleaningQueue>,
    /// The time until which the cleaner would have to pause, so that the bytes cleaned so far stay within the allowed rate.
    paid_until: Mutex<MonoTime>,
}

/// The cleaner's worker tasks. They are aborted when this is dropped.
#[derive(Default)]
struct Lanes(Vec<Task>);

impl Drop for Lanes {
    fn drop(&mut self) {
        self.0.iter().for_each(Task::abort);
    }
}

/// Starts the cleaner, whose maps of keys take at most `memory_bytes`. `None` if the configuration turns it off.
pub fn start_cleaner<E: Env>(handles: &ReplicaHandles<E>, memory_bytes: usize) -> Option<Task> {
    if !handles.config.get().log.cleaner_enable {
        return None;
    }
    let cleaner = Arc::new(Cleaner {
        handles: handles.clone(),
        memory_bytes,
        queue: Mutex::default(),
        paid_until: Mutex::new(handles.env.now()),
    });
    let env = handles.env.clone();
    let work = async move {
        let mut lanes = Lanes::default();
        loop {
            // Workers above the configured number stay idle.
            while lanes.0.len() < cleaner.lanes() {
                let lane = Arc::clone(&cleaner).run_lane(lanes.0.len());
                lanes.0.push(cleaner.handles.env.spawn_lasting("cleaning", lane));
            }
            cleaner.handles.env.sleep(cleaner.backoff()).await;
            cleaner.trim_logs().await;
        }
    };
    Some(env.spawn_lasting("cleaner", work))
}

impl<E: Env> Cleaner<E> {
    fn lanes(&self) -> usize {
        usize::try_from(self.handles.config.get().log.cleaner_threads).unwrap_or(0)
    }

    fn backoff(&self) -> Duration {
        milliseconds(self.handles.config.get().log.cleaner_backoff_ms).max(PAUSE_MIN)
    }

    /// Removes the bytes of deleted records from the segments in which logs start.
    async fn trim_logs(&self) {
        let due = Vec::from_iter(self.handles.data_dirs.iter().flat_map(|dir| dir.logs_to_trim()));
        for log in due {
            let own = Arc::clone(&log);
            if let Ok(Err(error)) = self.handles.env.run_blocking(move || own.trim()).await {
                tracing::warn!(
                    partition = %log.id(), %error,
                    "cannot remove deleted records from a segment; retries in five minutes"
                );
            }
        }
    }

    /// Cleans one log after the other. Runs until it is aborted.
    async fn run_lane(self: Arc<Self>, number: usize) {
        let env = &self.handles.env;
        loop {
            let log = if number < self.lanes() { self.next_log() } else { None };
            match log {
                Some(log) => self.clean(&log).await,
                None => env.sleep(self.pause()).await,
            }
        }
    }

    /// The next log to clean.
    fn next_log(&self) -> Option<Arc<PartitionLog<E>>> {
        let now_ms = self.handles.env.wall_ms();
        let mut queue = self.queue.lock();
        for log in self.handles.data_dirs.iter().flat_map(|dir| dir.take_changed()) {
            queue.put(key(&log), log.cleaning_need(now_ms));
        }
        let find = |(directory, number)| {
            let mut dirs = self.handles.data_dirs.iter();
            dirs.find(|dir| dir.directory_id() == directory)?.by_number(number)
        };
        while let Some(due) = queue.take_due(now_ms) {
            if let Some(log) = find(due) {
                queue.put(due, log.cleaning_need(now_ms));
            }
        }
        std::iter::from_fn(|| queue.take_ready()).find_map(find)
    }

    /// Returns how long a worker without work sleeps: until the next log is due for a check, but no longer than the cleaner's
    /// backoff.
    fn pause(&self) -> Duration {
        let next_ms = self.queue.lock().next_check_ms();
        let until_ms = next_ms.map(|at_ms| at_ms.saturating_sub(self.handles.env.wall_ms()));
        until_ms.map_or(Duration::MAX, milliseconds).clamp(PAUSE_MIN, self.backoff())
    }

    async fn clean(&self, log: &Arc<PartitionLog<E>>) {
        let check_again = |pause: Duration| {
            let pause_ms = i64::try_from(pause.as_millis()).unwrap_or(i64::MAX);
            let at_ms = self.handles.env.wall_ms().saturating_add(pause_ms);
            self.queue.lock().put(key(log), CleaningNeed::CheckAt(at_ms));
        };
        let own = Arc::clone(log);
        let limits = self.limits();
        let begun = self.handles.env.run_blocking(move || own.clean(&limits)).await;
        // No round can begin while the segments of the previous round are not in use yet.
        let Ok(Some(cleaning)) = begun else { return check_again(self.backoff()) };
        let mut round = Some(cleaning);
        let outcome = self.run(&mut round).await;
        let _stopping = self.handles.env.run_blocking(move || drop(round)).await;
        match outcome {
            // The log asks for the next round itself, once the cleaned segments are in use.
            Ok(()) => {}
            Err(CleaningError::Outdated) => check_again(self.backoff()),
            Err(error @ CleaningError::NoRoom(_)) => {
                tracing::warn!(
                    partition = %log.id(), %error,
                    "cannot compact a log: free some disk space; retries in five minutes"
                );
                check_again(ROOM_PAUSE);
            }
            Err(CleaningError::Disk(error)) if error.passes() => {
                tracing::warn!(partition = %log.id(), %error, "cannot compact a log now; retries later");
                check_again(self.backoff());
            }
            Err(error) => {
                // Compare the count of repairs too, because the damage may be repaired before the scrub of the other segments ends.
                let before = log.repairs_in_directory();
                if scrub_log(&self.handles.env, log).await.is_err()
                    || log.is_damaged()
                    || log.repairs_in_directory() > before
                {
                    return check_again(self.backoff());
                }
                tracing::error!(
                    partition = %log.id(), %error,
                    "cannot compact a log: it grows until the cause is removed and the node is restarted"
                );
                self.queue.lock().give_up(key(log));
            }
        }
    }

    /// Runs a cleaning round step by step. The round's state stays in `round`, so that the caller can drop it on the blocking pool.
    async fn run(&self, round: &mut Option<Cleaning<E>>) -> Result<(), CleaningError> {
        let env = &self.handles.env;
        let mut pauses = 0;
        while let Some(mut cleaning) = round.take() {
            let began = env.now();
            let step = env.run_blocking(move || {
                let step = cleaning.step();
                (cleaning, step)
            });
            let Ok((back, step)) = step.await else { break };
            let cleaning = round.insert(back);
            let step = step?;
            if step.is_done {
                let totals = cleaning.totals();
                tracing::info!(
                    partition = %cleaning.log().id(), bytes = totals.read_bytes,
                    bytes_left = totals.kept_bytes, keys = totals.keys, "compacted a log"
                );
                return Ok(());
            }
            if let Some(bytes) = step.awaits_room {
                pauses += 1;
                if pauses > SWAP_PAUSES_MAX {
                    return Err(CleaningError::NoRoom(bytes));
                }
                env.sleep(SWAP_PAUSE).await;
                continue;
            }
            pauses = 0;
            cleaning
                .log()
                .give_way_unless_limited(WorkPiece { began, bytes: step.bytes / PASSES })
                .await;
            self.pay(step.bytes).await;
        }
        Err(CleaningError::Outdated)
    }

    /// Charges `bytes` to the cleaner's rate limit, and sleeps if the cleaner is ahead of that rate.
    async fn pay(&self, bytes: u64) {
        let env = &self.handles.env;
        let rate = self.handles.config.get().log.cleaner_io_max_bytes_per_second;
        let cost = Duration::try_from_secs_f64(bytes as f64 / rate.max(1.0)).unwrap_or(PAUSE_MAX);
        let now = env.now();
        let paid = {
            let mut paid_until = self.paid_until.lock();
            *paid_until = (*paid_until).max(now) + cost.min(PAUSE_MAX);
            *paid_until
        };
        if paid.since(now) > AHEAD_MAX {
            env.sleep_until(paid).await;
        }
    }

    fn limits(&self) -> CleaningLimits {
        let config = self.handles.config.get();
        let log = &config.log;
        let memory = usize::try_from(log.cleaner_dedupe_buffer_size).unwrap_or(0);
        CleaningLimits {
            map_bytes: memory.min(self.memory_bytes) / self.lanes().max(1),
            map_load: log.cleaner_io_buffer_load_factor,
        }
    }
}

fn key<E: Env>(log: &PartitionLog<E>) -> LogKey {
    (log.directory_id(), log.number())
}
