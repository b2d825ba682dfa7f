//! Requests to the leaders of one topic, each sent once and with a time limit. A leader that is gone must not hold up
//! the partitions of the others, as it would with the retries of a consumer.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use ottla_client::cursor::FetchPoint;
use ottla_client::fetching::{FetchPlan, PartitionFetch};
use ottla_client::{Client, Isolation, Lane, Target, TopicPartition};
use ottla_env::Env;
use ottla_env::os::OsEnv;
use ottla_http::call::HttpCall;
use ottla_http::error::{HttpError, HttpResult};
use ottla_http::memory::HttpMemory;
use ottla_http::work::WorkOwner;
use ottla_metadata::image::TopicImage;
use ottla_protocol::messages::describe_log_dirs_request::DescribableLogDirTopic;
use ottla_protocol::messages::fetch_response::PartitionData;
use ottla_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use ottla_protocol::messages::{DescribeLogDirsRequest, ListOffsetsRequest};
use ottla_protocol::{ErrorCode, Request};

/// The special timestamps of ListOffsets.
pub(super) const EARLIEST: i64 = -2;
pub(super) const LATEST: i64 = -1;
const OFFSETS_MAX: Duration = Duration::from_secs(3);
const FETCH_MAX: Duration = Duration::from_secs(15);

/// An offset for each of some partitions.
pub(super) type TopicPosition = BTreeMap<i32, i64>;

#[derive(Clone)]
pub(super) struct TopicLeaders {
    pub(super) client: Client<OsEnv>,
    pub(super) topic: Arc<TopicImage>,
    pub(super) reads_uncommitted: bool,
    pub(super) memory: Arc<HttpMemory>,
    pub(super) owner: WorkOwner,
}

/// The limits of a fetch from one leader.
pub(super) struct FetchLimits {
    pub(super) leader: i32,
    /// For each partition to fetch: its index, the fetch offset and the maximum number of bytes.
    pub(super) wanted: Vec<(i32, i64, usize)>,
    pub(super) bytes_max: usize,
    pub(super) wait: Duration,
}

/// The topic named in the URL. The route must have checked a permission on it, because the response reveals whether it exists.
pub(super) fn topic_of(call: &HttpCall) -> HttpResult<Arc<TopicImage>> {
    let name = call.parameter("topic");
    let topic = call.node()?.gateway.image().topics.get(name).cloned();
    topic.ok_or_else(|| HttpError::new(40401, format!("topic {name:?} does not exist")))
}

impl TopicLeaders {
    /// Sends requests with the caller's identity, for the topic named in the URL.
    pub(super) fn of(call: &HttpCall, reads_uncommitted: bool) -> HttpResult<TopicLeaders> {
        let memory = Arc::clone(&call.node()?.memory);
        Ok(TopicLeaders {
            client: call.client()?,
            topic: topic_of(call)?,
            reads_uncommitted,
            memory,
            owner: WorkOwner::Caller(call.caller.clone()),
        })
    }

    /// Groups partitions by the id of their leader. Partitions without a leader are left out.
    pub(super) fn by_leader(
        &self,
        partitions: impl IntoIterator<Item = i32>,
    ) -> BTreeMap<i32, Vec<i32>> {
        let mut led = BTreeMap::<_, Vec<_>>::new();
        for index in partitions {
            if let Some(state) =
                self.topic.partitions.get(&index).filter(|state| state.has_leader())
            {
                led.entry(state.leader).or_default().push(index);
            }
        }
        led
    }

    /// Looks up the offset for a timestamp in each partition whose leader responds. An offset is -1 if no record is that late.
    pub(super) async fn offsets(&self, partitions: &[i32], timestamp: i64) -> TopicPosition {
        let ask = async |(leader, led): (i32, Vec<i32>)| {
            let asked = led.into_iter().map(|partition_index| ListOffsetsPartition {
                partition_index,
                timestamp,
                ..Default::default()
            });
            let topic = ListOffsetsTopic {
                name: self.topic.name.clone(),
                partitions: asked.collect(),
                ..Default::default()
            };
            let isolation_level = (!self.reads_uncommitted).into();
            let request = ListOffsetsRequest {
                replica_id: -1,
                isolation_level,
                topics: vec![topic],
                ..Default::default()
            };
            self.call(leader, &request, OFFSETS_MAX).await
        };
        let answers =
            join_all(self.by_leader(partitions.iter().copied()).into_iter().map(ask)).await;
        let found = answers
            .into_iter()
            .flatten()
            .flat_map(|answer| answer.topics)
            .flat_map(|topic| topic.partitions);
        found
            .filter(|one| one.error_code == 0)
            .map(|one| (one.partition_index, one.offset))
            .collect()
    }

    /// Returns the log start offset and the end offset of each partition whose leader responds.
    pub(super) async fn bounds(&self, partitions: &[i32]) -> BTreeMap<i32, (i64, i64)> {
        let (starts, ends) = tokio::join!(biased; self.offsets(partitions, EARLIEST), self.offsets(partitions, LATEST));
        ends.into_iter()
            .filter_map(|(index, end)| Some((index, (end.min(*starts.get(&index)?), end))))
            .collect()
    }

