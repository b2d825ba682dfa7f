//! Counts of connections, and the request and the waits that each connection is timing.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use ottla_client::wait_report::{WaitCause, WaitSide};
use ottla_env::{Distribution, MonoTime};
use parking_lot::Mutex;

use super::{
    AwaitedThing, Counter, Gauge, NodeMeters, OpenWait, RequestKind, TimedRequest, shortened,
};

/// A busy connection times one in this many requests. It is a prime, so that the sample does not always hit the same position in a
/// burst.
const SAMPLE_EVERY: u32 = 17;
/// A connection also times a request if it has timed none for this long.
const SAMPLE_PAUSE: Duration = Duration::from_millis(20);
/// Limit for kinds of client software. Clients choose the names.
const SOFTWARE_MAX: usize = 256;

/// All connections of a node.
#[derive(Default)]
pub(crate) struct ConnectionMeters {
    listeners: Mutex<BTreeMap<Arc<str>, Arc<ListenerMeter>>>,
    /// The client libraries in use. Each connection holds a reference to its entry, so the reference count gives the number of
    /// connections.
    software: Mutex<BTreeSet<Arc<ClientSoftware>>>,
    /// The number of connections with responses that wait for a full socket.
    pub(crate) backed_up: Gauge,
}

#[derive(Default)]
pub(crate) struct ListenerMeter {
    pub(crate) opened: Counter,
    pub(crate) closed: Counter,
    /// The times for which the listener has waited because of `max.connections`.
    pub(crate) blocked: Distribution,
}

/// A client library on a listener (KIP-511).
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ClientSoftware {
    pub(crate) listener: Arc<str>,
    pub(crate) name: String,
    pub(crate) version: String,
}

impl ConnectionMeters {
    pub(crate) fn listener(&self, name: &str) -> Arc<ListenerMeter> {
        Arc::clone(self.listeners.lock().entry(name.into()).or_default())
    }

    /// Counts a connection for its client software until the result is dropped.
    pub(crate) fn introduce(
        &self,
        listener: &Arc<str>,
        name: &str,
        version: &str,
    ) -> Arc<ClientSoftware> {
        let [name, version] = [name, version].map(|text| shortened(text).to_owned());
        let software = Arc::new(ClientSoftware { listener: Arc::clone(listener), name, version });
        let mut all = self.software.lock();
        if let Some(known) = all.get(&software) {
            return Arc::clone(known);
        }
        all.retain(|known| Arc::strong_count(known) > 1);
        if all.len() < SOFTWARE_MAX {
            all.insert(Arc::clone(&software));
        }
        software
    }

    /// The number of connections of each software.
    pub(crate) fn software(&self) -> Vec<(ClientSoftware, usize)> {
        self.software
            .lock()
            .iter()
            .map(|one| ((**one).clone(), Arc::strong_count(one) - 1))
            .collect()
    }
}

/// Facts that the requests of a connection have shown about its client.
#[derive(Debug, Default)]
pub(crate) struct PeerTraits {
    pub(crate) software: OnceLock<Arc<ClientSoftware>>,
    is_follower: AtomicBool,
    has_backlog: AtomicBool,
}

impl PeerTraits {
    pub(crate) fn set_follower(&self, is_follower: bool) {
        self.is_follower.store(is_follower, Relaxed);
    }

    pub(crate) fn set_backlog(&self, has_backlog: bool) {
        self.has_backlog.store(has_backlog, Relaxed);
    }

    /// Whether the response to the last fetch had no room for all records.
    pub(crate) fn has_backlog(&self) -> bool {
        self.has_backlog.load(Relaxed)
    }

    /// Whether the last fetch was a follower's.
    #[inline]
    pub(crate) fn is_follower(&self) -> bool {
        self.is_follower.load(Relaxed)
    }
}

