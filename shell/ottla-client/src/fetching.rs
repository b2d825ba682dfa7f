//! Sends the requests that a [`PartitionCursor`] asks for. It is the only place above the brokers that builds a fetch request.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use ottla_cursor::{CursorEvent, CursorStep, FetchPoint, LeaderView, PartitionCursor};
use ottla_env::Env;
use ottla_env::compile_once;
use ottla_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use ottla_protocol::messages::fetch_response::PartitionData;
use ottla_protocol::messages::{FetchRequest, FetchResponse};
use ottla_protocol::{ErrorCode, Str, Uuid};

use crate::client::{Client, Lane, Target};
use crate::connection::Connection;
use crate::error::{Error, Result};
use crate::offsets::{self, Isolation, OffsetSpec};
use crate::topic_partition::TopicPartition;

mod epoch_check;

/// One fetch from one leader. It has no fetch session. It names no rack, because the leader would then answer with a follower to ask
/// (KIP-392) in place of the records.
#[derive(Debug, Clone)]
pub struct FetchPlan {
    /// The first ones may fill the response.
    pub partitions: Vec<PartitionFetch>,
    pub max_bytes: i32,
    pub min_bytes: i32,
    pub max_wait: Duration,
    pub isolation: Isolation,
}

/// One partition of a fetch.
#[derive(Debug, Clone)]
pub struct PartitionFetch {
    pub partition: TopicPartition,
    /// Zero if it is unknown. Then the request names its topics.
    pub topic_id: Uuid,
    /// The epoch of the leader that the fetch is meant for, or -1.
    pub leader_epoch: i32,
    pub point: FetchPoint,
    pub max_bytes: i32,
}

/// The answer for each partition of a plan, in its order. A broker that throttles the client leaves partitions out.
pub type FetchAnswers = Vec<Option<PartitionData>>;

impl FetchPlan {
    /// A fetch of committed records that does not wait for new ones.
    pub fn new(partitions: Vec<PartitionFetch>, max_bytes: i32) -> FetchPlan {
        FetchPlan {
            partitions,
            max_bytes,
            min_bytes: 1,
            max_wait: Duration::ZERO,
            isolation: Isolation::ReadCommitted,
        }
    }

    /// The request, for any version from 12 on.
    pub fn request(&self) -> FetchRequest {
        self.request_in(LAST_FETCHED_EPOCH_VERSION)
    }

    fn request_in(&self, version: i16) -> FetchRequest {
        let partition = |one: &PartitionFetch| FetchPartition {
            partition: one.partition.partition,
            current_leader_epoch: one.leader_epoch,
            fetch_offset: one.point.offset,
            last_fetched_epoch: if version >= LAST_FETCHED_EPOCH_VERSION {
                one.point.last_epoch
            } else {
                -1
            },
            partition_max_bytes: one.max_bytes,
            ..FetchPartition::default()
        };
        let topic = |all: &[PartitionFetch]| FetchTopic {
            topic: all[0].partition.topic.clone(),
            topic_id: all[0].topic_id,
            partitions: all.iter().map(partition).collect(),
            ..FetchTopic::default()
        };
        let topics = self.partitions.chunk_by(|a, b| a.partition.topic == b.partition.topic);
        FetchRequest {
            max_wait_ms: i32::try_from(self.max_wait.as_millis()).unwrap_or(i32::MAX),
            min_bytes: self.min_bytes,
            max_bytes: self.max_bytes,
            isolation_level: self.isolation.code(),
            topics: topics.map(topic).collect(),
            ..FetchRequest::default()
        }
    }

    fn has_ids(&self) -> bool {
        self.partitions.iter().all(|one| !one.topic_id.is_zero())
    }

    fn answers(&self, response: FetchResponse) -> Result<FetchAnswers> {
        Error::check(response.error_code, || "fetch".to_owned(), None)?;
        // A response identifies a topic either by name or by id, depending on its version.
        let mut answers = BTreeMap::new();
        for topic in response.responses {
            let key = |index: i32| (topic.topic.clone(), topic.topic_id, index);
            answers.extend(topic.partitions.into_iter().map(|one| (key(one.partition_index), one)));
        }
        let answer = |one: &PartitionFetch| {
            let TopicPartition { topic, partition } = &one.partition;
            let by_id = answers.remove(&(Str::default(), one.topic_id, *partition));
            by_id.or_else(|| answers.remove(&(topic.clone(), Uuid::ZERO, *partition)))
        };
        Ok(self.partitions.iter().map(answer).collect())
    }
}

impl<E: Env> Client<E> {
    /// Sends one fetch. The response must come within the request timeout after the plan's wait.
    pub(crate) async fn fetch(
        &self,
        (target, lane): (Target, Lane),
        plan: &FetchPlan,
    ) -> Result<FetchAnswers> {
        let connection = self.connection(target, lane).await?;
        let version = match plan.has_ids() {
            true => connection.version_by_id::<FetchRequest>()?,
            false => connection.version_of::<FetchRequest>()?,
        };
        let response = connection
            .call_in_turn(&plan.request_in(version), version, plan.max_wait, None)
            .await?;
        self.take_answers(&connection, plan, response).await
    }

