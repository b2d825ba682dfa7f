//! A member of the share group and its share session with one leader, written with raw requests.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use ottla_client::ShareAck;
use ottla_env::sim::Random;
use ottla_env::{Env, MonoTime};
use ottla_protocol::messages::share_fetch_response::PartitionData;
use ottla_protocol::messages::{
    ShareAcknowledgeRequest, ShareFetchRequest, ShareGroupHeartbeatRequest,
    share_acknowledge_request, share_fetch_request,
};
use ottla_protocol::records::{batches, records};
use ottla_protocol::{ErrorCode, Str, Uuid};

use super::super::recorder::name_of;
use super::super::work::SwarmSetup;
use super::super::work::caller::{CoordinatorType, RawClient};
use super::history::{AckOutcome, JobDelivery, JobPosition, SentAck};
use super::{JOBS, WORKERS};
use crate::wire::RawConnection;

const NEWEST: i16 = 2;
const BEAT_INTERVAL: Duration = Duration::from_secs(1);

/// The acknowledgements of one request.
pub(super) type JobAcks = BTreeMap<JobPosition, ShareAck>;

pub(super) struct QueueMember<E: Env> {
    pub(super) caller: RawClient<E>,
    setup: Arc<SwarmSetup>,
    id: Str,
    epoch: i32,
    beat_at: MonoTime,
    pub(super) assigned: Vec<i32>,
}

impl<E: Env> QueueMember<E> {
    pub(super) fn new(env: &E, setup: &Arc<SwarmSetup>, random: &mut Random) -> Self {
        let caller = RawClient::new(env, setup, random);
        let id = format!("w{:x}", random.next_u64()).into();
        QueueMember {
            caller,
            setup: setup.clone(),
            id,
            epoch: 0,
            beat_at: env.now(),
            assigned: Vec::new(),
        }
    }

    /// Sends a heartbeat if one is due.
    pub(super) async fn beat(&mut self) {
        let now = self.caller.env.now();
        if now >= self.beat_at || self.assigned.is_empty() {
            self.beat_at = now + BEAT_INTERVAL;
            self.heartbeat(self.epoch).await;
        }
    }

    pub(super) async fn leave(&mut self) {
        self.heartbeat(-1).await;
    }

    async fn heartbeat(&mut self, member_epoch: i32) -> Option<()> {
        let request = ShareGroupHeartbeatRequest {
            group_id: WORKERS.into(),
            member_id: self.id.clone(),
            member_epoch,
            subscribed_topic_names: Some(vec![JOBS.into()]),
            ..Default::default()
        };
        let coordinator =
            self.caller.coordinator(CoordinatorType::Group, &request.group_id).await?;
        let answer = self.caller.call(coordinator, &request, 1).await?;
        match ErrorCode::from_code_or_unknown(answer.error_code) {
            ErrorCode::None => self.epoch = answer.member_epoch,
            code if code.is_retriable() => {}
            _ => self.epoch = 0,
        }
        let topics = answer.assignment?.topic_partitions;
        self.assigned = topics.into_iter().flat_map(|topic| topic.partitions).collect();
        Some(())
    }

    /// Connects to the leader of an assigned partition. Each session has an id of its own, so no session inherits the locks of
    /// an earlier one.
    pub(super) async fn connect(&mut self, partition: i32) -> Option<WorkerSession<E>> {
        let (topic_id, leaders) = self.caller.topic(JOBS).await?;
        let leader_of = |partition: i32| leaders.get(usize::try_from(partition).ok()?).copied();
        let broker = leader_of(partition)?;
        let address = *self.setup.nodes.get(usize::try_from(broker - 1).ok()?)?;
        let connection = RawConnection::open(&self.caller.env, address).await.ok()?;
        let mut history = self.setup.queue.lock();
        let number = history.open_until.len();
        history.open_until.push(MonoTime::default());
        Some(WorkerSession {
            env: self.caller.env.clone(),
            setup: self.setup.clone(),
            connection,
            number,
            id: format!("{}-{number}", self.id).into(),
            broker,
            topic_id,
            partitions: self
                .assigned
                .iter()
                .copied()
                .filter(|one| leader_of(*one) == Some(broker))
                .collect(),
            epoch: 0,
            held: BTreeMap::new(),
        })
    }
}

