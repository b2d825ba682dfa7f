//! The shared reader of a topic (its "tail"): it reads and encodes the newest records once for all event streams. It has the node's
//! own permissions, so each stream must check those of its caller.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use ottla_broker::callers::HttpCaller;
use ottla_client::{Admin, Consumer, ConsumerOptions, Isolation, OffsetSpec, TopicPartition};
use ottla_env::Env;
use ottla_http::error::{HttpError, HttpResult};
use ottla_http::memory::HeldMemory;
use ottla_http::started::StartedNode;
use ottla_http::work::WorkOwner;
use ottla_http_records::leadership::TopicLeaders;
use ottla_http_records::topics::{self, FoundTopic};
use ottla_protocol::Uuid;
use ottla_trees::CollectTree;
use parking_lot::{Mutex, RwLock};
use tokio::sync::{Semaphore, watch};

use super::event::{EventFormat, RecordEvent};
use super::position::StreamOffsets;
use super::reader::EventSource;

/// The maximum size of the events that a tail keeps, in addition to those of its last read.
const KEPT_BYTES_MAX: usize = 1 << 20;
/// The maximum number of bytes that a reader fetches from a broker at a time. A larger batch is fetched on its own.
pub(super) const FETCH_BYTES: usize = 256 << 10;
/// The maximum number of streams that read older records with their own consumer at the same time. The others wait.
const OWN_READERS_MAX: usize = 64;
/// A tail without streams ends after this time. Until then, a stream that reconnects finds its records.
const UNUSED_MAX: Duration = Duration::from_secs(10);
/// Streams wake at least this often, to check their rights.
const WAKE_EVERY: Duration = Duration::from_secs(2);
const POLL_MAX: Duration = Duration::from_millis(500);
/// Each read costs a write to every stream. So a tail with many streams pauses, and sends more records at a time.
const PAUSE_PER_STREAM: Duration = Duration::from_micros(10);
const PAUSE_MAX: Duration = Duration::from_millis(100);

type TailSender = watch::Sender<Arc<TopicTail>>;

pub(crate) struct TopicTails {
    tails: Mutex<BTreeMap<(Uuid, EventFormat), TailSender>>,
    pub(super) own_readers: Semaphore,
}

#[derive(Default)]
pub(super) struct TopicTail(RwLock<TailEvents>);

#[derive(Default)]
struct TailEvents {
    events: VecDeque<RecordEvent>,
    /// The number of the first event. Numbers count all events of this tail.
    first: u64,
    bytes: usize,
    /// The first offset in each partition that the tail covers: every later record is in `events`, or will be. `None` until the
    /// reader has found the end offsets.
    floors: Option<StreamOffsets>,
    end: Option<HttpError>,
}

/// The result of reading from a tail.
pub(super) enum TailRead {
    Events(Vec<RecordEvent>),
    /// The stream has all events.
    Nothing,
    /// The stream needs older records than the tail has.
    Behind,
}

impl TopicTails {
    pub(crate) fn new() -> Arc<TopicTails> {
        Arc::new(TopicTails {
            tails: Mutex::default(),
            own_readers: Semaphore::new(OWN_READERS_MAX),
        })
    }

    /// Subscribes to the tail of a topic, and starts it if necessary. The receiver is notified whenever the tail changes.
    pub(super) fn join(
        self: &Arc<Self>,
        node: &Arc<StartedNode>,
        topic: &FoundTopic,
        format: EventFormat,
    ) -> HttpResult<watch::Receiver<Arc<TopicTail>>> {
        let mut tails = self.tails.lock();
        if let Some(tail) = tails.get(&(topic.id, format)) {
            return Ok(tail.subscribe());
        }
        let memory = node.memory.hold(FETCH_BYTES)?;
        let (wake, joined) = watch::channel(Arc::default());
        tails.insert((topic.id, format), wake.clone());
        let reader = TailReader {
            tails: Arc::clone(self),
            node: Arc::clone(node),
            topic: topic.clone(),
            format,
            wake,
            memory,
        };
        drop(node.env.spawn("http events", reader.run()));
        Ok(joined)
    }
}

impl TopicTail {
    /// Returns the events from number `next` on, up to about `bytes_max`. If `next` is `None` or that event has been dropped,
    /// `covers` gets the tail's first offsets, and must say whether the stream already has all records before them.
    pub(super) fn read(
        &self,
        next: &mut Option<u64>,
        bytes_max: usize,
        covers: impl FnOnce(&StreamOffsets) -> bool,
    ) -> HttpResult<TailRead> {
        let tail = self.0.read();
        let floors = match (&tail.end, &tail.floors) {
            (Some(error), _) => return Err(error.clone()),
            (None, None) => return Ok(TailRead::Nothing),
            (None, Some(floors)) => floors,
        };
        *next = next
            .filter(|next| *next >= tail.first)
            .or_else(|| covers(floors).then_some(tail.first));
        let Some(next) = next else { return Ok(TailRead::Behind) };
        let skipped = usize::try_from(*next - tail.first).unwrap_or(usize::MAX);
        let mut bytes = 0;
        let mut events = Vec::new();
        for event in tail.events.range(skipped..) {
            if bytes >= bytes_max {
                break;
            }
            bytes += event.bytes();
            events.push(event.clone());
        }
        *next += events.len() as u64;
        Ok(if events.is_empty() { TailRead::Nothing } else { TailRead::Events(events) })
    }
}