    /// The bytes of the leaders' logs. The client needs the right to describe the cluster.
    pub(super) async fn sizes(&self, partitions: &[i32]) -> BTreeMap<i32, i64> {
        let ask = async |(leader, partitions): (i32, Vec<i32>)| {
            let topic = DescribableLogDirTopic {
                topic: self.topic.name.clone(),
                partitions,
                ..Default::default()
            };
            let request =
                DescribeLogDirsRequest { topics: Some(vec![topic]), ..Default::default() };
            self.call(leader, &request, OFFSETS_MAX).await
        };
        let answers =
            join_all(self.by_leader(partitions.iter().copied()).into_iter().map(ask)).await;
        let dirs = answers.into_iter().flatten().flat_map(|answer| answer.results);
        let found = dirs.flat_map(|dir| dir.topics).flat_map(|topic| topic.partitions);
        found
            .filter(|one| !one.is_future_key)
            .map(|one| (one.partition_index, one.partition_size))
            .collect()
    }

    /// Like [`Self::fetch`], but each partition's response lists the aborted transactions below its last stable offset. A leader
    /// lists them only for `read_committed` fetches, so the later records take a second request.
    pub(super) async fn fetch_with_outcomes(
        &self,
        mut order: FetchLimits,
    ) -> HttpResult<Option<Vec<PartitionData>>> {
        let committed = TopicLeaders { reads_uncommitted: false, ..self.clone() };
        let Some(mut answers) = committed.fetch(&order).await? else { return Ok(None) };
        let stable_ends: TopicPosition = answers
            .iter()
            .filter(|one| self.reads_uncommitted && is_empty(one))
            .filter(|one| one.last_stable_offset < one.high_watermark)
            .map(|one| (one.partition_index, one.last_stable_offset))
            .collect();
        // Only the first partition of a fetch is guaranteed a batch regardless of its size. Another partition may have returned
        // nothing just because of the byte limits.
        let first = order.wanted.first().map(|(index, ..)| *index);
        let first = first.filter(|_| has_no_records(&answers));
        order.wanted.retain(|(index, offset, _)| {
            stable_ends.get(index).is_some_and(|end| offset >= end || first == Some(*index))
        });
        if !order.wanted.is_empty() {
            let Some(later) = self.fetch(&order).await? else { return Ok(None) };
            answers
                .retain(|one| order.wanted.iter().all(|(index, ..)| *index != one.partition_index));
            answers.extend(later.into_iter().filter_map(|one| {
                let last_stable_offset = *stable_ends.get(&one.partition_index)?;
                Some(PartitionData { last_stable_offset, ..one })
            }));
        }
        Ok(Some(answers))
    }

    /// `None` if the leader does not answer. Under a quota this waits as long as the leader says.
    pub(super) async fn fetch(
        &self,
        order: &FetchLimits,
    ) -> HttpResult<Option<Vec<PartitionData>>> {
        let limit = |bytes: usize| i32::try_from(bytes).unwrap_or(i32::MAX);
        let partitions = order.wanted.iter().map(|&(partition, offset, bytes)| PartitionFetch {
            partition: TopicPartition::new(self.topic.name.clone(), partition),
            topic_id: self.topic.id,
            leader_epoch: -1,
            point: FetchPoint::at(offset),
            max_bytes: limit(bytes),
        });
        let plan = FetchPlan {
            max_wait: order.wait,
            isolation: if self.reads_uncommitted {
                Isolation::ReadUncommitted
            } else {
                Isolation::ReadCommitted
            },
            ..FetchPlan::new(partitions.collect(), limit(order.bytes_max))
        };
        let answer = self.call(order.leader, &plan.request(), FETCH_MAX).await;
        let Some(answer) = answer.filter(|answer| answer.error_code == 0) else { return Ok(None) };
        let mut partitions: Vec<_> =
            answer.responses.into_iter().flat_map(|topic| topic.partitions).collect();
        // A leader always sends the first batch, whatever its size, so the memory can be accounted for only now.
        for records in partitions.iter_mut().filter_map(|one| one.records.as_mut()) {
            *records = self.memory.hold_if_large(records.len())?.with(std::mem::take(records));
        }
        if let Ok(millis @ 1..) = u64::try_from(answer.throttle_time_ms) {
            // The response is throttled, so a partition without records does not mean that its log has none.
            partitions.retain(|one| !is_empty(one));
            self.client.env().sleep(Duration::from_millis(millis)).await;
        }
        if partitions.iter().any(|one| one.error_code == ErrorCode::TopicAuthorizationFailed.code())
        {
            return Err(HttpError::new(
                40301,
                format!("you may not read topic \"{}\"", self.topic.name),
            ));
        }
        Ok(Some(partitions))
    }

    async fn call<R: Request + Sync>(
        &self,
        leader: i32,
        request: &R,
        limit: Duration,
    ) -> Option<R::Response>
    where
        R::Response: Send,
    {
        let client = &self.client;
        let asking = async {
            if !client.cluster().brokers.contains_key(&leader) {
                client.metadata(Some(&[])).await?;
            }
            client.call(Target::Broker(leader), Lane::default(), request, Duration::ZERO).await
        };
        let answer = client.env().timeout(limit, asking).await.ok().and_then(Result::ok);
        if answer.is_none() {
            // The leader may have a new address, so refresh the metadata. The request goes to this node, which answers at once.
            let _for_the_next_call =
                client.env().timeout(OFFSETS_MAX, client.metadata(Some(&[]))).await;
        }
        answer
    }
}

/// Whether no partition in the response has records. Only then does an empty partition prove that it has none: a leader that has
/// records of other partitions does not wait for a read from tiered storage.
pub(super) fn has_no_records(answers: &[PartitionData]) -> bool {
    answers.iter().all(|one| one.records.as_ref().is_none_or(|bytes| bytes.is_empty()))
}

/// Whether a partition's fetch response has neither records nor an error.
fn is_empty(answer: &PartitionData) -> bool {
    answer.error_code == 0 && answer.records.as_ref().is_none_or(|bytes| bytes.is_empty())
}
