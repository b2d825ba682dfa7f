//! Measures how long connections wait, by cause (ADR 52). A wait is registered when it begins, so that a report also shows waits
//! that never end.
//!
//! Most kinds of wait are rare, and are always timed. The wait for a commit follows every burst of produce requests, so the node
//! times all of those only while somebody is requesting reports.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use ottla_client::wait_report::{WaitCause, WaitReport, WaitSide};
use ottla_env::MonoTime;
use ottla_replica_manager::{CommitDelay, Ticket};
use parking_lot::Mutex;

use super::{NodeMeters, micros};

/// The node times every wait for a commit for this long after a report was requested.
const WATCH_TIME: Duration = Duration::from_secs(120);
/// A consumer that is silent for longer has probably stopped reading here, and kept its connection.
const CONSUMER_PAUSE_MAX: Duration = Duration::from_secs(60);

/// The waits of all connections of a node. Each connection has at most a few waits in progress.
#[derive(Default)]
pub(crate) struct WaitMeters {
    /// Until when every wait for a commit is timed, as the nanoseconds of a [`MonoTime`].
    watched_until: AtomicU64,
    ledger: Mutex<WaitLedger>,
}

#[derive(Default)]
struct WaitLedger {
    /// The total time of the waits in microseconds, by side and cause.
    totals: BTreeMap<(WaitSide, WaitCause), u64>,
    open: BTreeMap<u64, WaitEntry>,
    next_number: u64,
}

struct WaitEntry {
    side: WaitSide,
    awaited: AwaitedThing,
    began: MonoTime,
    /// The part of this wait before this time has already been added to the totals.
    counted_to: MonoTime,
    /// The number of an earlier wait whose time is not counted while this one lasts.
    interrupted: Option<u64>,
}

pub(crate) enum AwaitedThing {
    Known(WaitCause),
    Replicas(Arc<Ticket>),
}

/// The wait lasts until this is dropped.
pub(crate) struct OpenWait {
    meters: Arc<NodeMeters>,
    number: u64,
}

impl OpenWait {
    /// Stops counting the time of `earlier` while this wait lasts.
    pub(super) fn interrupt(&self, earlier: &OpenWait) {
        if let Some(entry) = self.meters.waits.ledger.lock().open.get_mut(&self.number) {
            entry.interrupted = Some(earlier.number);
        }
    }
}

impl WaitMeters {
    #[inline]
    pub(crate) fn is_watched(&self, now: MonoTime) -> bool {
        now.0 < self.watched_until.load(Relaxed)
    }
}

impl NodeMeters {
    /// `None` if the node is not monitored.
    #[inline(never)]
    pub(crate) fn begin_wait(
        self: &Arc<Self>,
        side: WaitSide,
        awaited: AwaitedThing,
    ) -> Option<OpenWait> {
        let began = self.now()?;
        let mut ledger = self.waits.ledger.lock();
        ledger.next_number += 1;
        let number = ledger.next_number;
        ledger.open.insert(
            number,
            WaitEntry { side, awaited, began, counted_to: began, interrupted: None },
        );
        Some(OpenWait { meters: Arc::clone(self), number })
    }

    /// The totals up to `now`. A wait for the replica of `node_id`, which is this node, counts as a wait for the disk.
    pub(crate) fn wait_report(&self, node_id: i32, now: MonoTime) -> WaitReport {
        self.waits.watched_until.store((now + WATCH_TIME).0, Relaxed);
        let mut report = WaitReport { clock_micros: now.0 / 1000, ..Default::default() };
        for (name, api) in self.requests.used() {
            let side = match name {
                "Produce" => WaitSide::Produce,
                "FetchConsumer" | "ShareFetch" => WaitSide::Fetch,
                _ => continue,
            };
            let [_, work, ..] = &api.times;
            let work = work.read();
            let all = api.by_version.iter().map(|count| count.get()).sum();
            let sums = report.requests[side as usize].iter_mut();
            sums.zip([all, work.count(), work.sum]).for_each(|(sum, more)| *sum += more);
        }
        let mut ledger = self.waits.ledger.lock();
        // Newest first, so that each wait is counted before the one that it interrupts.
        let numbers: Vec<u64> = ledger.open.keys().rev().copied().collect();
        numbers.into_iter().for_each(|number| ledger.count(number, now));
        for (&(side, cause), time) in &ledger.totals {
            let cause = if cause == WaitCause::Replica(node_id) { WaitCause::Disk } else { cause };
            *report.waits.entry((side, cause)).or_default() += time;
        }
        report
    }
}

impl WaitLedger {
    /// Adds the time of an open wait to the totals.
    fn count(&mut self, number: u64, now: MonoTime) {
        let Some(entry) = self.open.get_mut(&number) else { return };
        let cause = match &entry.awaited {
            AwaitedThing::Known(cause) => *cause,
            AwaitedThing::Replicas(request) => match request.slowest() {
                CommitDelay::Replica(id) => WaitCause::Replica(id),
                CommitDelay::CatchUp(id) => WaitCause::CatchUp(id),
            },
        };
        let end = match cause {
            WaitCause::Consumer => now.min(entry.began + CONSUMER_PAUSE_MAX),
            _ => now,
        };
        let time = end - entry.counted_to;
        entry.counted_to = entry.counted_to.max(end);
        *self.totals.entry((entry.side, cause)).or_default() += micros(time);
        let interrupted = entry.interrupted;
        if let Some(earlier) = interrupted.and_then(|number| self.open.get_mut(&number)) {
            earlier.counted_to = earlier.counted_to + time;
        }
    }
}

impl Drop for OpenWait {
    fn drop(&mut self) {
        let now = self.meters.now().unwrap_or_default();
        let mut ledger = self.meters.waits.ledger.lock();
        ledger.count(self.number, now);
        ledger.open.remove(&self.number);
    }
}
