//! The events of one caller. A stream keeps only its position: a slow reader falls behind, and gets the same records
//! later from the log.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use hyper::header::HeaderValue;
use ottla_client::TopicPartition;
use ottla_env::{Env, MonoTime};
use ottla_http::answer::{self, HttpResponse, PieceSender};
use ottla_http::call::HttpCall;
use ottla_http::error::{HttpError, HttpResult};
use ottla_http::started::StartedNode;
use ottla_http::work::{HttpWork, WorkOwner};
use ottla_http_records::filtering;
use ottla_http_records::topics::{self, FoundTopic};
use ottla_protocol::acl::{AclOperation, AclResourceType};
use serde_json::json;
use tokio::sync::watch;

use super::backlog::{BacklogPart, BacklogReader};
use super::event::{EventFormat, RecordEvent};
use super::filter::StreamFilter;
use super::position::{self, StreamOffsets};
use super::reader::MEMORY_PAUSE;
use super::start;
use super::tail::{self, TailRead, TopicTail, TopicTails};

pub(super) const MEDIA_TYPE: &str = "text/event-stream";
/// A browser connects again after so many milliseconds.
pub(super) const RETRY: &str = "retry: 1000\n";
/// No further event joins a piece of this size.
const PIECE_BYTES: usize = 32 << 10;
/// A silent stream sends a comment after this time, so that proxies keep it and a lost client is noticed.
const SILENCE_MAX: Duration = Duration::from_secs(15);

struct EventStream {
    call: HttpCall,
    node: Arc<StartedNode>,
    tails: Arc<TopicTails>,
    topic: FoundTopic,
    /// The topic's id as text.
    topic_id: String,
    chosen: Option<BTreeSet<i32>>,
    format: EventFormat,
    filter: Option<StreamFilter>,
    offsets: StreamOffsets,
    sent_at: MonoTime,
}

pub(super) async fn serve(tails: Arc<TopicTails>, call: HttpCall) -> HttpResult<HttpResponse> {
    let node = Arc::clone(call.node()?);
    let topic = topics::of_path(&call)?;
    let filter = filtering::of_query(&call, 400)?.map(StreamFilter::new);
    let chosen = start::chosen(&call, &topic)?;
    let format = EventFormat { wanted: start::format(&call)?, is_filtered: filter.is_some() };
    let topic_id = topic.id.to_string();
    let sent_at = node.env.now();
    let offsets = StreamOffsets::new();
    let mut stream = EventStream {
        call,
        node,
        tails,
        topic,
        topic_id,
        chosen,
        format,
        filter,
        offsets,
        sent_at,
    };
    stream.offsets =
        Box::pin(start::offsets(&stream.call, &stream.partitions()?, &stream.topic)).await?;
    let tail = stream.tails.join(&stream.node, &stream.topic, format)?;
    let mut response = answer::stream(MEDIA_TYPE, async move |sender| {
        // An id without data: a browser that loses the stream before its first record still resumes here.
        let mut first = String::from(RETRY);
        position::write_id(&mut first, &stream.topic_id, &stream.offsets);
        sender.send(first + "\n").await;
        if let Err(error) = stream.follow(tail, &sender).await {
            sender.send(failure(&error)).await;
        }
        Ok(())
    });
    // nginx would collect the events.
    response.headers_mut().insert("x-accel-buffering", HeaderValue::from_static("no"));
    Ok(response)
}

/// The last event of a stream.
pub(super) fn failure(error: &HttpError) -> String {
    format!("event: failure\ndata: {}\n\n", error.to_json())
}

impl EventStream {
    async fn follow(
        &mut self,
        mut changes: watch::Receiver<Arc<TopicTail>>,
        sender: &PieceSender,
    ) -> HttpResult<()> {
        let tail = Arc::clone(&changes.borrow());
        let mut next = None;
        loop {
            self.call.check_login()?;
            self.call.require(AclOperation::Read, AclResourceType::Topic, &self.topic.name)?;
            changes.mark_unchanged();
            match tail.read(&mut next, PIECE_BYTES, |floors| self.covers(floors))? {
                TailRead::Events(events) => {
                    // The wait comes first: a backlog or another stream may have used up the caller's quota.
                    let wait = self.node.gateway.count_fetched(&self.call.caller, 0);
                    if !wait.is_zero() {
                        self.node.env.sleep(wait).await;
                    }
                    let bytes = self.send(&events, sender).await?;
                    self.node.gateway.count_fetched(&self.call.caller, bytes);
                }
                TailRead::Behind => Box::pin(self.catch_up(&tail, sender)).await?,
                TailRead::Nothing if changes.changed().await.is_ok() => {}
                // The reader is gone. The next look finds its reason.
                TailRead::Nothing => return tail.read(&mut next, 0, |_| true).map(drop),
            }
            if self.node.env.now() >= self.sent_at + SILENCE_MAX {
                // A filter may have passed many records since its last event. A caller that comes back need not.
                let mut text = String::from(":\n");
                if self.filter.is_some() {
                    position::write_id(&mut text, &self.topic_id, &self.offsets);
                }
                sender.send(text + "\n").await;
                self.sent_at = self.node.env.now();
            }
        }
    }

