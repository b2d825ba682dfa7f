//! The records of one topic for one caller. A stream keeps only its position: a slow reader falls behind, and gets the same records
//! later from the log.
//!
//! The "tail" is the reader of a topic's newest records that all streams share. A stream that is behind the tail reads its
//! "backlog" with a consumer of its own.

use std::collections::BTreeSet;
use std::sync::Arc;

use ottla_client::TopicPartition;
use ottla_env::Env;
use ottla_http::call::HttpCall;
use ottla_http::error::{HttpError, HttpResult};
use ottla_http::started::StartedNode;
use ottla_http::work::{HttpWork, WorkOwner};
use ottla_http_records::topics::{self, FoundTopic};
use ottla_http_records::{leadership, views};
use ottla_protocol::acl::{AclOperation, AclResourceType};
use serde_json::json;
use tokio::sync::watch;

use super::backlog::{BacklogPart, BacklogReader};
use super::event::{EventFormat, RecordEvent};
use super::filter::StreamFilter;
use super::output::{EventWriter, PIECE_BYTES, StreamOutput};
use super::position::{LastRecord, StreamOffsets, StreamPosition};
use super::start::{self, StreamStart};
use super::tail::{TailRead, TopicTail, TopicTails};

pub(super) struct EventStream {
    call: Arc<HttpCall>,
    node: Arc<StartedNode>,
    tails: Arc<TopicTails>,
    changes: watch::Receiver<Arc<TopicTail>>,
    /// The index of the topic among those of the request.
    index: usize,
    topic: FoundTopic,
    /// The topic's id as text.
    topic_id: String,
    chosen: Option<BTreeSet<i32>>,
    format: EventFormat,
    filter: Option<StreamFilter>,
    position: StreamPosition,
    /// The truncated partitions that the caller has not been told of yet.
    truncated: StreamOffsets,
}

impl EventStream {
    /// Finds the offsets at which the stream begins.
    pub(super) async fn open(
        call: &Arc<HttpCall>,
        tails: &Arc<TopicTails>,
        index: usize,
        topic: FoundTopic,
        format: EventFormat,
        filter: Option<StreamFilter>,
    ) -> HttpResult<EventStream> {
        let node = Arc::clone(call.node()?);
        let chosen = start::chosen(call, &topic)?;
        let StreamStart { position, truncated } =
            start::find(call, &partitions(&topic, chosen.as_ref()), &topic).await?;
        Ok(EventStream {
            call: Arc::clone(call),
            tails: Arc::clone(tails),
            changes: tails.join(&node, &topic, format)?,
            topic_id: topic.id.to_string(),
            node,
            index,
            topic,
            chosen,
            format,
            filter,
            position,
            truncated,
        })
    }

    pub(super) fn note_position(&self, writer: &mut EventWriter) {
        writer.set_position(self.index, &self.topic_id, &self.position);
    }

    fn push_id(&self, writer: &mut EventWriter) {
        self.note_position(writer);
        writer.push_id();
    }

    pub(super) async fn follow(&mut self, output: &StreamOutput) -> HttpResult<()> {
        let tail = Arc::clone(&self.changes.borrow());
        for (partition, to) in std::mem::take(&mut self.truncated) {
            self.send_gap(partition, to, output).await;
        }
        let wants_state = start::wants_state(&self.call);
        if wants_state {
            let mut writer = output.lock().await;
            writer.push(&format!(
                "event: uncompacted\ndata: {}\n\n",
                json!({"topic": self.topic.name.as_str()})
            ));
            writer.flush().await;
        }
        let mut next = None;
        loop {
            self.call.check_login()?;
            self.call.require(AclOperation::Read, AclResourceType::Topic, &self.topic.name)?;
            leadership::require_current_metadata(&self.node)?;
            // A restore turns compaction on only at its end. A caller that has connected before must still get the state.
            if wants_state && views::is_compacted(&self.node, &self.topic) {
                return Err(HttpError::new(
                    503,
                    format!(
                        "topic \"{}\" is compacted now; connect again for its state",
                        self.topic.name
                    ),
                ));
            }
            self.changes.mark_unchanged();
            match tail.read(&mut next, PIECE_BYTES, |floors| self.covers(floors))? {
                TailRead::Events(events) => {
                    // Wait for the quota before reading, because catching up or another stream may have used up the caller's quota.
                    let wait = self.node.gateway.count_fetched(&self.call.caller, 0);
                    if !wait.is_zero() {
                        self.node.env.sleep(wait).await;
                    }
                    let bytes = self.send(&events, output).await?;
                    self.node.gateway.count_fetched(&self.call.caller, bytes);
                }
                TailRead::Behind => Box::pin(self.catch_up(&tail, output)).await?,
                TailRead::Nothing if self.changes.changed().await.is_ok() => {}
                // The shared reader has ended. Reading from the tail returns its error.
                TailRead::Nothing => return tail.read(&mut next, 0, |_| true).map(drop),
            }
            let mut writer = output.lock().await;
            if writer.is_silent() {
                writer.push(":\n");
                // The filter may have skipped many records since the last event. Send the position, so that a client that
                // reconnects does not scan them again.
                if self.filter.is_some() {
                    self.push_id(&mut writer);
                }
                writer.push("\n");
                writer.flush().await;
            }
        }
    }

