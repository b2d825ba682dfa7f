//! Counts and times of the metadata quorum.

use std::ops::Range;

use ottla_env::{Distribution, MonoTime};
use parking_lot::Mutex;

use super::{Counter, micros};

/// The counters and timers of the metadata quorum. On a node that is not monitored, all methods get `None` as `now`.
#[derive(Default)]
pub(crate) struct QuorumMeters {
    pub(crate) appended_records: Counter,
    pub(crate) fetched_records: Counter,
    pub(crate) requests: Counter,
    pub(crate) responses: Counter,
    pub(crate) bytes_out: Counter,
    pub(crate) bytes_in: Counter,
    pub(crate) commits: Distribution,
    pub(crate) elections: Distribution,
    /// The time and end offset of the append whose commit is being timed.
    uncommitted: Mutex<Option<(MonoTime, i64)>>,
    leaderless_since: Mutex<Option<MonoTime>>,
}

impl QuorumMeters {
    pub(crate) fn appended(&self, now: Option<MonoTime>, offsets: Range<i64>, leads: bool) {
        let records = if leads { &self.appended_records } else { &self.fetched_records };
        records.add(usize::try_from(offsets.end - offsets.start).unwrap_or(0));
        if leads && let Some(now) = now {
            self.uncommitted.lock().get_or_insert((now, offsets.end));
        }
    }

    pub(crate) fn committed(&self, now: Option<MonoTime>, high_watermark: i64) {
        let done = self.uncommitted.lock().take_if(|(_, end)| *end <= high_watermark);
        if let Some((now, (began, _))) = now.zip(done) {
            self.commits.add(micros(now - began));
        }
    }

    pub(crate) fn leader_changed(&self, now: Option<MonoTime>, has_leader: bool) {
        let Some(now) = now else { return };
        *self.uncommitted.lock() = None;
        let mut since = self.leaderless_since.lock();
        if !has_leader {
            since.get_or_insert(now);
        } else if let Some(since) = since.take() {
            self.elections.add(micros(now - since));
        }
    }

    pub(crate) fn exchanged(&self, (sent, received): (usize, usize), is_answered: bool) {
        self.bytes_out.add(sent);
        self.bytes_in.add(received);
        self.responses.add(is_answered.into());
    }
}
