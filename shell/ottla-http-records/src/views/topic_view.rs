//! The view of one topic: an in-memory table with the latest record of each key. A background task fills it, and requests and event
//! streams read it.
//!
//! A "load" reads the topic from its beginning. If the view may have become wrong, it is cleared and loaded again, and then gets a
//! new "generation".

use std::ops::Deref;
use std::sync::Arc;
use std::sync::atomic::Ordering::{Relaxed, SeqCst};
use std::sync::atomic::{AtomicU64, AtomicUsize};
use std::time::Duration;

use bytes::Bytes;
use ottla_client::ConsumedRecord;
use ottla_env::os::OsEnv;
use ottla_env::{Env, MonoTime};
use ottla_http::error::{HttpError, HttpResult};
use ottla_http::memory::HeldMemory;
use ottla_http::work;
use ottla_protocol::Str;
use ottla_protocol::records::TimestampType;
use ottla_view::{Entry, KeySelection, KeyView};
use parking_lot::{Mutex, RwLock};
use tokio::sync::{Notify, watch};

use super::key_kind::KeyKind;
use super::progress::ViewProgress;
use super::subscribers::{KeySubscription, ViewSubscribers};
use crate::key_text;
use crate::topics::FoundTopic;

pub struct TopicView {
    pub topic: FoundTopic,
    env: OsEnv,
    pub(super) state: RwLock<ViewState>,
    /// The number of the last round of ListOffsets that has begun.
    pub(super) last_round: AtomicU64,
    pub(super) round_wanted: Notify,
    /// Wakes the requests that wait for the view to catch up, and also the view's own task.
    pub(super) progressed: watch::Sender<()>,
    /// Wakes all streams when the view is cleared, and at least every few seconds.
    pub(super) changed: watch::Sender<()>,
    pub(super) subscribers: ViewSubscribers,
    /// The number of requests and streams that hold a [`ViewHandle`].
    users: AtomicUsize,
    used_at: Mutex<MonoTime>,
    pub(super) key_kind: Mutex<KeyKind>,
}

pub(super) struct ViewState {
    pub(super) keys: KeyView,
    /// Identifies the current load, and so changes whenever the view is rebuilt. No other load in this process has the same number.
    pub(super) generation: u64,
    pub(super) progress: ViewProgress,
    /// The reason why the leaders do not respond. The next field is the reason why the next records cannot be read.
    pub(super) leader_fault: Option<String>,
    pub(super) read_fault: Option<String>,
    pub(super) memory: Option<HeldMemory>,
    /// The error with which the view has ended. Once it is set, the view has no keys and never changes again.
    pub(super) end: Option<HttpError>,
}

/// The state that a reader asks for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Freshness {
    /// The view must have every write that was acknowledged before the request.
    Fresh,
    /// Like `Fresh`, but after a short wait the view may lack the records that an open transaction hides.
    Stable,
    /// The view must have read the topic once, but may lag behind the latest writes.
    Stale,
}

/// Keeps a view from being evicted.
pub struct ViewHandle {
    view: Arc<TopicView>,
    /// The round of ListOffsets that the holder has last waited for.
    needed_round: u64,
}

/// A copy of an entry. A deletion becomes a tombstone.
#[derive(Clone)]
pub struct ViewRecord {
    /// The view keeps neither the leader epoch nor the kind of the timestamp.
    pub record: ConsumedRecord,
    pub key_text: String,
}

impl TopicView {
    pub fn key_kind(&self) -> KeyKind {
        *self.key_kind.lock()
    }

    pub(super) fn new(env: &OsEnv, topic: FoundTopic, memory: HeldMemory) -> TopicView {
        let state = ViewState {
            keys: KeyView::default(),
            generation: next_generation(),
            progress: ViewProgress::default(),
            leader_fault: None,
            read_fault: None,
            memory: Some(memory),
            end: None,
        };
        TopicView {
            topic,
            env: env.clone(),
            state: RwLock::new(state),
            last_round: AtomicU64::new(0),
            round_wanted: Notify::new(),
            progressed: watch::Sender::new(()),
            changed: watch::Sender::new(()),
            subscribers: ViewSubscribers::default(),
            key_kind: Mutex::default(),
            users: AtomicUsize::new(0),
            used_at: Mutex::new(env.now()),
        }
    }

    /// Calls `read` with the keys and their generation. Change numbers and cursors hold only within one generation. The view cannot
    /// change meanwhile, so `read` must be short.
    ///
    /// # Errors
    /// If the view has ended, or is loading again. A view that is not whole must never say that a key is absent.
    pub fn read<T>(&self, read: impl FnOnce(&KeyView, u64) -> T) -> HttpResult<T> {
        let state = self.state.read();
        match &state.end {
            Some(error) => Err(error.clone()),
            None if state.progress.is_loaded() => Ok(read(&state.keys, state.generation)),
            None => Err(self.not_ready(&state)),
        }
    }

    /// Wakes when the view is cleared, and at least every few seconds.
    pub fn subscribe(&self) -> watch::Receiver<()> {
        self.changed.subscribe()
    }

    pub fn subscribe_to_keys(&self, selection: &KeySelection) -> KeySubscription {
        self.subscribers.add(selection)
    }