/// The metrics of one connection. It times at most one request at a time.
pub(crate) struct ConnectionMeter {
    meters: Arc<NodeMeters>,
    listener: Arc<ListenerMeter>,
    is_backed_up: bool,
    untimed: u32,
    due_at: MonoTime,
    timed: Option<(Box<TimedRequest>, RequestKind)>,
    /// How far the timed request is from being complete. At first this is the number of Produce responses up to and including its
    /// own. Then it is the number of bytes to send until its response is out.
    missing: usize,
    /// Whether the connection's last produce or fetch request was a produce or a fetch. `None` before the first such request, and
    /// for a follower.
    side: Option<WaitSide>,
    /// The last fetch left records unread. Once the socket has taken the response, the time counts as a wait for the consumer.
    has_backlog: bool,
    /// The oldest produce request's wait for the disk or the replicas.
    commit_wait: Option<OpenWait>,
    /// The wait for the client's socket, or for its next fetch.
    client_wait: Option<OpenWait>,
    quota_wait: Option<OpenWait>,
}

impl NodeMeters {
    /// Awaits `room`, and records the time as time in which the listener was blocked by the limit on connections.
    pub(crate) async fn blocked(&self, listener: &str, room: impl Future<Output = ()>) {
        let began = self.now();
        room.await;
        self.lap(began, &self.connections.listener(listener).blocked);
    }

    pub(crate) fn new_connection(self: &Arc<Self>, listener: &str) -> ConnectionMeter {
        let meters = Arc::clone(self);
        let listener = self.connections.listener(listener);
        listener.opened.add(1);
        ConnectionMeter {
            meters,
            listener,
            is_backed_up: false,
            untimed: 0,
            due_at: MonoTime::default(),
            timed: None,
            missing: 0,
            side: None,
            has_backlog: false,
            commit_wait: None,
            client_wait: None,
            quota_wait: None,
        }
    }
}

impl ConnectionMeter {
    /// Whether to time the next request. Of the frequent kinds of request (`is_hot`), only a sample is timed.
    #[inline]
    pub(crate) fn is_due(&mut self, arrived: MonoTime, is_hot: bool) -> bool {
        self.untimed = (self.untimed + 1) % SAMPLE_EVERY;
        let is_due = (!is_hot || self.untimed == 0 || arrived >= self.due_at)
            && self.timed.is_none()
            && self.meters.is_monitored();
        if is_due && is_hot {
            self.due_at = arrived + SAMPLE_PAUSE;
        }
        is_due
    }

    /// Continues to time a request after its handler has returned. If `unacknowledged` Produce requests wait for their commit, the
    /// timed request is the last of them.
    pub(crate) fn follow(
        &mut self,
        mut timed: Box<TimedRequest>,
        kind: RequestKind,
        unacknowledged: usize,
        has_answer: bool,
    ) {
        if unacknowledged == 0 {
            if !has_answer {
                return timed.finish(kind);
            }
            timed.answered = self.meters.now();
        }
        (self.timed, self.missing) = (Some((timed, kind)), unacknowledged);
    }

    /// A produce or fetch request has arrived.
    #[inline]
    pub(crate) fn asked(&mut self, side: WaitSide) {
        self.side = Some(side);
        if self.client_wait.is_some() && !self.is_backed_up {
            self.client_wait = None;
        }
    }

    /// A fetch has its response. `has_backlog` says that a consumer could get more records at once.
    pub(crate) fn fetched(&mut self, is_follower: bool, has_backlog: bool) {
        self.side = (!is_follower).then_some(WaitSide::Fetch);
        self.has_backlog = has_backlog && self.quota_wait.is_none();
    }

    /// Begins to time a wait of this connection. A wait before the first request is attributed to a producer, because only a large
    /// request has to wait that early.
    pub(crate) fn begin_wait(&self, cause: WaitCause) -> Option<OpenWait> {
        self.meters.begin_wait(self.side.unwrap_or(WaitSide::Produce), AwaitedThing::Known(cause))
    }

    /// Whether to begin timing the wait for a commit. That is also done for sampled requests, so that the first report already
    /// shows most requests that hang.
    #[inline]
    pub(crate) fn lacks_commit_wait(&self, now: MonoTime) -> bool {
        (self.timed.is_some() || self.meters.waits.is_watched(now)) && self.commit_wait.is_none()
    }

    /// Begins to time the wait for a commit. It ends with the next Produce response.
    pub(crate) fn begin_commit_wait(&mut self, awaited: AwaitedThing) {
        self.commit_wait = self.meters.begin_wait(WaitSide::Produce, awaited);
    }