    /// Sends a fetch over a link that may be slow, and repeats it while the broker throttles this client.
    ///
    /// A broker sends a client that exceeds its quota a response without any partition, and the throttle time in it may be rounded to
    /// zero. Such a response means "wait", and is not a failure. Otherwise no mirror or backup could finish in a cluster that has
    /// quotas.
    #[doc(hidden)]
    pub async fn fetch_unthrottled(
        &self,
        to: (Target, Lane),
        plan: &FetchPlan,
    ) -> Result<FetchAnswers> {
        Ok(self.fetch_with_connection(to, plan).await?.0)
    }

    /// Like [`Client::fetch_unthrottled`]. It also returns the connection that has brought the answers.
    pub(crate) async fn fetch_with_connection(
        &self,
        (target, lane): (Target, Lane),
        plan: &FetchPlan,
    ) -> Result<(FetchAnswers, Arc<Connection<E>>)> {
        let env = self.env();
        let deadline = env.now() + THROTTLED_MAX;
        while env.now() < deadline {
            let connection = self.connection(target, lane).await?;
            let response = self
                .call_on_slow_link(&connection, plan.has_ids(), |version| plan.request_in(version))
                .await?;
            let throttle = Duration::from_millis(response.throttle_time_ms.try_into().unwrap_or(0));
            let has_partition = response.responses.iter().any(|topic| !topic.partitions.is_empty());
            if has_partition || response.error_code != 0 {
                // Wait for the throttle time, because the broker reads no request from this connection until then (KIP-219).
                if !throttle.is_zero() {
                    env.sleep(throttle.min(THROTTLED_MAX)).await;
                }
                return Ok((self.take_answers(&connection, plan, response).await?, connection));
            }
            env.sleep(throttle.clamp(THROTTLE_PAUSE_MIN, THROTTLED_MAX)).await;
        }
        Err(Error::Timeout {
            doing: "a fetch that the broker throttles".to_owned(),
            after: THROTTLED_MAX,
        })
    }

    /// The client keeps the latest leader epoch that it has heard of. A restored cluster has lower ones, and would reject that epoch
    /// for ever. So the metadata of a topic is replaced after a leader has not known the epoch.
    async fn take_answers(
        &self,
        connection: &Connection<E>,
        plan: &FetchPlan,
        response: FetchResponse,
    ) -> Result<FetchAnswers> {
        let mut answers = plan.answers(response)?;
        compile_once(epoch_check::add_divergences(connection, plan, &mut answers)).await?;
        for (one, answer) in plan.partitions.iter().zip(&answers) {
            if answer
                .as_ref()
                .is_some_and(|answer| answer.error_code == ErrorCode::UnknownLeaderEpoch.code())
            {
                self.forget_epoch(&one.partition);
            }
        }
        Ok(answers)
    }

    /// The circumstances of an answer that arrives now, from the leader with this epoch.
    pub(crate) fn leader_view(&self, epoch: i32) -> LeaderView {
        LeaderView {
            epoch,
            may_be_deposed: self.cluster().brokers.len() != 1,
            now_ms: self.env().now().as_millis().cast_signed(),
        }
    }

    /// Takes the next step of cursors that need offsets from ListOffsets. Each comes with its partition and its leader's epoch.
    /// Returns their events, in order.
    pub(crate) async fn look_up_for(
        &self,
        cursors: Vec<(&TopicPartition, i32, &mut PartitionCursor)>,
    ) -> Result<Vec<CursorEvent>> {
        let mut firsts = Vec::new();
        let mut ends = Vec::new();
        for (partition, epoch, cursor) in &cursors {
            let partition = (*partition).clone();
            match cursor.next_step(*epoch) {
                CursorStep::FindTime(timestamp) => {
                    firsts.push((partition, OffsetSpec::Timestamp(timestamp)))
                }
                CursorStep::FindBounds => {
                    firsts.push((partition.clone(), OffsetSpec::Earliest));
                    ends.push((partition, OffsetSpec::Latest));
                }
                CursorStep::Fetch(_) => {}
            }
        }
        let firsts = offsets::list(self, &firsts, Isolation::ReadUncommitted).await?;
        let ends = offsets::list(self, &ends, Isolation::ReadUncommitted).await?;
        let event = |(partition, epoch, cursor): (&TopicPartition, i32, &mut PartitionCursor)| {
            match (
                firsts.get(partition).map(|one| one.offset),
                ends.get(partition).map(|one| one.offset),
            ) {
                (Some(start @ 0..), Some(end @ 0..)) => {
                    return cursor.accept_bounds(start..end, self.leader_view(epoch));
                }
                (Some(_), Some(_)) => return CursorEvent::Doubt,
                (Some(found), None) => cursor.accept_time(found),
                (None, _) => {}
            }
            CursorEvent::Checking
        };
        Ok(cursors.into_iter().map(event).collect())
    }
}

/// The first version of Fetch with which the leader checks the epoch of the last batch.
const LAST_FETCHED_EPOCH_VERSION: i16 = 12;
const THROTTLE_PAUSE_MIN: Duration = Duration::from_millis(10);
/// The time limit for repeating a throttled fetch. It is enough for a batch of 1 MB at a quota of 1 kB per second.
const THROTTLED_MAX: Duration = Duration::from_secs(20 * 60);
