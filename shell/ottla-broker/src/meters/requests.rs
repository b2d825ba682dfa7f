//! Counts and times of requests, by API.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use ottla_env::{Distribution, MonoTime};
use ottla_protocol::{ApiKey, ErrorCode};

use super::{Counter, NodeMeters, micros};

/// Upper bounds for API keys and for error codes.
const KEYS: usize = 128;
const ERRORS: usize = 160;

/// An API, and for Fetch the kind of client.
#[derive(Debug, Clone, Copy)]
pub(crate) struct RequestKind {
    pub(crate) key: ApiKey,
    pub(crate) is_follower: bool,
}

/// The counters and timers of all APIs. Those of an API are allocated at its first request.
pub(crate) struct RequestMeters {
    by_key: [OnceLock<Box<ApiMeter>>; KEYS],
    /// The fetches of consumers, and those of followers.
    fetches: [OnceLock<Box<ApiMeter>>; 2],
}

#[derive(Default)]
pub(crate) struct ApiMeter {
    pub(crate) by_version: [Counter; 32],
    /// The times of a request: queue, local, remote, response queue, send and total, as in Kafka's request metrics.
    pub(crate) times: [Distribution; 6],
}

impl Default for RequestMeters {
    fn default() -> Self {
        Self { by_key: [const { OnceLock::new() }; KEYS], fetches: Default::default() }
    }
}

impl RequestMeters {
    #[inline]
    pub(crate) fn count(&self, kind: RequestKind, version: i16) {
        self.each_of(kind, |meter| {
            if let Some(counter) = meter.by_version.get(usize::from(version.cast_unsigned())) {
                counter.add(1);
            }
        });
    }

    /// The APIs that have had requests, by Kafka's names.
    pub(crate) fn used(&self) -> Vec<(&'static str, &ApiMeter)> {
        let apis =
            ApiKey::ALL.into_iter().map(|key| (key.name(), &self.by_key[key.code() as usize]));
        let all = apis.chain(["FetchConsumer", "FetchFollower"].into_iter().zip(&self.fetches));
        all.filter_map(|(name, meter)| Some((name, &**meter.get()?))).collect()
    }

    /// As in Kafka, a fetch counts as Fetch, and also as FetchConsumer or FetchFollower.
    #[inline]
    fn each_of(&self, kind: RequestKind, note: impl Fn(&ApiMeter)) {
        note(self.by_key[kind.key.code() as usize].get_or_init(Box::default));
        if kind.key == ApiKey::Fetch {
            note(self.fetches[usize::from(kind.is_follower)].get_or_init(Box::default));
        }
    }
}

/// The errors in the responses of one API.
pub(crate) struct ErrorCounts([Counter; ERRORS]);

impl Default for ErrorCounts {
    fn default() -> Self {
        Self(std::array::from_fn(|_| Counter::default()))
    }
}

impl ErrorCounts {
    #[inline]
    pub(crate) fn count(&self, code: i16) {
        if code != 0
            && let Some(counter) = self.of(code)
        {
            counter.add(1);
        }
    }

    /// The errors that have occurred. The usual ones are listed from the start with 0, because Prometheus' `rate` misses the first
    /// count of a new series.
    pub(crate) fn read(&self) -> impl Iterator<Item = (ErrorCode, u64)> {
        use ErrorCode::{KafkaStorageError, NotLeaderOrFollower};
        let all =
            ErrorCode::ALL.iter().filter_map(|error| Some((*error, self.of(error.code())?.get())));
        all.filter(|(error, count)| {
            *count > 0 || matches!(error, KafkaStorageError | NotLeaderOrFollower)
        })
    }

    /// The counter of an error code. The index is shifted by one, because the lowest code is -1.
    fn of(&self, code: i16) -> Option<&Counter> {
        self.0.get(usize::try_from(i32::from(code) + 1).ok()?)
    }
}

/// The times of one request on its way through a monitored node.
pub(crate) struct TimedRequest {
    meters: Arc<NodeMeters>,
    arrived: MonoTime,
    began: MonoTime,
    worked: Duration,
    pub(super) answered: Option<MonoTime>,
    pub(super) sending: Option<MonoTime>,
}

impl TimedRequest {
    pub(crate) fn begin(meters: Arc<NodeMeters>, arrived: MonoTime) -> Box<Self> {
        let began = meters.now().unwrap_or(arrived);
        Box::new(Self {
            meters,
            arrived,
            began,
            worked: Duration::ZERO,
            answered: None,
            sending: None,
        })
    }

    /// Times one step of the handler. The time between steps is spent waiting.
    pub(crate) fn work<T>(&mut self, step: impl FnOnce() -> T) -> T {
        let before = self.now();
        let output = step();
        self.worked += self.now() - before;
        output
    }

    pub(super) fn finish(&self, kind: RequestKind) {
        let now = self.now();
        let answered = self.answered.unwrap_or(now);
        let sending = self.sending.unwrap_or(now);
        let waited = (answered - self.began).saturating_sub(self.worked);
        let queued = self.began - self.arrived;
        let times =
            [queued, self.worked, waited, sending - answered, now - sending, now - self.arrived];
        self.meters.requests.each_of(kind, |meter| {
            meter.times.iter().zip(times).for_each(|(all, time)| all.add(micros(time)));
        });
    }

    fn now(&self) -> MonoTime {
        self.meters.now().unwrap_or(self.began)
    }
}
