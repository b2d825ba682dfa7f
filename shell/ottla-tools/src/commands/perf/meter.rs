//! Counts the records of a run, prints a line of progress each second, and stops the run in time.

use std::future::Future;
use std::time::Duration;

use ottla_env::os::{OsEnv, ShutdownSignals, Signal};
use ottla_env::{Env, MonoTime};
use parking_lot::Mutex;

use super::summary::{self, Latencies, Percentiles, PerfSummary};
use crate::exit::Exit;
use crate::output;

/// Counters of a run. Many tasks may count at once.
pub(super) struct Meter {
    counted: Mutex<MeterState>,
}

struct MeterState {
    begin: MonoTime,
    /// Time of the last counted record.
    last: MonoTime,
    /// Time of the last line of progress.
    reported: MonoTime,
    all: MeterTally,
    /// Records since the last line of progress, not yet included in `all`.
    recent: MeterTally,
    first_failure: Option<String>,
}

struct MeterTally {
    records: u64,
    bytes: u64,
    failures: u64,
    latencies: Latencies,
}

impl MeterTally {
    fn new() -> MeterTally {
        MeterTally { records: 0, bytes: 0, failures: 0, latencies: summary::latencies() }
    }

    fn summary(&self, elapsed: Duration) -> PerfSummary {
        PerfSummary {
            records: self.records,
            bytes: self.bytes,
            elapsed,
            failures: self.failures,
            latency: Percentiles::of(&self.latencies),
        }
    }
}

impl MeterState {
    /// Adds the recent counts to the totals.
    fn fold(&mut self) {
        self.all.records += self.recent.records;
        self.all.bytes += self.recent.bytes;
        self.all.failures += self.recent.failures;
        self.all.latencies.add(&self.recent.latencies).expect("both have the same bounds");
        self.recent = MeterTally::new();
    }
}

impl Meter {
    /// An empty meter for a run that begins at `begin`.
    pub(super) fn new(begin: MonoTime) -> Meter {
        let all = MeterTally::new();
        let recent = MeterTally::new();
        let counted =
            MeterState { begin, last: begin, reported: begin, all, recent, first_failure: None };
        Meter { counted: Mutex::new(counted) }
    }

    /// Counts records that were completed at `at`.
    pub(super) fn done(&self, records: u64, bytes: u64, at: MonoTime) {
        let mut counted = self.counted.lock();
        counted.last = counted.last.max(at);
        counted.recent.records += records;
        counted.recent.bytes += bytes;
    }

    /// Counts one record that was due at `due` and completed at `at`.
    pub(super) fn done_since(&self, due: MonoTime, bytes: u64, at: MonoTime) {
        let mut counted = self.counted.lock();
        counted.last = counted.last.max(at);
        counted.recent.records += 1;
        counted.recent.bytes += bytes;
        let micros = u64::try_from(at.since(due).as_micros()).unwrap_or(u64::MAX);
        counted.recent.latencies.saturating_record(micros);
    }

    /// Counts failed records that have the same reason.
    pub(super) fn failed(&self, records: u64, reason: impl FnOnce() -> String) {
        if records > 0 {
            let mut counted = self.counted.lock();
            counted.recent.failures += records;
            counted.first_failure.get_or_insert_with(reason);
        }
    }

    pub(super) fn records(&self) -> u64 {
        let counted = self.counted.lock();
        counted.all.records + counted.recent.records
    }

    /// Reason of the first failure.
    pub(super) fn first_failure(&self) -> Option<String> {
        self.counted.lock().first_failure.clone()
    }

    /// Totals from the beginning of the run to its last record.
    pub(super) fn summary(&self) -> PerfSummary {
        let mut counted = self.counted.lock();
        counted.fold();
        counted.all.summary(counted.last - counted.begin)
    }

    /// Counts since the previous call.
    fn recent(&self, now: MonoTime) -> PerfSummary {
        let mut counted = self.counted.lock();
        let recent = counted.recent.summary(now - counted.reported);
        counted.reported = now;
        counted.fold();
        recent
    }
}

/// How watched work ended.
pub(super) enum WatchedEnd<T> {
    Done(T),
    /// The time limit ended the work.
    TimeUp,
    /// A signal ended the work; this is the exit code for it.
    Stopped(Exit),
}

/// Awaits `work` for at most `limit`, and prints a line of progress each second.
pub(super) async fn watch<T>(
    env: &OsEnv,
    meter: &Meter,
    signals: &mut ShutdownSignals,
    limit: Option<Duration>,
    work: impl Future<Output = T>,
) -> WatchedEnd<T> {
    let progress = async {
        loop {
            env.sleep(Duration::from_secs(1)).await;
            output::eprint_line(&meter.recent(env.now()).line());
        }
    };
    let time_up = async {
        match limit {
            Some(limit) => env.sleep(limit).await,
            None => std::future::pending().await,
        }
    };
    tokio::select! {
        biased;
        signal = signals.next() => WatchedEnd::Stopped(match signal {
            Signal::Interrupt => Exit::Interrupted,
            Signal::Terminate => Exit::Done,
        }),
        done = work => WatchedEnd::Done(done),
        () = time_up => WatchedEnd::TimeUp,
        () = progress => WatchedEnd::TimeUp,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn ms(ms: u64) -> MonoTime {
        MonoTime(ms * 1_000_000)
    }

    #[test]
    fn progress_lines_do_not_reduce_the_summary() {
        let meter = Meter::new(ms(1000));
        meter.done_since(ms(1000), 10, ms(1100));
        assert_eq!(meter.recent(ms(2000)).line().split(',').next(), Some("1 records/s"));
        meter.done_since(ms(2000), 10, ms(3000));
        meter.failed(0, || "nothing failed".to_owned());
        meter.failed(2, || "first".to_owned());
        meter.failed(1, || "second".to_owned());
        assert_eq!(meter.records(), 2);
        let summary = meter.summary();
        assert_eq!((summary.records, summary.bytes, summary.failures), (2, 20, 3));
        assert_eq!(summary.elapsed, Duration::from_secs(2));
        assert_eq!(meter.first_failure().as_deref(), Some("first"));
        let latency = summary.latency.unwrap();
        assert!((latency.p50 - 100.0).abs() <= 0.1 && (latency.max - 1000.0).abs() <= 1.0);
    }
}