    fn has(&self, partition: i32) -> bool {
        self.chosen.as_ref().is_none_or(|chosen| chosen.contains(&partition))
    }

    fn offset(&self, partition: i32) -> i64 {
        self.offsets.get(&partition).copied().unwrap_or(0)
    }

    fn covers(&self, floors: &StreamOffsets) -> bool {
        floors
            .iter()
            .all(|(partition, floor)| !self.has(*partition) || self.offset(*partition) >= *floor)
    }

    fn partitions(&self) -> HttpResult<Vec<TopicPartition>> {
        let all = 0..tail::current(&self.node, &self.topic)?.partitions;
        Ok(all
            .filter(|index| self.has(*index))
            .map(|index| TopicPartition::new(&self.topic.name, index))
            .collect())
    }

    fn is_new(&self, event: &RecordEvent) -> bool {
        self.has(event.partition) && event.offset >= self.offset(event.partition)
    }

    /// Whether each event passes the filter, up to the one on which it costs too much. Call it inside a turn.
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
            work.give_way().await;
        }
        (verdicts, Ok(()))
    }

    /// Sends the events that are new to the caller and pass its filter. Returns the bytes of all new records.
    async fn send(&mut self, events: &[RecordEvent], sender: &PieceSender) -> HttpResult<usize> {
        let mut piece = String::new();
        let mut bytes = 0;
        let (verdicts, outcome) = match self.filter.is_some() {
            true => {
                let work = self.call.work(true)?;
                Box::pin(work.run(self.judge(&work, events))).await
            }
            false => (vec![true; events.len()], Ok(())),
        };
        for (event, passes) in events.iter().zip(verdicts) {
            if !self.is_new(event) {
                continue;
            }
            self.offsets.insert(event.partition, event.offset + 1);
            bytes += event.size;
            if passes {
                let event = event.for_caller(&self.node, &self.call.caller);
                position::write_id(&mut piece, &self.topic_id, &self.offsets);
                // A large event is not copied for each stream.
                match event.text.len() >= PIECE_BYTES {
                    true => {
                        self.send_piece(std::mem::take(&mut piece), sender).await;
                        self.send_piece(SharedText(event.clone()), sender).await;
                    }
                    false => piece.push_str(&event.text),
                }
            }
            if piece.len() >= PIECE_BYTES {
                self.send_piece(std::mem::take(&mut piece), sender).await;
            }
        }
        if let Some(news) = self.filter.as_mut().and_then(StreamFilter::news) {
            position::write_id(&mut piece, &self.topic_id, &self.offsets);
            piece += &news;
        }
        if !piece.is_empty() {
            self.send_piece(piece, sender).await;
        }
        outcome.map(|()| bytes)
    }

    /// The piece counts as memory until the socket has taken it.
    async fn send_piece(&mut self, piece: impl AsRef<[u8]> + Send + 'static, sender: &PieceSender) {
        let bytes = piece.as_ref().len().min(2 * PIECE_BYTES);
        loop {
            match self.node.memory.hold(bytes) {
                Ok(memory) => break sender.send(memory.with(piece)).await,
                Err(_) => self.node.env.sleep(MEMORY_PAUSE).await,
            }
        }
        self.sent_at = self.node.env.now();
    }

    /// Sends older records, for one turn or until the tail has the rest.
    async fn catch_up(&mut self, tail: &Arc<TopicTail>, sender: &PieceSender) -> HttpResult<()> {
        let partitions = self.partitions()?;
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
                    self.send(&events, sender).await?;
                    self.offsets.extend(reached);
                }
                BacklogPart::Gap { partition, to } => {
                    let gap =
                        json!({"partition": partition, "from": self.offset(partition), "to": to});
                    let mut text = String::new();
                    self.offsets.insert(partition, to);
                    position::write_id(&mut text, &self.topic_id, &self.offsets);
                    self.send_piece(format!("{text}event: gap\ndata: {gap}\n\n"), sender).await;
                }
            }
        }
        Ok(())
    }
}

struct SharedText(RecordEvent);

impl AsRef<[u8]> for SharedText {
    fn as_ref(&self) -> &[u8] {
        self.0.text.as_bytes()
    }
}