    fn has(&self, partition: i32) -> bool {
        self.chosen.as_ref().is_none_or(|chosen| chosen.contains(&partition))
    }

    fn offset(&self, partition: i32) -> i64 {
        self.position.offsets.get(&partition).copied().unwrap_or(0)
    }

    fn covers(&self, floors: &StreamOffsets) -> bool {
        floors
            .iter()
            .all(|(partition, floor)| !self.has(*partition) || self.offset(*partition) >= *floor)
    }

    fn is_new(&self, event: &RecordEvent) -> bool {
        self.has(event.partition) && event.offset >= self.offset(event.partition)
    }

    /// Whether each event passes the filter. It stops at an event on which the filter exceeds its cost limit. Call it inside
    /// `HttpWork::run`.
    async fn judge(
        &mut self,
        work: &HttpWork,
        events: &[RecordEvent],
    ) -> (Vec<bool>, HttpResult<()>) {
        let mut verdicts = Vec::new();
        for event in events {
            let record = event
                .for_caller(&self.node, &self.call.caller)
                .record
                .as_ref()
                .filter(|_| self.is_new(event));
            match self.filter.as_mut().zip(record).map(|(filter, record)| filter.passes(record)) {
                Some(Err(error)) => return (verdicts, Err(error)),
                verdict => verdicts.push(!matches!(verdict, Some(Ok(false)))),
            }
            work.yield_if_due().await;
        }
        (verdicts, Ok(()))
    }

    /// Sends the events that are new to the caller and pass its filter. Returns the bytes of all new records.
    async fn send(&mut self, events: &[RecordEvent], output: &StreamOutput) -> HttpResult<usize> {
        let mut bytes = 0;
        let (verdicts, outcome) = match self.filter.is_some() {
            true => {
                let work = self.call.work(true)?;
                Box::pin(work.run(self.judge(&work, events))).await
            }
            false => (vec![true; events.len()], Ok(())),
        };
        let mut writer = output.lock().await;
        for (event, passes) in events.iter().zip(verdicts) {
            if !self.is_new(event) {
                continue;
            }
            let &RecordEvent { partition, offset, fingerprint, timestamp, .. } = event;
            self.position.advance(LastRecord { partition, offset, fingerprint }, timestamp);
            bytes += event.size;
            if passes {
                self.push_id(&mut writer);
                writer.push_event(event.for_caller(&self.node, &self.call.caller)).await;
            }
        }
        self.note_position(&mut writer);
        if let Some(changed_counts_event) =
            self.filter.as_mut().and_then(StreamFilter::changed_counts_event)
        {
            writer.push_id();
            writer.push(&changed_counts_event);
        }
        writer.flush().await;
        outcome.map(|()| bytes)
    }

    /// Sends older records with a consumer of its own, for one time slice or until the shared reader has the remaining ones.
    async fn catch_up(&mut self, tail: &Arc<TopicTail>, output: &StreamOutput) -> HttpResult<()> {
        let partitions =
            partitions(&topics::current(&self.node, &self.topic)?, self.chosen.as_ref());
        let reader = BacklogReader {
            node: Arc::clone(&self.node),
            client: self.call.client()?,
            owner: WorkOwner::Caller(self.call.caller.clone()),
            tail: Arc::clone(tail),
            format: self.format,
            offsets: partitions
                .iter()
                .map(|one| (one.partition, self.offset(one.partition)))
                .collect(),
            partitions,
        };
        let mut parts = reader.start(Arc::clone(&self.tails));
        while let Some(part) = parts.recv().await {
            match part? {
                BacklogPart::Events { events, reached, _memory } => {
                    self.send(&events, output).await?;
                    self.position.offsets.extend(reached);
                }
                BacklogPart::Gap { partition, to } => self.send_gap(partition, to, output).await,
            }
        }
        Ok(())
    }

    /// Tells the caller that a partition goes on at another offset: a higher one after a deletion, or a lower one after a truncation.
    async fn send_gap(&mut self, partition: i32, to: i64, output: &StreamOutput) {
        let mut gap = json!({"partition": partition, "from": self.offset(partition), "to": to});
        if to < self.offset(partition) {
            gap["truncated"] = true.into();
        }
        if self.call.parameter("topic").is_empty() {
            gap["topic"] = self.topic.name.as_str().into();
        }
        let mut writer = output.lock().await;
        self.position.offsets.insert(partition, to);
        self.position.last.take_if(|last| last.partition == partition);
        self.push_id(&mut writer);
        writer.push(&format!("event: gap\ndata: {gap}\n\n"));
        writer.flush().await;
    }
}

fn partitions(topic: &FoundTopic, chosen: Option<&BTreeSet<i32>>) -> Vec<TopicPartition> {
    let indexes =
        (0..topic.partitions).filter(|index| chosen.is_none_or(|all| all.contains(index)));
    indexes.map(|index| TopicPartition::new(&topic.name, index)).collect()
}