    /// The time since which nobody has used the view. `None` while a request or a stream does.
    pub(super) fn unused_since(&self) -> Option<MonoTime> {
        (self.users.load(SeqCst) == 0).then(|| *self.used_at.lock())
    }

    /// Drops all keys, so that the view can be loaded again.
    pub(super) fn clear(&self) {
        let keys = {
            let mut state = self.state.write();
            state.generation = next_generation();
            state.progress = ViewProgress::default();
            state.read_fault = None;
            std::mem::take(&mut state.keys)
        };
        self.changed.send_replace(());
        work::aside(keys.len() > QUICK_DROP_KEYS_MAX, || drop(keys));
    }

    /// Frees the view's memory. Its requests and streams get `error`.
    pub(super) fn end(&self, error: HttpError) {
        let memory = {
            let mut state = self.state.write();
            state.end.get_or_insert(error);
            state.memory.take()
        };
        self.clear();
        drop(memory);
        self.progressed.send_replace(());
    }

    fn not_ready(&self, state: &ViewState) -> HttpError {
        let fault = state.leader_fault.clone().or_else(|| state.read_fault.clone());
        let cause = fault.or_else(|| state.progress.describe_lag());
        let cause = cause.unwrap_or_else(|| "the leaders have not answered".to_owned());
        let topic = &self.topic.name;
        HttpError::new(503, format!("the view of topic \"{topic}\" is not current: {cause}"))
    }
}

impl ViewHandle {
    pub(super) fn new(view: &Arc<TopicView>) -> ViewHandle {
        view.users.fetch_add(1, SeqCst);
        ViewHandle { view: Arc::clone(view), needed_round: 0 }
    }

    pub(super) fn shared(&self) -> Arc<TopicView> {
        Arc::clone(&self.view)
    }

    /// # Errors
    /// If the view ends, or is not that fresh within five seconds.
    pub async fn wait_until(&mut self, freshness: Freshness) -> HttpResult<()> {
        let mut progressed = self.progressed.subscribe();
        if freshness != Freshness::Stale {
            self.needed_round = self.last_round.load(SeqCst) + 1;
            self.round_wanted.notify_one();
        }
        let began_at = self.env.now();
        loop {
            let waited = self.env.now().since(began_at);
            {
                let state = self.state.read();
                let progress = &state.progress;
                let is_enough = progress.completed_round >= self.needed_round
                    || freshness == Freshness::Stable
                        && waited >= TRANSACTION_WAIT
                        && progress.open_transaction(self.needed_round).is_some();
                match &state.end {
                    Some(error) => return Err(error.clone()),
                    None if is_enough && progress.is_loaded() => return Ok(()),
                    None if waited >= WAIT_MAX => return Err(self.not_ready(&state)),
                    None => {}
                }
            }
            let _is_due = self
                .env
                .timeout(TRANSACTION_WAIT.min(WAIT_MAX - waited), progressed.changed())
                .await;
        }
    }

    /// After [`Freshness::Stable`], says why the view still lacks records. `None` once it is fresh.
    pub fn missing_records(&self) -> Option<String> {
        let progress = &self.state.read().progress;
        (progress.completed_round < self.needed_round).then(|| {
            progress
                .open_transaction(self.needed_round)
                .unwrap_or_else(|| "the latest records have not arrived yet".to_owned())
        })
    }
}

impl Deref for ViewHandle {
    type Target = TopicView;

    fn deref(&self) -> &TopicView {
        &self.view
    }
}

impl Drop for ViewHandle {
    fn drop(&mut self) {
        *self.used_at.lock() = self.env.now();
        self.users.fetch_sub(1, SeqCst);
    }
}

impl ViewRecord {
    pub fn of(topic: &Str, entry: &Entry) -> ViewRecord {
        ViewRecord {
            record: record_of(topic, entry),
            key_text: key_text::shown(entry.key(), entry.key_text()),
        }
    }
}

fn record_of(topic: &Str, entry: &Entry) -> ConsumedRecord {
    let header = |(name, value): (&[u8], Option<&[u8]>)| {
        (Str::copy_from(&String::from_utf8_lossy(name)), value.map(Bytes::copy_from_slice))
    };
    ConsumedRecord {
        topic: topic.clone(),
        partition: entry.partition,
        offset: entry.offset,
        timestamp: entry.timestamp,
        timestamp_type: TimestampType::CreateTime,
        leader_epoch: -1,
        key: Some(Bytes::copy_from_slice(entry.key())),
        value: entry.value().map(Bytes::copy_from_slice),
        headers: entry.headers().map(header).collect(),
    }
}

fn next_generation() -> u64 {
    static GENERATIONS: AtomicU64 = AtomicU64::new(0);
    GENERATIONS.fetch_add(1, Relaxed)
}

const WAIT_MAX: Duration = Duration::from_secs(5);
/// Most transactions end within this time.
const TRANSACTION_WAIT: Duration = Duration::from_millis(500);
/// Freeing a view with more keys than this takes so long that another thread must take over the network tasks meanwhile.
const QUICK_DROP_KEYS_MAX: usize = 10_000;
