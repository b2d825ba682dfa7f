//! The state of a compacted topic for one caller: the event `reset`, all current records, the event `ready`, and then each change.
//!
//! The stream keeps a cursor in the topic's view. Only with a filter does it know which keys it has sent, so it may send `gone` for a
//! key that the caller never had.
//!
//! The "view" is the node's in-memory table with the latest record of each key. Its "generation" changes whenever it is rebuilt
//! from the log, which invalidates all cursors.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use ottla_env::{Env, MonoTime};
use ottla_http::call::HttpCall;
use ottla_http::error::HttpResult;
use ottla_http::started::StartedNode;
use ottla_http::work::HttpWork;
use ottla_http_records::topics::FoundTopic;
use ottla_http_records::views::{self, Freshness, KeySubscription, ViewHandle, ViewRecord};
use ottla_http_records::{leadership, payload};
use ottla_protocol::acl::{AclOperation, AclResourceType};
use ottla_view::{ChangeCursor, CursorExpired};
use serde_json::json;

use super::event::{EventBuilder, EventFormat, RecordEvent};
use super::filter::StreamFilter;
use super::key_query::KeyQuery;
use super::output::{PIECE_BYTES, StreamOutput};
use super::recent_changes::RecentChanges;
use super::sent_keys::SentKeys;

pub(super) struct StateStream<'a> {
    call: &'a HttpCall,
    node: &'a Arc<StartedNode>,
    recent: &'a RecentChanges,
    source: StateSource,
    subscription: KeySubscription,
    sent: SentKeys,
}

/// The view and the options of a state stream. They are prepared before the response begins, because that can fail.
pub(super) struct StateSource {
    view: ViewHandle,
    query: KeyQuery,
    format: EventFormat,
    filter: Option<StreamFilter>,
}

struct KeyChange {
    number: u64,
    /// The key has changed since the stream began, so the caller may have an earlier value.
    is_news: bool,
    is_identified_by_text: bool,
    copy: ViewRecord,
}

/// The changes of one read of the view.
struct ChangeBatch {
    changes: Vec<KeyChange>,
    /// The number of the view's last change.
    last_change: u64,
    is_at_end: bool,
}

impl StateSource {
    pub(super) async fn open(
        call: &HttpCall,
        topic: &FoundTopic,
        format: EventFormat,
        filter: Option<StreamFilter>,
    ) -> HttpResult<StateSource> {
        let mut query = KeyQuery::of(call, topic)?;
        if query.freshness == Freshness::Fresh {
            query.freshness = Freshness::Stable;
        }
        let view = views::open(call.node()?, topic, query.freshness).await?;
        call.peer.is_watched.store(true, Relaxed);
        call.peer.limit_unsent_bytes(UNSENT_BYTES_MAX);
        Ok(StateSource { view, query, format, filter })
    }

    pub(super) async fn follow(
        self,
        call: &HttpCall,
        recent: &RecentChanges,
        output: &StreamOutput,
    ) -> HttpResult<()> {
        let mut stream = StateStream {
            call,
            node: call.node()?,
            recent,
            subscription: self.view.subscribe_to_keys(&self.query.selection),
            source: self,
            sent: SentKeys::new(false),
        };
        loop {
            stream.follow_from_start(output).await?;
            stream.source.view.wait_until(stream.source.query.freshness).await?;
        }
    }
}

