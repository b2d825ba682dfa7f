//! Wakes those streams of a view that select a changed key. A view is the node's in-memory table of a compacted topic.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::SeqCst;

use ottla_view::{KeySelection, KeyView, SelectionIndex};
use parking_lot::Mutex;
use tokio::sync::Notify;

#[derive(Default, Clone)]
pub(super) struct ViewSubscribers(Arc<Mutex<SubscriberTable>>);

#[derive(Default)]
struct SubscriberTable {
    index: SelectionIndex,
    signals: BTreeMap<u64, Arc<ChangeSignal>>,
    last_number: u64,
}

struct ChangeSignal {
    /// The first selected change since the stream's last read, or `u64::MAX`.
    first_change: AtomicU64,
    wake: Notify,
}

/// The subscription ends when this is dropped.
pub struct KeySubscription {
    subscribers: ViewSubscribers,
    number: u64,
    selection: KeySelection,
    signal: Arc<ChangeSignal>,
}

impl ViewSubscribers {
    pub(super) fn add(&self, selection: &KeySelection) -> KeySubscription {
        let signal = Arc::new(ChangeSignal { first_change: u64::MAX.into(), wake: Notify::new() });
        let mut table = self.0.lock();
        table.last_number += 1;
        let number = table.last_number;
        table.index.insert(number, selection);
        table.signals.insert(number, Arc::clone(&signal));
        KeySubscription { subscribers: self.clone(), number, selection: selection.clone(), signal }
    }

    /// Announces the changes after the change `after`.
    ///
    /// A stream skips all changes that were not announced to it. So this call must follow each change of the view while the view
    /// is still locked, or a stream could read in between and lose the change.
    pub(super) fn announce(&self, keys: &KeyView, after: u64) {
        let table = self.0.lock();
        table.index.find_readers(keys, after, |number, change| {
            if let Some(signal) = table.signals.get(&number) {
                signal.first_change.fetch_min(change, SeqCst);
                signal.wake.notify_one();
            }
        });
    }
}

impl KeySubscription {
    /// Returns after a selected key has changed.
    pub async fn changed(&self) {
        self.signal.wake.notified().await;
    }

    /// No change from the previous call up to the returned one is selected. Call it in each read of the view.
    pub fn take_last_unselected(&self, keys: &KeyView) -> u64 {
        (self.signal.first_change.swap(u64::MAX, SeqCst) - 1).min(keys.last_change())
    }
}

impl Drop for KeySubscription {
    fn drop(&mut self) {
        let mut table = self.subscribers.0.lock();
        table.index.remove(self.number, &self.selection);
        table.signals.remove(&self.number);
    }
}
