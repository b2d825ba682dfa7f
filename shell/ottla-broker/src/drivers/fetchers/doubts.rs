//! Leaders whose connection has just broken. Their process may be gone, and then they have successors within milliseconds.

use std::collections::BTreeMap;
use std::time::Duration;

use ottla_env::MonoTime;
use ottla_metadata::image::MetadataImage;
use parking_lot::Mutex;

/// The controller needs less than this to fence a broker whose process is gone, also if it must be elected first.
const DOUBT_MAX: Duration = Duration::from_millis(300);

/// For each such leader, the end of the doubt.
#[derive(Debug, Default)]
pub(crate) struct LeaderDoubts(Mutex<BTreeMap<i32, MonoTime>>);

impl LeaderDoubts {
    pub(super) fn begin(&self, leader: i32, now: MonoTime) {
        self.0.lock().insert(leader, now + DOUBT_MAX);
    }

    /// The leader has answered.
    pub(super) fn end(&self, leader: i32) {
        self.0.lock().remove(&leader);
    }

    /// Whether `image` may name a leader that is gone.
    pub(crate) fn concern(&self, image: &MetadataImage, now: impl Fn() -> MonoTime) -> bool {
        let mut doubts = self.0.lock();
        doubts.retain(|leader, until| {
            now() < *until && image.brokers.get(*leader).is_some_and(|broker| !broker.fenced)
        });
        !doubts.is_empty()
    }
}
