//! Reads older records for one event stream, with the caller's permissions. It runs in its own task and holds one of the limited
//! reader slots for a bounded time (a "turn"), so that a client that reads nothing cannot block the others.

use std::sync::Arc;
use std::time::Duration;

use ottla_client::{Admin, Client, Consumer, Isolation, OffsetSpec, TopicPartition};
use ottla_env::Env;
use ottla_env::os::OsEnv;
use ottla_http::error::HttpResult;
use ottla_http::memory::HeldMemory;
use ottla_http::started::StartedNode;
use ottla_http::work::WorkOwner;
use ottla_http_records::reading::{self, PollFault};
use ottla_protocol::ErrorCode;
use tokio::sync::mpsc;

use super::event::{EventFormat, RecordEvent};
use super::position::StreamOffsets;
use super::reader::{EventSource, MEMORY_PAUSE};
use super::tail::{self, TailRead, TopicTail, TopicTails};

const TURN_MAX: Duration = Duration::from_secs(5);
/// The time limit for one poll. It is short, because a stream that has reached the end should switch to the topic's shared reader
/// (the tail).
const POLL_MAX: Duration = Duration::from_millis(50);

pub(super) struct BacklogReader {
    pub(super) node: Arc<StartedNode>,
    pub(super) client: Client<OsEnv>,
    pub(super) owner: WorkOwner,
    pub(super) tail: Arc<TopicTail>,
    pub(super) format: EventFormat,
    pub(super) partitions: Vec<TopicPartition>,
    /// The next offset to read. It has an entry for each partition of the stream.
    pub(super) offsets: StreamOffsets,
}

pub(super) enum BacklogPart {
    /// The records of this partition below the offset `to` were deleted before the client read them.
    Gap { partition: i32, to: i64 },
    /// `reached` also advances over aborted records and transaction markers.
    Events { events: Vec<RecordEvent>, reached: StreamOffsets, _memory: HeldMemory },
}

type PartSender = mpsc::Sender<HttpResult<BacklogPart>>;

impl BacklogReader {
    /// Starts reading. The channel closes when the turn ends, or when the shared reader has the remaining records.
    pub(super) fn start(self, tails: Arc<TopicTails>) -> mpsc::Receiver<HttpResult<BacklogPart>> {
        let (sender, parts) = mpsc::channel(1);
        let env = self.node.env.clone();
        drop(env.spawn_for_client("http backlog", async move {
            let reading = async {
                let _turn = tails.own_readers.acquire().await;
                self.read(&sender).await
            };
            let outcome = tokio::select! {
                biased;
                () = sender.closed() => return,
                outcome = reading => outcome,
            };
            if let Err(error) = outcome {
                let _stream_is_gone = sender.send(Err(error)).await;
            }
        }));
        parts
    }

    async fn read(mut self, sender: &PartSender) -> HttpResult<()> {
        let node = Arc::clone(&self.node);
        let env = self.node.env.clone();
        let mut consumer = Consumer::new(self.client.clone(), tail::reader_options());
        consumer.assign(self.partitions.iter().cloned());
        self.partitions
            .iter()
            .try_for_each(|one| consumer.seek(one, self.offsets[&one.partition]))?;
        let ends_at = env.now() + TURN_MAX;
        let began_at = self.offsets.clone();
        let mut source = EventSource::new(&node, self.owner.clone(), self.format);
        while env.now() < ends_at && self.is_behind()? {
            // Half of the memory stays free for sending chunks to clients; without that, no reader could ever finish.
            let Some(mut memory) = node.memory.hold_spare(tail::FETCH_BYTES) else {
                env.sleep(MEMORY_PAUSE).await;
                continue;
            };
            let events = match source.next(&mut consumer, POLL_MAX).await {
                Err(PollFault::Client(error))
                    if error.code() == Some(ErrorCode::OffsetOutOfRange) =>
                {
                    return self.report_gaps(sender).await?.then_some(()).ok_or(error.into());
                }
                events => events?,
            };
            let _one_part_may_be_larger =
                memory.resize(events.iter().map(RecordEvent::uncounted_bytes).sum());
            self.offsets.extend(events.iter().map(|event| (event.partition, event.offset + 1)));
            // The consumer's position is ahead by the records that are not yet converted to events.
            if source.is_drained() {
                let position =
                    |one: &TopicPartition| Some((one.partition, consumer.position(one)?));
                self.offsets.extend(self.partitions.iter().filter_map(position));
            }
            let part =
                BacklogPart::Events { events, reached: self.offsets.clone(), _memory: memory };
            // At least the first part always fits, so every turn makes progress.
            if env.timeout(ends_at.since(env.now()), sender.send(Ok(part))).await.is_err() {
                break;
            }
        }
        // An unreadable partition ends the stream only if this turn has made no progress, so that the other partitions are sent
        // first.
        if self.offsets == began_at { reading::check_readable(&consumer) } else { Ok(()) }
    }

    fn is_behind(&self) -> HttpResult<bool> {
        let covers = |floors: &StreamOffsets| {
            self.offsets.iter().all(|(at, offset)| Some(offset) >= floors.get(at))
        };
        Ok(matches!(self.tail.read(&mut None, 0, covers)?, TailRead::Behind))
    }

    /// Tells the client about records that were deleted before it read them. Returns whether there are any.
    async fn report_gaps(&self, sender: &PartSender) -> HttpResult<bool> {
        let wanted: Vec<_> =
            self.partitions.iter().map(|one| (one.clone(), OffsetSpec::Earliest)).collect();
        let mut starts =
            Admin::new(self.client.clone()).list_offsets(&wanted, Isolation::ReadCommitted).await?;
        starts.retain(|one, start| start.offset > self.offsets[&one.partition]);
        for (one, start) in &starts {
            let gap = BacklogPart::Gap { partition: one.partition, to: start.offset };
            // Gaps that the client did not read in time are found again in the next turn.
            if self.node.env.timeout(TURN_MAX, sender.send(Ok(gap))).await.is_err() {
                break;
            }
        }
        Ok(!starts.is_empty())
    }
}
