//! The registry's requests to the cluster about its topic `_schemas`. Each makes one attempt within a time limit; the caller in
//! `driver` retries.

use std::pin::Pin;
use std::time::Duration;

use bytes::Bytes;
use ottla_client::cursor::FetchPoint;
use ottla_client::fetching::{FetchPlan, PartitionFetch};
use ottla_client::{
    Client, CoordinatorKind, Error, Isolation, Lane, Result, Target, TopicPartition,
};
use ottla_env::{Env, MonoTime};
use ottla_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use ottla_protocol::messages::describe_configs_request::DescribeConfigsResource;
use ottla_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use ottla_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use ottla_protocol::messages::{
    CreateTopicsRequest, DescribeConfigsRequest, DescribeGroupsRequest, ListOffsetsRequest,
    ProduceRequest,
};
use ottla_protocol::{ErrorCode, Request, Str, Uuid};

use crate::options::RegistryOptions;

/// Access to the registry's topic and to the clock. It is a trait object, so that the code in `driver` is not generic over the
/// environment and is compiled only once.
pub(crate) trait SchemaTopic: Send + Sync {
    fn now(&self) -> MonoTime;
    fn wall_ms(&self) -> i64;
    fn cluster_id(&self) -> Option<Str>;
    fn sleep(&self, duration: Duration) -> Asking<'_, ()>;
    /// The topic's id and its committed end. `None` if it does not exist.
    fn end(&self) -> Asking<'_, Result<Option<(Uuid, i64)>>>;
    /// The log start offset.
    fn start(&self) -> Asking<'_, Result<i64>>;
    /// Committed batches from an offset on. The last may be cut short.
    fn fetch(&self, offset: i64) -> Asking<'_, Result<Bytes>>;
    /// Appends a batch, and returns its base offset. If the leader takes it for a duplicate, that is the offset of the earlier
    /// batch.
    fn append(&self, batch: Bytes) -> Asking<'_, Result<i64>>;
    /// Creates the topic. Also succeeds if it exists already.
    fn create(&self) -> Asking<'_, Result<()>>;
    /// The topic's `cleanup.policy`.
    fn cleanup_policy(&self) -> Asking<'_, Result<String>>;
    /// The hosts of the members of the other registries' group.
    fn other_registries(&self) -> Asking<'_, Result<Vec<String>>>;
}

pub(crate) type Asking<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

pub(crate) struct TopicByClient<E: Env> {
    pub(crate) client: Client<E>,
    pub(crate) options: RegistryOptions,
}

/// Time limit for one attempt.
const ATTEMPT_MAX: Duration = Duration::from_secs(5);
/// The timeout that a request gives the broker. It is shorter than the time limit of an attempt.
const BROKER_MAX_MS: i32 = 4000;
/// The size of a fetch. The registry replays this many bytes without yielding to other tasks.
const FETCH_BYTES: i32 = 1 << 20;
/// A separate connection for appends. An append waits for its commit, and must not block reads meanwhile.
const WRITE_LANE: Lane = Lane(1);
const EARLIEST: i64 = -2;
const LATEST: i64 = -1;
const TOPIC_RESOURCE: i8 = 2;
const CLEANUP_POLICY: &str = "cleanup.policy";

impl<E: Env> SchemaTopic for TopicByClient<E> {
    fn now(&self) -> MonoTime {
        self.client.env().now()
    }

    fn wall_ms(&self) -> i64 {
        self.client.env().wall_ms()
    }

    fn cluster_id(&self) -> Option<Str> {
        self.client.cluster().cluster_id.clone()
    }