/// A worker's share session with one leader. After one of its calls has returned `None`, the session is broken and must be dropped.
pub(super) struct WorkerSession<E: Env> {
    env: E,
    setup: Arc<SwarmSetup>,
    connection: RawConnection<E>,
    number: usize,
    id: Str,
    broker: i32,
    topic_id: Uuid,
    partitions: Vec<i32>,
    epoch: i32,
    /// Records that are not acknowledged, each with its index among the record's deliveries.
    pub(super) held: BTreeMap<JobPosition, usize>,
}

/// An acknowledgement under way: its record, and the index of its delivery.
type OpenAck = (JobPosition, usize);

impl<E: Env> WorkerSession<E> {
    /// Sends a ShareFetch that acknowledges records and asks for more. The size limits, the wait time and the acquire mode are
    /// taken from `shape`.
    pub(super) async fn fetch(&mut self, shape: ShareFetchRequest, acks: &JobAcks) -> Option<()> {
        use share_fetch_request::{AcknowledgementBatch, FetchPartition, FetchTopic};
        let partitions = self.partitions.iter().map(|index| {
            let batches = runs(acks, *index).into_iter().map(
                |(first_offset, last_offset, acknowledge_types)| AcknowledgementBatch {
                    first_offset,
                    last_offset,
                    acknowledge_types,
                    ..Default::default()
                },
            );
            FetchPartition {
                partition_index: *index,
                acknowledgement_batches: batches.collect(),
                ..Default::default()
            }
        });
        // Like real clients, name a partition again only if it has acknowledgements. Naming it causes a write of its state,
        // which could hide a bug that omits a write.
        let partitions =
            partitions.filter(|one| self.epoch == 0 || !one.acknowledgement_batches.is_empty());
        let request = ShareFetchRequest {
            group_id: Some(WORKERS.into()),
            member_id: Some(self.id.clone()),
            share_session_epoch: self.epoch,
            topics: vec![FetchTopic {
                topic_id: self.topic_id,
                partitions: partitions.collect(),
                ..Default::default()
            }],
            ..shape
        };
        let asked = self.env.now();
        let open = self.begin(acks);
        let answer = self
            .connection
            .call(&request, NEWEST)
            .await
            .ok()
            .filter(|answer| answer.error_code == 0);
        let partitions = Vec::from_iter(
            answer.iter().flat_map(|answer| &answer.responses).flat_map(|topic| &topic.partitions),
        );
        if answer.is_some() {
            self.end(
                asked,
                &open,
                &partitions
                    .iter()
                    .map(|one| (one.partition_index, one.acknowledge_error_code))
                    .collect(),
            );
            partitions.iter().for_each(|one| self.take(asked, one));
        }
        let has_failed = answer.is_none() || partitions.iter().any(|one| one.error_code != 0);
        if has_failed {
            self.setup.queue.lock().failed_fetches.push((asked, self.env.now()));
        }
        (!has_failed).then_some(())
    }

    /// Acknowledges records. With `closes`, the request also closes the session, so that the leader releases all other acquired
    /// records.
    pub(super) async fn acknowledge(&mut self, acks: &JobAcks, closes: bool) -> Option<()> {
        use share_acknowledge_request::{
            AcknowledgePartition, AcknowledgeTopic, AcknowledgementBatch,
        };
        let partitions = self.partitions.iter().map(|index| {
            let batches = runs(acks, *index).into_iter().map(
                |(first_offset, last_offset, acknowledge_types)| AcknowledgementBatch {
                    first_offset,
                    last_offset,
                    acknowledge_types,
                    ..Default::default()
                },
            );
            AcknowledgePartition {
                partition_index: *index,
                acknowledgement_batches: batches.collect(),
                ..Default::default()
            }
        });
        let partitions = partitions.filter(|one| !one.acknowledgement_batches.is_empty()).collect();
        let request = ShareAcknowledgeRequest {
            group_id: Some(WORKERS.into()),
            member_id: Some(self.id.clone()),
            share_session_epoch: if closes { -1 } else { self.epoch },
            is_renew_ack: acks.values().any(|ack| *ack == ShareAck::Renew),
            topics: vec![AcknowledgeTopic {
                topic_id: self.topic_id,
                partitions,
                ..Default::default()
            }],
            ..Default::default()
        };
        let asked = self.env.now();
        let open = self.begin(acks);
        let answer = self
            .connection
            .call(&request, NEWEST)
            .await
            .ok()
            .filter(|answer| answer.error_code == 0)?;
        let partitions = answer.responses.iter().flat_map(|topic| &topic.partitions);
        self.end(
            asked,
            &open,
            &partitions.map(|one| (one.partition_index, one.error_code)).collect(),
        );
        Some(())
    }

