//! Leaders whose connection has just broken. Their process may be gone, and then they have successors within milliseconds.

use std::collections::BTreeMap;
use std::time::Duration;

use ottla_env::MonoTime;
use ottla_metadata::image::{BrokerRegistration, MetadataImage};
use parking_lot::Mutex;

/// The controller needs less than this to fence a broker whose process is gone, also if it must be elected first.
const DOUBT_MAX: Duration = Duration::from_millis(300);
/// librdkafka asks for metadata within a second of the break, and again each second until there is a successor.
const LISTED_MAX: Duration = Duration::from_secs(3);

/// For each such leader, the time of the break.
#[derive(Debug, Default)]
pub(crate) struct LeaderDoubts(Mutex<BTreeMap<i32, MonoTime>>);

impl LeaderDoubts {
    /// The break is no news if `image` shows that the leader is fenced or about to stop.
    pub(super) fn begin(&self, leader: i32, image: &MetadataImage, now: MonoTime) {
        let is_serving =
            |broker: &BrokerRegistration| !broker.fenced && !broker.in_controlled_shutdown;
        if image.brokers.get(leader).is_some_and(is_serving) {
            self.0.lock().insert(leader, now);
        }
    }

    /// The leader has answered.
    pub(super) fn end(&self, leader: i32) {
        self.0.lock().remove(&leader);
    }

    /// Whether `image` may name a leader that is gone.
    pub(crate) fn concern(&self, image: &MetadataImage, now: impl Fn() -> MonoTime) -> bool {
        self.0.lock().iter().any(|(leader, broken)| {
            now() < *broken + DOUBT_MAX
                && image.brokers.get(*leader).is_some_and(|broker| !broker.fenced)
        })
    }

    /// The leaders that have just died, and that `image` has fenced for it.
    pub(crate) fn just_fenced<'a>(
        &self,
        image: &'a MetadataImage,
        now: impl Fn() -> MonoTime,
    ) -> Vec<&'a BrokerRegistration> {
        let mut doubts = self.0.lock();
        doubts.retain(|_, broken| now() < *broken + LISTED_MAX);
        let brokers = doubts.keys().filter_map(|leader| image.brokers.get(*leader));
        brokers.filter(|broker| broker.fenced).collect()
    }
}
