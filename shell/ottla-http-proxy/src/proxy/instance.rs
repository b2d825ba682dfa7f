//! A consumer instance of the REST proxy's API v2. It takes part in rebalances between its caller's requests too, because otherwise
//! an idle instance would delay the other members of its group.

use std::collections::BTreeSet;
use std::time::Duration;

use ottla_client::{
    Client, ConsumedRecord, Consumer, ConsumerOptions, GroupProtocol, TopicPartition,
};
use ottla_env::os::OsEnv;
use ottla_env::{Env, MonoTime};
use ottla_http::error::{HttpError, HttpResult};
use ottla_http::memory::HeldMemory;
use ottla_http::started::StartedNode;
use ottla_http::work::WorkOwner;
use ottla_http_records::payload::PayloadFormat;
use ottla_http_records::reading;
use ottla_protocol::Str;
use parking_lot::Mutex;
use tokio::sync::MutexGuard;

/// The maximum number of bytes that an instance fetches from a broker at a time. A larger batch is fetched on its own.
pub(super) const FETCH_BYTES: i32 = 512 << 10;

pub(super) struct ConsumerInstance {
    pub(super) format: PayloadFormat,
    /// Default for the time that a request for records waits.
    pub(super) wait: Duration,
    pub(super) used_at: Mutex<MonoTime>,
    pub(super) state: tokio::sync::Mutex<InstanceState>,
    pub(super) _memory: HeldMemory,
}

pub(super) struct InstanceState {
    client: Client<OsEnv>,
    options: ConsumerOptions,
    pub(super) consumer: Consumer<OsEnv>,
    pub(super) source: RecordSource,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum RecordSource {
    Nothing,
    Topics(BTreeSet<Str>),
    Pattern(Str),
    Partitions,
    /// The instance is deleted.
    Closed,
}

impl ConsumerInstance {
    /// Locks the instance, so that its requests run one at a time.
    pub(super) async fn turn(&self) -> HttpResult<MutexGuard<'_, InstanceState>> {
        let state = self.state.lock().await;
        if state.source == RecordSource::Closed { Err(not_found()) } else { Ok(state) }
    }
}

pub(super) fn not_found() -> HttpError {
    HttpError::new(
        40403,
        "this node has no such consumer instance of yours; if it has expired, create it again; \
         behind a balancer, set ottla.http.advertised.url on each node and follow base_uri",
    )
}

impl InstanceState {
    pub(super) fn new(client: Client<OsEnv>, options: ConsumerOptions) -> InstanceState {
        let consumer = Consumer::new(client.clone(), options.clone());
        InstanceState { client, options, consumer, source: RecordSource::Nothing }
    }

    /// Leaves the group, with a last commit if commits are automatic. `next` is the subscription or assignment that the instance
    /// has afterwards.
    pub(super) async fn leave(&mut self, next: RecordSource) -> HttpResult<()> {
        let fresh = Consumer::new(self.client.clone(), self.options.clone());
        // A pattern subscription needs the KIP-848 group protocol, in which the coordinator matches the pattern.
        let fresh = match next {
            RecordSource::Pattern(_) => {
                fresh.with_protocol(GroupProtocol::Consumer { assignor: None })
            }
            _ => fresh,
        };
        self.source = next;
        Ok(std::mem::replace(&mut self.consumer, fresh).close().await?)
    }

    pub(super) async fn subscribe(&mut self, wanted: RecordSource) -> HttpResult<()> {
        if self.source == RecordSource::Partitions {
            return Err(conflict());
        }
        if std::mem::discriminant(&self.source) != std::mem::discriminant(&wanted) {
            let _read_again = self.leave(wanted.clone()).await;
        }
        match &wanted {
            RecordSource::Topics(topics) => self.consumer.subscribe(topics.iter().cloned())?,
            RecordSource::Pattern(pattern) => self.consumer.subscribe_pattern(pattern)?,
            _ => {}
        }
        self.source = wanted;
        Ok(())
    }

    pub(super) fn assign(&mut self, partitions: Vec<TopicPartition>) -> HttpResult<()> {
        if !matches!(self.source, RecordSource::Nothing | RecordSource::Partitions) {
            return Err(conflict());
        }
        self.source =
            if partitions.is_empty() { RecordSource::Nothing } else { RecordSource::Partitions };
        self.consumer.assign(partitions);
        Ok(())
    }

    /// Joins the group, finds positions and commits if that is due. It takes no records.
    pub(super) async fn keep_alive(&mut self) -> HttpResult<()> {
        let assigned: Vec<TopicPartition> = self.consumer.assignment().cloned().collect();
        assigned.iter().try_for_each(|partition| self.consumer.pause(partition))?;
        let attended = self.consumer.wait_for_batches(self.client.env().now()).await;
        for partition in &assigned {
            let _taken_away = self.consumer.resume(partition);
        }
        Ok(attended.map(drop)?)
    }

    /// Frees the batches that are fetched and not yet returned. The next poll fetches them again.
    pub(super) fn drop_fetched(&mut self) {
        let assigned: Vec<TopicPartition> = self.consumer.assignment().cloned().collect();
        for partition in &assigned {
            if let Some(position) = self.consumer.position(partition) {
                let _is_assigned = self.consumer.seek(partition, position);
            }
        }
    }

    /// Polls for records. A first poll without waiting joins the group, so that `wait` is not used up by the join and the first
    /// request finds records.
    pub(super) async fn poll(
        &mut self,
        reader: (&StartedNode, &WorkOwner),
        wait: Duration,
    ) -> HttpResult<Vec<ConsumedRecord>> {
        for wait in [Duration::ZERO, wait] {
            let records = reading::poll(&mut self.consumer, reader, wait).await?;
            if !records.is_empty() {
                return Ok(records);
            }
        }
        reading::check_readable(&self.consumer).map(|()| Vec::new())
    }

    /// Seeks back, so that the next poll returns these records again.
    pub(super) fn put_back(&mut self, records: &[ConsumedRecord]) {
        let mut seen = BTreeSet::new();
        for record in records.iter().filter(|record| seen.insert((&record.topic, record.partition)))
        {
            let partition = TopicPartition::new(&record.topic, record.partition);
            let _is_assigned = self.consumer.seek(&partition, record.offset);
        }
    }
}

fn conflict() -> HttpError {
    HttpError::new(
        40903,
        "an instance has either a subscription or assigned partitions; end the other first",
    )
}