impl TailEvents {
    fn add(&mut self, events: Vec<RecordEvent>, memory: &mut HeldMemory) {
        let added: usize = events.iter().map(RecordEvent::bytes).sum();
        let uncounted: usize = events.iter().map(RecordEvent::uncounted_bytes).sum();
        // If no memory is available, keep only the new events. They are already allocated, and streams that keep up need nothing
        // else.
        let has_memory =
            memory.resize(FETCH_BYTES + self.bytes.min(KEPT_BYTES_MAX) + uncounted).is_ok();
        while self.bytes > if has_memory { KEPT_BYTES_MAX } else { 0 }
            && let Some(oldest) = self.events.pop_front()
        {
            (self.first, self.bytes) = (self.first + 1, self.bytes - oldest.bytes());
            self.floors.get_or_insert_default().insert(oldest.partition, oldest.offset + 1);
        }
        self.bytes += added;
        self.events.extend(events);
    }
}

pub(super) fn reader_options() -> ConsumerOptions {
    ConsumerOptions {
        reset: None,
        isolation: Isolation::ReadCommitted,
        auto_commit: None,
        fetch_max_bytes: FETCH_BYTES as i32,
        partition_max_bytes: FETCH_BYTES as i32,
        ..ConsumerOptions::default()
    }
}

struct TailReader {
    tails: Arc<TopicTails>,
    node: Arc<StartedNode>,
    topic: FoundTopic,
    format: EventFormat,
    wake: watch::Sender<Arc<TopicTail>>,
    memory: HeldMemory,
}

impl TailReader {
    async fn run(mut self) {
        let node = Arc::clone(&self.node);
        let tail = Arc::clone(&self.wake.borrow());
        let outcome = tokio::select! {
            biased;
            () = node.gateway.draining() => Err(HttpError::new(503, "the node is stopping")),
            outcome = self.read(&tail) => outcome,
        };
        if let Err(error) = outcome {
            self.tails.tails.lock().remove(&(self.topic.id, self.format));
            tail.0.write().end = Some(error);
            self.wake.send_modify(|_| {});
        }
    }

    async fn read(&mut self, tail: &TopicTail) -> HttpResult<()> {
        let node = Arc::clone(&self.node);
        let name = self.topic.name.clone();
        let client = node.client(&HttpCaller::node());
        let all = |count: i32| (0..count).map(|index| TopicPartition::new(&name, index));
        let wanted: Vec<_> =
            all(self.topic.partitions).map(|one| (one, OffsetSpec::Latest)).collect();
        let mut leaders = TopicLeaders::new(&node, &name);
        client.forget(&name);
        let ends =
            Admin::new(client.clone()).list_offsets(&wanted, Isolation::ReadCommitted).await?;
        let mut consumer = Consumer::new(client.clone(), reader_options());
        consumer.assign(all(self.topic.partitions));
        ends.iter().try_for_each(|(partition, end)| consumer.seek(partition, end.offset))?;
        tail.0.write().floors =
            Some(ends.iter().map(|(one, end)| (one.partition, end.offset)).collect_map());
        self.wake.send_modify(|_| {});
        let mut used_at = node.env.now();
        let mut woken_at = node.env.now();
        let mut source = EventSource::new(&node, WorkOwner::Topic(self.topic.id), self.format);
        loop {
            let count = topics::current(&node, &self.topic)?.partitions;
            if count > self.topic.partitions {
                consumer.assign(all(count));
                let mut added = all(count).filter(|one| one.partition >= self.topic.partitions);
                added.try_for_each(|partition| consumer.seek(&partition, 0))?;
                self.topic.partitions = count;
            }
            leaders.redirect(&node, &client, &mut consumer);
            let events = source.next(&mut consumer, POLL_MAX).await?;
            let now = node.env.now();
            let streams = self.wake.receiver_count();
            let count = events.len();
            // Publish even without new events, because a reader that waits for memory may need the memory of the events that the
            // tail keeps.
            if count > 0 || now >= woken_at + WAKE_EVERY || !source.is_drained() {
                tail.0.write().add(events, &mut self.memory);
                self.wake.send_modify(|_| {});
                woken_at = now;
            }
            used_at = if streams > 0 { now } else { used_at };
            if now >= used_at + UNUSED_MAX && self.leave() {
                return Ok(());
            }
            let pause =
                PAUSE_MAX.min(PAUSE_PER_STREAM * u32::try_from(streams).unwrap_or(u32::MAX));
            if (1..reader_options().poll_records_max).contains(&count)
                && source.is_drained()
                && pause >= Duration::from_millis(1)
            {
                node.env.sleep(pause).await;
            }
        }
    }

    /// Ends the tail if it is unused. This happens under the lock, so that no stream joins a tail that is ending.
    fn leave(&self) -> bool {
        let mut tails = self.tails.tails.lock();
        self.wake.receiver_count() == 0 && tails.remove(&(self.topic.id, self.format)).is_some()
    }
}
