//! The state of a compacted topic for one caller: the event `reset`, all current records, the event `ready`, and then each change.
//!
//! The stream keeps only a cursor in the topic's view. So it does not know which keys it has sent, and may send `gone` for a key
//! that the caller never had.
//!
//! The "view" is the node's in-memory table with the latest record of each key. Its "generation" changes whenever it is rebuilt
//! from the log, which invalidates all cursors.

use std::sync::Arc;

use ottla_client::ConsumedRecord;
use ottla_env::Env;
use ottla_http::call::HttpCall;
use ottla_http::error::HttpResult;
use ottla_http::started::StartedNode;
use ottla_http::work::HttpWork;
use ottla_http_records::payload;
use ottla_http_records::topics::FoundTopic;
use ottla_http_records::views::{self, Freshness, ViewHandle};
use ottla_protocol::acl::{AclOperation, AclResourceType};
use ottla_view::{ChangeCursor, CursorExpired};

use super::event::{EventBuilder, EventFormat, RecordEvent};
use super::filter::StreamFilter;
use super::key_query::KeyQuery;
use super::output::{PIECE_BYTES, StreamOutput};
use super::recent_changes::RecentChanges;

pub(super) struct StateStream<'a> {
    call: &'a HttpCall,
    node: &'a Arc<StartedNode>,
    recent: &'a RecentChanges,
    source: StateSource,
}

/// The view and the options of a state stream. They are prepared before the response begins, because that can fail.
pub(super) struct StateSource {
    view: ViewHandle,
    query: KeyQuery,
    format: EventFormat,
    filter: Option<StreamFilter>,
}

/// The changes of one read of the view, each with its number.
struct ChangeBatch {
    changes: Vec<(u64, ConsumedRecord)>,
    is_at_end: bool,
}

impl StateSource {
    pub(super) async fn open(
        call: &HttpCall,
        topic: &FoundTopic,
        format: EventFormat,
        filter: Option<StreamFilter>,
    ) -> HttpResult<StateSource> {
        let query = KeyQuery::of(call, topic)?;
        let view = views::open(call.node()?, topic, query.freshness).await?;
        Ok(StateSource { view, query, format, filter })
    }

    pub(super) async fn follow(
        self,
        call: &HttpCall,
        recent: &RecentChanges,
        output: &StreamOutput,
    ) -> HttpResult<()> {
        let mut stream = StateStream { call, node: call.node()?, recent, source: self };
        loop {
            stream.follow_from_start(output).await?;
            stream.source.view.wait_until(Freshness::Stale).await?;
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
        loop {
            self.call.check_login()?;
            self.call.require(AclOperation::Read, AclResourceType::Topic, &topic)?;
            changed.mark_unchanged();
            let Some(batch) = self.read(&mut cursor, generation) else { return Ok(()) };
            let events = self.encode(&batch, &cursor, generation).await?;
            let mut writer = output.lock().await;
            writer.push(&std::mem::take(&mut opening));
            for (name, event) in &events {
                writer.push(name);
                writer.push_event(event).await;
            }
            if let Some(changed_counts_event) =
                self.source.filter.as_mut().and_then(StreamFilter::changed_counts_event)
            {
                writer.push(&changed_counts_event);
            }
            if cursor.has_first_state() && !std::mem::replace(&mut is_ready, true) {
                writer.push(&format!("event: ready\ndata: {{\"topic\":\"{topic}\"}}\n\n"));
            }
            writer.flush().await;
            if writer.is_silent() {
                writer.push(":\n\n");
                writer.flush().await;
            }
            drop(writer);
            let bytes =
                batch.changes.iter().map(|(_, record)| payload::size_of_record(record)).sum();
            let is_at_end = batch.is_at_end;
            drop((batch, events));
            if bytes > 0 {
                self.node
                    .env
                    .sleep(self.node.gateway.count_fetched(&self.call.caller, bytes))
                    .await;
            }
            if is_at_end {
                let _sender_is_in_the_view = changed.changed().await;
            } else {
                tokio::task::yield_now().await;
            }
        }
    }

    /// `None` if the cursor is no longer valid.
    fn read(&self, cursor: &mut ChangeCursor, generation: u64) -> Option<ChangeBatch> {
        let StateSource { view, query, .. } = &self.source;
        let mut changes = Vec::new();
        let mut bytes = 0;
        let read = view.read(|keys, current| {
            if current != generation {
                return Err(CursorExpired);
            }
            cursor.read(keys, |entry| {
                if query.matches(entry) {
                    bytes += entry.size() + EVENT_OVERHEAD_BYTES;
                    changes.push((entry.change, views::record_of(&view.topic.name, entry)));
                }
                bytes < PIECE_BYTES
            })
        });
        let is_at_end = read.ok()?.ok()?;
        Some(ChangeBatch { changes, is_at_end })
    }

    /// Encodes a batch of changes as events for the caller. Each event comes with the `event:` line that precedes it.
    async fn encode(
        &mut self,
        batch: &ChangeBatch,
        cursor: &ChangeCursor,
        generation: u64,
    ) -> HttpResult<Vec<(&'static str, RecordEvent)>> {
        let format = self.source.format;
        let is_cached = |change: u64| self.recent.get(&(generation, change, format)).is_some();
        let uncached = batch.changes.iter().filter(|(change, _)| !is_cached(*change));
        let is_long = format.is_filtered && !batch.changes.is_empty()
            || payload::is_long_work(uncached.map(|(_, record)| record), format.uses_schemas());
        let work = self.call.work(is_long)?;
        work.run(self.encode_in_turn(&work, batch, cursor, generation)).await
    }

    async fn encode_in_turn(
        &mut self,
        work: &HttpWork,
        batch: &ChangeBatch,
        cursor: &ChangeCursor,
        generation: u64,
    ) -> HttpResult<Vec<(&'static str, RecordEvent)>> {
        let format = self.source.format;
        let maker = EventBuilder::new(self.node, format)?;
        let mut events = Vec::new();
        for (change, record) in &batch.changes {
            let id = (generation, *change, format);
            let is_news = cursor.may_know_key_of(*change);
            let shared = match self.recent.get(&id) {
                Some(event) => event,
                None => maker.make_counted(work, record).await?,
            };
            if is_news {
                self.recent.insert(id, &shared);
            }
            let event = shared.for_caller(self.node, &self.call.caller);
            if record.value.is_none() {
                events.push((GONE, event.clone()));
            } else if event.passes(self.source.filter.as_mut())? {
                events.push(("", event.clone()));
            } else if is_news {
                let tombstone = ConsumedRecord { value: None, ..record.clone() };
                let shared = maker.make_counted(work, &tombstone).await?;
                events.push((GONE, shared.for_caller(self.node, &self.call.caller).clone()));
            }
            work.yield_if_due().await;
        }
        Ok(events)
    }
}

const GONE: &str = "event: gone\n";
/// The text of an event beside key, value and headers, roughly.
const EVENT_OVERHEAD_BYTES: usize = 128;
