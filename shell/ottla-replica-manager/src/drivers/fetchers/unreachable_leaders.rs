//! Remembers the leaders to which a fetcher has just lost its connection. Their process may have died, in which case the controller
//! elects new leaders within milliseconds. Metadata responses take that into account.

use std::collections::BTreeMap;
use std::time::Duration;

use ottla_env::MonoTime;
use ottla_metadata::image::{BrokerRegistration, MetadataImage};
use parking_lot::Mutex;

/// For this long after a connection broke, the metadata may still name a dead leader. The controller needs less time to fence a
/// broker whose process is gone, even if the controller must be elected first.
const DOUBT_MAX: Duration = Duration::from_millis(300);
/// How long a dead leader stays in the list of brokers. librdkafka asks for metadata within a second of the disconnect, and again
/// each second until there is a new leader.
const LISTED_MAX: Duration = Duration::from_secs(3);

/// The leaders to which a connection has broken, each with the time at which it broke.
#[derive(Debug, Default)]
pub struct UnreachableLeaders(Mutex<BTreeMap<i32, MonoTime>>);

impl UnreachableLeaders {
    /// Notes a broken connection, unless `image` already shows that the leader is fenced or shutting down.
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
    pub fn concern(&self, image: &MetadataImage, now: impl Fn() -> MonoTime) -> bool {
        self.0.lock().iter().any(|(leader, broken)| {
            now() < *broken + DOUBT_MAX
                && image.brokers.get(*leader).is_some_and(|broker| !broker.fenced)
        })
    }

    /// The leaders whose connection has just broken, and that are fenced in `image`.
    pub fn just_fenced<'a>(
        &self,
        image: &'a MetadataImage,
        now: impl Fn() -> MonoTime,
    ) -> Vec<&'a BrokerRegistration> {
        let mut unreachable_leaders = self.0.lock();
        unreachable_leaders.retain(|_, broken| now() < *broken + LISTED_MAX);
        let brokers = unreachable_leaders.keys().filter_map(|leader| image.brokers.get(*leader));
        brokers.filter(|broker| broker.fenced).collect()
    }
}