impl StateStream<'_> {
    /// Returns when the caller must drop its keys: the view was loaded again, or has forgotten a deletion that the stream needs.
    async fn follow_from_start(&mut self, output: &StreamOutput) -> HttpResult<()> {
        let topic = self.source.view.topic.name.clone();
        let mut changed = self.source.view.subscribe();
        let (mut cursor, generation) =
            self.source.view.read(|keys, generation| (ChangeCursor::new(keys), generation))?;
        let mut opening = format!("event: reset\ndata: {{\"topic\":\"{topic}\"}}\n\n");
        let mut is_ready = false;
        // The caller is ready once it has this change. The number is unknown while an open transaction hides records.
        let mut ready_change = None;
        let mut has_told_wait = false;
        let mut is_at_end = false;
        let mut lagging_since = None;
        let mut counts_due_at = self.node.env.now();
        self.sent = SentKeys::new(self.source.filter.is_some());
        loop {
            self.call.check_login()?;
            self.call.require(AclOperation::Read, AclResourceType::Topic, &topic)?;
            leadership::require_current_metadata(self.node)?;
            changed.mark_unchanged();
            let missing = if is_ready { None } else { self.source.view.missing_records() };
            let Some(batch) = self.read(&mut cursor, generation, is_at_end) else { return Ok(()) };
            // A reader that lags passes over the keys that change meanwhile, so only the end proves that it has recent values of all.
            lagging_since =
                if batch.is_at_end { None } else { lagging_since.or(Some(self.node.env.now())) };
            let events = self.encode(&batch, generation).await?;
            if missing.is_none() {
                ready_change.get_or_insert(batch.last_change);
            }
            let mut writer = output.lock().await;
            writer.set_lag(&topic, lagging_since);
            if !is_ready || !is_at_end || !events.is_empty() {
                writer.push_time_if_due();
            }
            writer.push(&std::mem::take(&mut opening));
            for (name, event) in &events {
                writer.push(name);
                writer.push_event(event).await;
            }
            if let Some(filter) = &mut self.source.filter
                && (!is_ready || self.node.env.now() >= counts_due_at)
                && let Some(changed_counts_event) = filter.changed_counts_event()
            {
                counts_due_at = self.node.env.now() + COUNTS_INTERVAL;
                writer.push_time_if_due();
                writer.push(&changed_counts_event);
            }
            if let Some(message) = missing
                && cursor.has_reached(0)
                && !std::mem::replace(&mut has_told_wait, true)
            {
                writer.push(&format!(
                    "event: waiting\ndata: {}\n\n",
                    json!({"topic": topic.as_str(), "message": message})
                ));
            }
            if ready_change.is_some_and(|change| cursor.has_reached(change))
                && !std::mem::replace(&mut is_ready, true)
            {
                writer.push(&format!("event: ready\ndata: {{\"topic\":\"{topic}\"}}\n\n"));
            }
            writer.flush().await;
            // Only a write shows whether a client that has closed its side still reads. Until then its view cannot give way.
            if writer.is_silent() || self.call.peer.has_left.load(Relaxed) {
                writer.push_time();
                writer.flush().await;
            }
            drop(writer);
            let bytes = batch
                .changes
                .iter()
                .map(|change| payload::size_of_record(&change.copy.record))
                .sum();
            is_at_end = batch.is_at_end;
            drop((batch, events));
            if bytes > 0 {
                let throttle = self.node.gateway.count_fetched(&self.call.caller, bytes);
                if throttle >= THROTTLE_NOTICE_INTERVAL {
                    // The client must learn that its values age meanwhile, and afterwards that they are recent again.
                    is_at_end = false;
                    let since = *lagging_since.get_or_insert(self.node.env.now());
                    self.wait_throttled(output, throttle, since).await;
                } else {
                    self.node.env.sleep(throttle).await;
                }
            }
            if is_at_end {
                tokio::select! {
                    biased;
                    () = self.subscription.changed() => {}
                    _sender_is_in_the_view = changed.changed() => {}
                }
            } else {
                tokio::task::yield_now().await;
            }
        }
    }

    /// Waits for the end of a quota's `throttle`, and keeps telling the client that its state is that of `current_at`.
    async fn wait_throttled(
        &self,
        output: &StreamOutput,
        throttle: Duration,
        current_at: MonoTime,
    ) {
        let env = &self.node.env;
        let end = env.now() + throttle;
        while env.now() < end {
            env.sleep_until(end.min(env.now() + THROTTLE_NOTICE_INTERVAL)).await;
            let mut writer = output.lock().await;
            writer.set_lag(&self.source.view.topic.name, Some(current_at));
            writer.push_time();
            writer.flush().await;
        }
    }

    /// `None` if the cursor is no longer valid.
    fn read(
        &self,
        cursor: &mut ChangeCursor,
        generation: u64,
        was_at_end: bool,
    ) -> Option<ChangeBatch> {
        let StateSource { view, query, .. } = &self.source;
        let mut changes = Vec::new();
        let mut bytes = 0;
        let read = view.read(|keys, current| {
            if current != generation {
                return Err(CursorExpired);
            }
            let last_unselected = self.subscription.take_last_unselected(keys);
            if was_at_end {
                cursor.skip_through(last_unselected);
            }
            let began_at = cursor.began_at();
            let is_at_end = cursor.read(keys, &query.selection, |state| {
                let is_news = state.last_change() > began_at;
                let repeated = keys.values_to_repeat(state, &query.selection);
                let updates = state.updates().map(|entry| (entry, is_news));
                for (entry, is_news) in
                    updates.chain(repeated.into_iter().map(|entry| (entry, false)))
                {
                    bytes += entry.size() + EVENT_OVERHEAD_BYTES;
                    let copy = ViewRecord::of(&view.topic.name, entry);
                    changes.push(KeyChange {
                        number: entry.change,
                        is_identified_by_text: entry.identifying_text().is_some(),
                        is_news,
                        copy,
                    });
                }
                bytes < PIECE_BYTES
            })?;
            Ok(ChangeBatch { changes, last_change: keys.last_change(), is_at_end })
        });
        read.ok()?.ok()
    }

    /// Encodes a batch of changes as events for the caller. Each event comes with the `event:` line that precedes it.
    async fn encode(
        &mut self,
        batch: &ChangeBatch,
        generation: u64,
    ) -> HttpResult<Vec<(&'static str, RecordEvent)>> {
        let format = self.source.format;
        let is_cached = |change: u64| self.recent.get(&(generation, change, format)).is_some();
        let uncached = batch.changes.iter().filter(|change| !is_cached(change.number));
        let is_long = format.is_filtered && !batch.changes.is_empty()
            || payload::is_long_work(
                uncached.map(|change| &change.copy.record),
                format.uses_schemas(),
            );
        let work = self.call.work(is_long)?;
        work.run(self.encode_in_turn(&work, batch, generation)).await
    }

    async fn encode_in_turn(
        &mut self,
        work: &HttpWork,
        batch: &ChangeBatch,
        generation: u64,
    ) -> HttpResult<Vec<(&'static str, RecordEvent)>> {
        let format = self.source.format;
        let maker = EventBuilder::new(self.node, format)?;
        let mut events = Vec::new();
        for &KeyChange { number, is_news, is_identified_by_text, ref copy } in &batch.changes {
            let id = (generation, number, format);
            let key = if is_identified_by_text {
                copy.key_text.as_bytes()
            } else {
                copy.record.key.as_deref().unwrap_or_default()
            };
            let shared = match self.recent.get(&id) {
                Some(event) => event,
                None => maker.make_counted(work, copy).await?,
            };
            if is_news {
                self.recent.insert(id, &shared);
            }
            let event = shared.for_caller(self.node, &self.call.caller);
            if copy.record.value.is_none() {
                if self.sent.remove(key) {
                    events.push((GONE, event.clone()));
                }
            } else if event.passes(self.source.filter.as_mut())? {
                self.sent.insert(key, &self.node.memory);
                events.push(("", event.clone()));
            } else if is_news && self.sent.remove(key) {
                let mut tombstone = copy.clone();
                tombstone.record.value = None;
                let shared = maker.make_counted(work, &tombstone).await?;
                events.push((GONE, shared.for_caller(self.node, &self.call.caller).clone()));
            }
            work.yield_if_due().await;
        }
        Ok(events)
    }
}

/// The event `unmatched` would otherwise follow each change that the filter cannot judge.
const COUNTS_INTERVAL: Duration = Duration::from_secs(1);
/// The kernel would queue megabytes for a slow client, which would then get old values in place of the newest ones.
const UNSENT_BYTES_MAX: u32 = 16 << 10;
const GONE: &str = "event: gone\n";
/// The text of an event beside key, value and headers, roughly.
const EVENT_OVERHEAD_BYTES: usize = 128;

const THROTTLE_NOTICE_INTERVAL: Duration = Duration::from_secs(2);