    fn begin(&mut self, acks: &JobAcks) -> Vec<OpenAck> {
        self.epoch += 1;
        let sent = self.env.now();
        let mut history = self.setup.queue.lock();
        let mut open = Vec::new();
        for (place, kind) in acks {
            let held = if *kind == ShareAck::Renew {
                self.held.get(place).copied()
            } else {
                self.held.remove(place)
            };
            if let (Some(index), Some(deliveries)) = (held, history.deliveries.get_mut(place)) {
                deliveries[index].acks.push(SentAck {
                    kind: *kind,
                    sent,
                    outcome: AckOutcome::Unknown,
                });
                open.push((*place, index));
            }
        }
        open
    }

    /// Records the results of acknowledgements. `codes` has the error code of each partition.
    fn end(&self, asked: MonoTime, open: &[OpenAck], codes: &BTreeMap<i32, i16>) {
        let now = self.env.now();
        let mut history = self.setup.queue.lock();
        history.open_until[self.number] = asked;
        for (place, index) in open {
            let outcome =
                match codes.get(&place.0).map(|code| ErrorCode::from_code_or_unknown(*code)) {
                    Some(ErrorCode::None) => AckOutcome::Confirmed(now),
                    Some(ErrorCode::InvalidRecordState | ErrorCode::InvalidRequest) => {
                        AckOutcome::Refused
                    }
                    _ => AckOutcome::Unknown,
                };
            if let Some(ack) =
                history.deliveries.get_mut(place).and_then(|all| all[*index].acks.last_mut())
            {
                ack.outcome = outcome;
            }
        }
    }

    fn take(&mut self, asked: MonoTime, answer: &PartitionData) {
        const UNPACKED_BYTES_MAX: usize = 1 << 24;
        let mut names = BTreeMap::new();
        for (header, bytes) in
            batches(&answer.records.clone().unwrap_or_default()).map_while(Result::ok)
        {
            for record in records(&header, &bytes, UNPACKED_BYTES_MAX)
                .into_iter()
                .flatten()
                .map_while(Result::ok)
            {
                names.insert(record.offset, name_of(&record.value.unwrap_or_default()).to_owned());
            }
        }
        let got = self.env.now();
        let mut history = self.setup.queue.lock();
        for range in &answer.acquired_records {
            for offset in range.first_offset..=range.last_offset {
                let place = (answer.partition_index, offset);
                let name = names.remove(&offset);
                let session = self.number;
                let broker = self.broker;
                let count = range.delivery_count;
                tracing::debug!(session, broker, ?place, count, "a worker gets a record");
                let deliveries = history.deliveries.entry(place).or_default();
                self.held.insert(place, deliveries.len());
                deliveries.push(JobDelivery {
                    session,
                    broker,
                    count,
                    asked,
                    got,
                    name,
                    acks: Vec::new(),
                });
            }
        }
    }
}

/// The acknowledgements of a partition as ranges of consecutive offsets. Each range has a single acknowledge type, or one type for
/// each offset.
fn runs(acks: &JobAcks, partition: i32) -> Vec<(i64, i64, Vec<i8>)> {
    let acks = acks.iter().filter(|(place, _)| place.0 == partition);
    let acks = Vec::from_iter(acks.map(|(place, kind)| (place.1, *kind as i8)));
    let runs = acks.chunk_by(|one, next| one.0 + 1 == next.0).map(|run| {
        let is_uniform = run.iter().all(|ack| ack.1 == run[0].1);
        let types = run.iter().map(|ack| ack.1).take(if is_uniform { 1 } else { run.len() });
        (run[0].0, run[run.len() - 1].0, types.collect())
    });
    runs.collect()
}
