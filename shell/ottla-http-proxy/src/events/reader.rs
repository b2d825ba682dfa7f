//! Converts the records of a consumer to server-sent events, in parts of limited size. With a schema, a poll of a few bytes can
//! become gigabytes of text.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use hyper::StatusCode;
use ottla_client::{ConsumedRecord, Consumer};
use ottla_env::os::OsEnv;
use ottla_env::{Env, MonoTime};
use ottla_http::error::{HttpError, HttpResult};
use ottla_http::started::StartedNode;
use ottla_http::work::{HttpWork, WorkOwner};
use ottla_http_records::payload;
use ottla_http_records::reading::{self, PollFault};

use super::event::{EventBuilder, EventFormat, LARGE_EVENT_BYTES, RecordEvent};

/// A part is complete when it reaches this size, or after this much time of work.
const PART_BYTES: usize = 512 << 10;
const PART_TIME: Duration = Duration::from_millis(200);
pub(super) const MEMORY_PAUSE: Duration = Duration::from_millis(100);
/// A reader gives up after this time without memory. The memory that it holds may be what another one waits for.
const MEMORY_WAIT_MAX: Duration = Duration::from_secs(30);

pub(super) struct EventSource<'a> {
    node: &'a StartedNode,
    owner: WorkOwner,
    format: EventFormat,
    /// The records of the last poll that have no event yet.
    records: VecDeque<ConsumedRecord>,
    maker: Option<EventBuilder>,
    /// The size of the next event, if memory for it could not be reserved.
    lacking_bytes: usize,
    starved_since: Option<MonoTime>,
}

impl<'a> EventSource<'a> {
    pub(super) fn new(node: &'a StartedNode, owner: WorkOwner, format: EventFormat) -> Self {
        let records = VecDeque::new();
        let maker = None;
        let starved_since = None;
        EventSource { node, owner, format, records, maker, lacking_bytes: 0, starved_since }
    }

    /// Whether every record that the consumer has returned has its event.
    pub(super) fn is_drained(&self) -> bool {
        self.records.is_empty()
    }

    /// Returns the next events. The list is empty if no record arrives within `wait`, or if there was no memory for an event.
    pub(super) async fn next(
        &mut self,
        consumer: &mut Consumer<OsEnv>,
        wait: Duration,
    ) -> Result<Vec<RecordEvent>, PollFault> {
        let node = self.node;
        if self.records.is_empty() {
            self.maker = None;
            self.records = match reading::poll(consumer, (node, &self.owner), wait).await {
                Err(PollFault::Node(error)) if error.status == StatusCode::SERVICE_UNAVAILABLE => {
                    return self.pause().await;
                }
                polled => polled?.into(),
            };
        }
        if self.lacking_bytes > 0 && node.memory.hold_low_priority(self.lacking_bytes).is_none() {
            return self.pause().await;
        }
        let is_long = payload::is_long_work(self.records.iter(), self.format.uses_schemas());
        let work = node.workers.work(&self.owner, is_long);
        let events = work.run(self.convert(&work)).await.map_err(PollFault::Node)?;
        if events.is_empty() && !self.is_drained() {
            return self.pause().await;
        }
        self.starved_since = None;
        Ok(events)
    }

    async fn convert(&mut self, work: &HttpWork) -> HttpResult<Vec<RecordEvent>> {
        let maker = match &mut self.maker {
            Some(maker) => maker,
            none => none.insert(EventBuilder::new(self.node, self.format)?),
        };
        let memory = &self.node.memory;
        let mut events = Vec::new();
        let mut bytes = 0;
        self.lacking_bytes = 0;
        while let Some(record) = self.records.front()
            && bytes < PART_BYTES
            && work.spent() < PART_TIME
        {
            let mut event = match maker.make(work, record).await {
                // Return the earlier events first. The next call gets the same error again.
                Err(_) if !events.is_empty() => break,
                event => event?,
            };
            if event.bytes() >= LARGE_EVENT_BYTES {
                event.memory = memory.hold_low_priority(event.bytes()).map(Arc::new);
                if event.memory.is_none() {
                    self.lacking_bytes = event.bytes();
                    break;
                }
            }
            bytes += event.bytes();
            events.push(event);
            self.records.pop_front();
            work.yield_if_due().await;
        }
        Ok(events)
    }

    async fn pause(&mut self) -> Result<Vec<RecordEvent>, PollFault> {
        let now = self.node.env.now();
        if now.since(*self.starved_since.get_or_insert(now)) >= MEMORY_WAIT_MAX {
            let text =
                "the next records have got no memory; try again, or raise ottla.memory.budget";
            return Err(PollFault::Node(HttpError::new(503, text)));
        }
        self.node.env.sleep(MEMORY_PAUSE).await;
        Ok(Vec::new())
    }
}