    fn sleep(&self, duration: Duration) -> Asking<'_, ()> {
        Box::pin(self.client.env().sleep(duration))
    }

    fn end(&self) -> Asking<'_, Result<Option<(Uuid, i64)>>> {
        self.attempt(async {
            let Some(id) = self.find(&self.options.topic).await? else { return Ok(None) };
            // Unlike Fetch, ListOffsets fails while a new leader does not know the committed end (KIP-207).
            Ok(Some((id, self.offset(LATEST).await?)))
        })
    }

    fn start(&self) -> Asking<'_, Result<i64>> {
        self.attempt(self.offset(EARLIEST))
    }

    fn fetch(&self, fetch_offset: i64) -> Asking<'_, Result<Bytes>> {
        self.attempt(async move {
            let (leader, leader_epoch) = self.leader()?;
            let wanted = PartitionFetch {
                partition: TopicPartition::new(self.options.topic.clone(), 0),
                topic_id: Uuid::ZERO,
                leader_epoch,
                point: FetchPoint::at(fetch_offset),
                max_bytes: FETCH_BYTES,
            };
            let plan = FetchPlan {
                isolation: Isolation::ReadUncommitted,
                ..FetchPlan::new(vec![wanted], FETCH_BYTES)
            };
            let response = self.call(leader, &plan.request()).await?;
            self.check(response.error_code, "read", None)?;
            let answer = only(response.responses.into_iter().flat_map(|topic| topic.partitions))?;
            self.check(answer.error_code, "read", None)?;
            Ok(answer.records.unwrap_or_default())
        })
    }

    fn append(&self, batch: Bytes) -> Asking<'_, Result<i64>> {
        self.attempt(async move {
            let partition_data =
                vec![PartitionProduceData { records: Some(batch), ..Default::default() }];
            let name = self.options.topic.clone();
            let request = ProduceRequest {
                transactional_id: None,
                acks: -1,
                timeout_ms: BROKER_MAX_MS,
                topic_data: vec![TopicProduceData { name, partition_data, ..Default::default() }],
                ..Default::default()
            };
            let (leader, _) = self.leader()?;
            let response = self.client.call(leader, WRITE_LANE, &request, Duration::ZERO).await?;
            let topics = response.responses.into_iter();
            let answer = only(topics.flat_map(|topic| topic.partition_responses))?;
            self.check(answer.error_code, "write", answer.error_message.as_deref())?;
            Ok(answer.base_offset)
        })
    }

    fn create(&self) -> Asking<'_, Result<()>> {
        self.attempt(async {
            let brokers = i16::try_from(self.client.cluster().brokers.len()).unwrap_or(i16::MAX);
            let replicas = self.options.replication_factor;
            let topics = vec![CreatableTopic {
                name: self.options.topic.clone(),
                num_partitions: 1,
                replication_factor: replicas.map_or(-1, |wanted| wanted.min(brokers)),
                configs: vec![CreatableTopicConfig {
                    name: Str::from_static(CLEANUP_POLICY),
                    value: Some(Str::from_static("compact")),
                    ..Default::default()
                }],
                ..Default::default()
            }];
            let request =
                CreateTopicsRequest { topics, timeout_ms: BROKER_MAX_MS, ..Default::default() };
            let answer = only(self.call(Target::Controller, &request).await?.topics)?;
            if answer.error_code == ErrorCode::TopicAlreadyExists.code() {
                return Ok(());
            }
            self.check(answer.error_code, "create", answer.error_message.as_deref())
        })
    }

    fn cleanup_policy(&self) -> Asking<'_, Result<String>> {
        self.attempt(async {
            let resources = vec![DescribeConfigsResource {
                resource_type: TOPIC_RESOURCE,
                resource_name: self.options.topic.clone(),
                configuration_keys: Some(vec![Str::from_static(CLEANUP_POLICY)]),
                ..Default::default()
            }];
            let request = DescribeConfigsRequest { resources, ..Default::default() };
            let answer = only(self.call(Target::Any, &request).await?.results)?;
            self.check(answer.error_code, "read the settings of", answer.error_message.as_deref())?;
            let policy = only(answer.configs.iter().filter(|one| one.name == CLEANUP_POLICY))?;
            Ok(policy.value.as_deref().unwrap_or_default().to_owned())
        })
    }

    fn other_registries(&self) -> Asking<'_, Result<Vec<String>>> {
        self.attempt(async {
            // Without `__consumer_offsets` there are no groups. Return early, because FindCoordinator would create that topic.
            if self.find(&Str::from_static("__consumer_offsets")).await == Ok(None) {
                return Ok(Vec::new());
            }
            let group = &self.options.group;
            let coordinator = self.client.coordinator(CoordinatorKind::Group, group).await?;
            let request =
                DescribeGroupsRequest { groups: vec![group.clone()], ..Default::default() };
            let answer = only(self.call(Target::Broker(coordinator), &request).await?.groups)?;
            if answer.error_code != ErrorCode::GroupIdNotFound.code() {
                Error::check(answer.error_code, || format!("describe group {group}"), None)?;
            }
            let hosts =
                answer.members.iter().map(|one| one.client_host.trim_matches('/').to_owned());
            Ok(hosts.collect())
        })
    }
}

impl<E: Env> TopicByClient<E> {
    fn attempt<'a, T: Send + 'a>(
        &'a self,
        work: impl Future<Output = Result<T>> + Send + 'a,
    ) -> Asking<'a, Result<T>> {
        Box::pin(async move {
            self.client.env().timeout(ATTEMPT_MAX, work).await.unwrap_or_else(|_| {
                let doing = format!("a request for topic {}", self.options.topic);
                Err(Error::Timeout { doing, after: ATTEMPT_MAX })
            })
        })
    }

    /// Requests the metadata of a topic. Returns its id if it exists.
    async fn find(&self, name: &Str) -> Result<Option<Uuid>> {
        let cluster = self.client.metadata(Some(std::slice::from_ref(name))).await?;
        let topic = only(cluster.topics.get(name))?;
        if topic.error_code == ErrorCode::UnknownTopicOrPartition.code() {
            return Ok(None);
        }
        Error::check(topic.error_code, || format!("find topic {name}"), None)?;
        Ok(Some(topic.id))
    }

    async fn offset(&self, timestamp: i64) -> Result<i64> {
        let (leader, current_leader_epoch) = self.leader()?;
        let partitions =
            vec![ListOffsetsPartition { timestamp, current_leader_epoch, ..Default::default() }];
        let name = self.options.topic.clone();
        let topics = vec![ListOffsetsTopic { name, partitions, ..Default::default() }];
        let request = ListOffsetsRequest { replica_id: -1, topics, ..Default::default() };
        let topics = self.call(leader, &request).await?.topics.into_iter();
        let answer = only(topics.flat_map(|topic| topic.partitions))?;
        self.check(answer.error_code, "read", None)?;
        Ok(answer.offset)
    }

    /// The leader and its epoch, as of the last call of `end`.
    fn leader(&self) -> Result<(Target, i32)> {
        let known = self.client.cluster().leader(&self.options.topic, 0);
        known.map(|(id, epoch)| (Target::Broker(id), epoch)).ok_or_else(|| {
            let doing = format!("reach topic {}", self.options.topic);
            Error::answer(ErrorCode::LeaderNotAvailable.code(), doing, None)
        })
    }

    async fn call<R: Request>(&self, target: Target, request: &R) -> Result<R::Response> {
        self.client.call(target, Lane::default(), request, Duration::ZERO).await
    }

    fn check(&self, code: i16, verb: &str, message: Option<&str>) -> Result<()> {
        Error::check(code, || format!("{verb} topic {}", self.options.topic), message)
    }
}

fn only<T>(answers: impl IntoIterator<Item = T>) -> Result<T> {
    let missing = || Error::Invalid("a broker has left out a part of its answer".to_owned());
    answers.into_iter().next().ok_or_else(missing)
}
