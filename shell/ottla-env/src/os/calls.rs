//! Tracks the start times of the disk calls in progress, to detect a disk that hangs. The overhead for each call is two reads of a
//! coarse clock, and no lock.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;

use super::clock::coarse_now;

/// The disk calls in progress in this process.
static CALLS: Mutex<DiskCalls> = Mutex::new(DiskCalls { threads: Vec::new(), last_check_ms: 0 });

/// The watchdog and the broker check the calls at least once a second. If there was no check for longer than this, the process did
/// not run: `docker pause`, SIGSTOP, or a snapshot of the machine.
const CHECK_INTERVAL_MAX_MS: u64 = 3_000;

struct DiskCalls {
    /// One entry for each thread that has made a disk call.
    threads: Vec<Weak<ThreadCall>>,
    /// The time at which [`longest_disk_call`] last checked the disk calls.
    last_check_ms: u64,
}

thread_local! {
    static CALL: Arc<ThreadCall> = ThreadCall::of_new_thread();
}

/// The disk call of one thread. A thread makes only one call at a time.
#[derive(Default)]
struct ThreadCall {
    /// Start of the call in milliseconds; 0 if no call is in progress.
    since_ms: AtomicU64,
}

impl ThreadCall {
    fn of_new_thread() -> Arc<ThreadCall> {
        let call = Arc::new(ThreadCall::default());
        let threads = &mut CALLS.lock().threads;
        threads.retain(|other| other.strong_count() > 0);
        threads.push(Arc::downgrade(&call));
        call
    }
}

/// Runs a call that may wait for the disk, and records its duration.
pub(super) fn watched<T>(call: impl FnOnce() -> T) -> T {
    let set = |since_ms| {
        // A thread may still close files while it ends, after its thread-locals are gone.
        let _gone = CALL.try_with(|call| call.since_ms.store(since_ms, Ordering::Relaxed));
    };
    set(now_ms());
    let answer = call();
    set(0);
    answer
}

/// Duration of the longest disk call in progress; zero if there is none. Time in which the process did not run does not
/// count.
pub fn longest_disk_call() -> Duration {
    let mut calls = CALLS.lock();
    Duration::from_millis(calls.longest_ms(now_ms()))
}

impl DiskCalls {
    fn longest_ms(&mut self, now_ms: u64) -> u64 {
        let pause_ms = now_ms.saturating_sub(self.last_check_ms);
        self.last_check_ms = now_ms;
        let stopped_ms = if pause_ms > CHECK_INTERVAL_MAX_MS { pause_ms } else { 0 };
        let mut longest_ms = 0;
        for call in self.threads.iter().filter_map(Weak::upgrade) {
            let since_ms = call.since_ms.load(Ordering::Relaxed);
            if since_ms == 0 {
                continue;
            }
            let counted_from_ms = since_ms.saturating_add(stopped_ms).min(now_ms);
            if stopped_ms > 0 {
                // If this fails, the call has ended.
                let _ended = call.since_ms.compare_exchange(
                    since_ms,
                    counted_from_ms,
                    Ordering::Relaxed,
                    Ordering::Relaxed,
                );
            }
            longest_ms = longest_ms.max(now_ms - counted_from_ms);
        }
        longest_ms
    }
}

fn now_ms() -> u64 {
    let now = coarse_now();
    let ms = now.tv_sec.saturating_mul(1000).saturating_add(now.tv_nsec / 1_000_000);
    u64::try_from(ms).unwrap_or(0).max(1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_process_that_did_not_run_has_no_hanging_disk() {
        let call = Arc::new(ThreadCall { since_ms: AtomicU64::new(1_000) });
        let mut calls = DiskCalls { threads: vec![Arc::downgrade(&call)], last_check_ms: 1_000 };
        assert_eq!(calls.longest_ms(1_900), 900);
        assert_eq!(calls.longest_ms(60_000), 900, "the process was stopped");
        assert_eq!(calls.longest_ms(61_000), 1_900);
        call.since_ms.store(0, Ordering::Relaxed);
        assert_eq!(calls.longest_ms(62_000), 0);
    }
}