    /// Begins to time a wait for the disk, which blocks the whole connection. That time is not counted as a wait for replicas.
    pub(crate) fn begin_disk_wait(&self) -> Option<OpenWait> {
        let wait = self.begin_wait(WaitCause::Disk)?;
        self.commit_wait.iter().for_each(|earlier| wait.interrupt(earlier));
        Some(wait)
    }

    /// Begins or ends the time for which a quota keeps the connection unread.
    pub(crate) fn set_muted(&mut self, is_muted: bool) {
        self.quota_wait =
            if is_muted && self.side.is_some() { self.begin_wait(WaitCause::Quota) } else { None };
    }

    /// Begins to time a wait for the client: its socket is full, or it is a consumer that has more to read and has not fetched
    /// again.
    #[inline(never)]
    fn wait_for_client(&mut self) {
        let cause = match self.is_backed_up {
            true => Some(WaitCause::Socket),
            false => std::mem::take(&mut self.has_backlog).then_some(WaitCause::Consumer),
        };
        self.client_wait = self.side.and(cause).and_then(|cause| self.begin_wait(cause));
    }

    /// The oldest Produce request gets its response.
    #[inline]
    pub(crate) fn acknowledged(&mut self) {
        self.commit_wait = None;
        if let Some((timed, _)) = &mut self.timed
            && timed.answered.is_none()
        {
            self.missing = self.missing.saturating_sub(1);
            if self.missing == 0 {
                timed.answered = self.meters.now();
            }
        }
    }

    /// The socket is offered `bytes` of responses.
    #[inline]
    pub(crate) fn sending(&mut self, bytes: usize) {
        if let Some((timed, _)) = &mut self.timed
            && timed.answered.is_some()
            && timed.sending.is_none()
        {
            (timed.sending, self.missing) = (self.meters.now(), bytes);
        }
    }

    /// The socket has taken `bytes`.
    #[inline]
    pub(crate) fn sent(&mut self, bytes: usize, is_all: bool) {
        if self.is_backed_up == is_all {
            self.is_backed_up = !is_all;
            self.meters.connections.backed_up.add(if is_all { -1 } else { 1 });
            self.wait_for_client();
        } else if self.has_backlog && is_all {
            self.wait_for_client();
        }
        if let Some((timed, kind)) = &self.timed
            && timed.sending.is_some()
        {
            self.missing = self.missing.saturating_sub(bytes);
            if self.missing == 0 || is_all {
                timed.finish(*kind);
                self.timed = None;
            }
        }
    }
}

impl Drop for ConnectionMeter {
    fn drop(&mut self) {
        self.listener.closed.add(1);
        self.meters.connections.backed_up.add(-i64::from(self.is_backed_up));
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::AtomicU64;

    use ottla_protocol::ApiKey;

    use super::*;

    #[test]
    fn each_part_of_a_pipelined_request_is_timed() {
        let meters = Arc::new(NodeMeters::default());
        let time = Arc::new(AtomicU64::new(0));
        let clock = Arc::clone(&time);
        meters.clock.get_or_init(|| Box::new(move || MonoTime(clock.load(Relaxed))));
        let pass = |micros: u64| time.fetch_add(micros * 1000, Relaxed);
        let mut meter = meters.new_connection("L");
        pass(1);
        let mut timed = TimedRequest::begin(Arc::clone(&meters), MonoTime(0));
        timed.work(|| pass(20));
        meter.follow(timed, RequestKind { key: ApiKey::Produce, is_follower: false }, 2, false);
        meter.acknowledged();
        meter.sending(50);
        meter.sent(50, true);
        pass(300);
        meter.acknowledged();
        pass(4000);
        meter.sending(50);
        meter.sent(10, false);
        assert_eq!(meters.connections.backed_up.get(), 1);
        pass(50_000);
        meter.sent(40, true);
        let sums = meters.requests.used()[0].1.times.each_ref().map(|times| times.read().sum);
        assert_eq!(sums, [1, 20, 300, 4000, 50_000, 54_321]);
        assert_eq!(meters.connections.backed_up.get(), 0);
    }
}
