//! Remembers the retry delays of a queue's records while the queue is not loaded.
//!
//! A *queue* is what Kafka calls a share-partition: the delivery state of one partition for one share group.

use std::collections::BTreeMap;

use ottla_coordinator::ShareStateKey;
use ottla_queue::RetryPause;

/// Limit for the remembered delays. A delay that is dropped starts again from zero when its queue is loaded.
const PAUSES_MAX: usize = 200_000;

#[derive(Default)]
pub(super) struct KeptPauses {
    by_queue: BTreeMap<ShareStateKey, Vec<RetryPause>>,
    count: usize,
}

impl KeptPauses {
    pub(super) fn run_queue(&mut self, key: &ShareStateKey, pauses: Vec<RetryPause>) {
        self.take(key);
        while self.count + pauses.len() > PAUSES_MAX
            && let Some((_, dropped)) = self.by_queue.pop_first()
        {
            self.count -= dropped.len();
        }
        if !pauses.is_empty() {
            self.count += pauses.len();
            self.by_queue.insert(key.clone(), pauses);
        }
    }

    pub(super) fn take(&mut self, key: &ShareStateKey) -> Vec<RetryPause> {
        let pauses = self.by_queue.remove(key).unwrap_or_default();
        self.count -= pauses.len();
        pauses
    }
}
