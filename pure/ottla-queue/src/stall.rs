//! Decides from periodic samples whether a share partition is stalled: it has records that are due, and finishes none.

/// The shortest time without a finished record that counts as a stall. It is twice the default duration of an acquisition lock.
const STALL_MIN_MS: i64 = 60_000;

/// Measures for how long one share partition has finished no record although it had work.
///
/// The broker cannot tell a worker that hangs from one whose job is long. So the limit adapts: it is at least twice the duration of
/// a lock, and twice the time that the partition's slowest recent record took. Otherwise a queue of long jobs would be reported
/// during each of them.
#[derive(Debug, Clone, Copy)]
pub struct StallClock {
    finished: i64,
    /// The time of the last sample that showed progress, or no work. Each pause since then has been added to it.
    since_ms: i64,
    /// The time of the last sample or pause.
    checked_ms: i64,
    /// The time of the last sample that showed progress.
    moved_ms: Option<i64>,
    /// The longest recent wait for a finished record. It shrinks with each quicker one.
    slowest_ms: i64,
}

/// One sample of a share partition. Records that wait for their time are left out.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct QueueWork {
    /// The start offset, plus the finished records after it.
    pub finished: i64,
    /// The records that a fetch would get.
    pub ready: i64,
    /// The records that workers hold, or that wait for their next delivery.
    pub begun: i64,
    /// The records that wait for an earlier one of their key. They are no work by themselves, because that one may be delayed.
    pub blocked: i64,
    /// A worker has said that it holds a record which has failed, and waits for another attempt.
    pub holds_failed: bool,
}

impl StallClock {
    pub fn new(now_ms: i64, work: QueueWork) -> Self {
        Self {
            finished: work.finished,
            since_ms: now_ms,
            checked_ms: now_ms,
            moved_ms: None,
            slowest_ms: 0,
        }
    }

    /// Leaves out the time since the last sample or pause, because the partition had no worker. Otherwise a worker that starts after
    /// a break would be reported during its first job.
    pub fn pause(&mut self, now_ms: i64) {
        self.since_ms += now_ms - self.checked_ms;
        self.checked_ms = now_ms;
    }

    /// Adds a sample. Returns the length of the stall in milliseconds, or `None` if the partition is not stalled.
    pub fn sample(&mut self, now_ms: i64, work: QueueWork, lock_ms: i64) -> Option<i64> {
        self.checked_ms = now_ms;
        let waited_ms = now_ms - self.since_ms;
        let has_moved = work.finished != self.finished;
        if has_moved {
            self.finished = work.finished;
            self.moved_ms = Some(now_ms);
            self.slowest_ms = waited_ms.max(self.slowest_ms - self.slowest_ms / 4);
        }
        if has_moved || work.ready + work.begun == 0 {
            self.since_ms = now_ms;
            return None;
        }
        (waited_ms >= STALL_MIN_MS.max(2 * lock_ms.max(self.slowest_ms))).then_some(waited_ms)
    }

    /// Whether the partition has finished a record within the shortest time that counts as a stall.
    pub fn has_moved_lately(&self, now_ms: i64) -> bool {
        self.moved_ms.is_some_and(|moved_ms| now_ms - moved_ms < STALL_MIN_MS)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The seconds at which stalls begin, with a sample every five seconds for an hour.
    fn stalls(work_at: impl Fn(i64) -> (i64, i64)) -> Vec<i64> {
        let work = |second| {
            let (finished, ready) = work_at(second);
            QueueWork { finished, ready, ..QueueWork::default() }
        };
        let mut clock = StallClock::new(0, work(0));
        let mut was_stalled = false;
        let begins = (0..3600).step_by(5).filter(|second| {
            let is_stalled = clock.sample(second * 1000, work(*second), 30_000).is_some();
            !std::mem::replace(&mut was_stalled, is_stalled) && is_stalled
        });
        begins.collect()
    }

    #[test]
    fn an_idle_queue_never_stalls_and_long_jobs_stall_only_once() {
        assert_eq!(stalls(|_| (7, 0)), [0; 0]);
        assert_eq!(stalls(|second| (second / 30, 500)), [0; 0]);
        assert_eq!(stalls(|second| (7, (second > 1000).into())), [1060]);
        assert_eq!(stalls(|second| (second.min(1000), 500)), [1060]);
        assert_eq!(stalls(|second| (second / 600, 500)), [60]);
        assert_eq!(stalls(|second| (second.min(1200) / 600, 500)), [60, 2400]);
    }
}
