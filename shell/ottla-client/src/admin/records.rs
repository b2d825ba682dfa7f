//! Offsets of partitions, and deletion of old records.

use std::collections::BTreeMap;
use std::time::Duration;

use ottla_env::Env;
use ottla_protocol::messages::DeleteRecordsRequest;
use ottla_protocol::messages::delete_records_request::{
    DeleteRecordsPartition, DeleteRecordsTopic,
};
use ottla_protocol::{ErrorCode, Str};

use super::{Admin, Resource};
use crate::client::{Lane, Target};
use crate::error::{Error, Result};
use crate::offsets::{self, FoundOffset, Isolation, OffsetSpec};
use crate::topic_partition::TopicPartition;

impl<E: Env> Admin<E> {
    /// Finds an offset of each partition.
    ///
    /// # Errors
    /// If a topic or partition does not exist, or its leader does not answer.
    pub async fn list_offsets(
        &self,
        wanted: &[(TopicPartition, OffsetSpec)],
        isolation: Isolation,
    ) -> Result<BTreeMap<TopicPartition, FoundOffset>> {
        offsets::list(&self.client, wanted, isolation).await
    }

    /// Deletes all records below an offset (-1: all committed records). Returns the new log start offset.
    ///
    /// # Errors
    /// The error that the leader returns, such as OFFSET_OUT_OF_RANGE.
    pub async fn delete_records(&self, partition: &TopicPartition, before: i64) -> Result<i64> {
        let mut backoff = self.client.backoff();
        loop {
            match self.delete_records_once(partition, before).await {
                Ok(low) => return Ok(low),
                Err(error) => {
                    self.client.forget(&partition.topic);
                    backoff.wait(error).await?;
                }
            }
        }
    }

    /// Deletes all records that a topic has. Its settings, its offsets and those of groups stay. Returns the number of
    /// deleted offsets, which includes the markers of transactions.
    ///
    /// # Errors
    /// POLICY_VIOLATION for a topic that is only compacted, or a leader's error. Earlier partitions may be empty by then.
    pub async fn empty_topic(&self, name: &Str, validate_only: bool) -> Result<i64> {
        let topic = self.describe_topic(name).await?;
        let compacted = || {
            let advice = "Kafka's protocol deletes no records of a topic with cleanup.policy=compact: \
                set cleanup.policy=compact,delete with --allow-data-loss, empty the topic, and set it back";
            Error::answer(ErrorCode::PolicyViolation.code(), format!("empty {name}"), Some(advice))
        };
        // Ignore a failure to read the settings. If the topic is only compacted, its leaders then reject the deletion with the same
        // error.
        let settings = self.describe_configs(&Resource::Topic(name.clone())).await;
        let policy = settings.iter().flatten().find(|entry| &*entry.name == "cleanup.policy");
        if policy.is_some_and(|policy| policy.value.as_deref() == Some("compact")) {
            return Err(compacted());
        }
        let all = |spec| {
            let partitions = topic.partitions.iter();
            Vec::from_iter(
                partitions.map(|one| (TopicPartition::new(name.clone(), one.index), spec)),
            )
        };
        // A partition without a leader fails here, before any record is gone.
        let starts =
            self.list_offsets(&all(OffsetSpec::Earliest), Isolation::ReadUncommitted).await?;
        let ends = self.list_offsets(&all(OffsetSpec::Latest), Isolation::ReadUncommitted).await?;
        let mut count = 0;
        for ((partition, start), end) in starts.iter().zip(ends.values()) {
            count += end.offset - start.offset;
            if !validate_only && start.offset < end.offset {
                self.delete_records(partition, end.offset).await.map_err(|error| {
                    if error.code() == Some(ErrorCode::PolicyViolation) {
                        compacted()
                    } else {
                        error
                    }
                })?;
            }
        }
        Ok(count)
    }

    async fn delete_records_once(&self, partition: &TopicPartition, before: i64) -> Result<i64> {
        let names: [Str; 1] = [partition.topic.clone()];
        let cluster = self.client.topics(&names, false).await?;
        let doing = || format!("delete records of {partition}");
        let leader = cluster.leader(&partition.topic, partition.partition);
        let Some((leader, _)) = leader else {
            return Err(Error::answer(5, doing(), None));
        };
        let deleted = DeleteRecordsPartition {
            partition_index: partition.partition,
            offset: before,
            ..DeleteRecordsPartition::default()
        };
        let request = DeleteRecordsRequest {
            topics: vec![DeleteRecordsTopic {
                name: partition.topic.clone(),
                partitions: vec![deleted],
                ..DeleteRecordsTopic::default()
            }],
            timeout_ms: self.timeout_ms(),
            ..DeleteRecordsRequest::default()
        };
        let target = Target::Broker(leader);
        let response = self.client.call(target, Lane::default(), &request, Duration::ZERO).await?;
        let answer = response.topics.iter().flat_map(|topic| &topic.partitions).next();
        let answer = answer.ok_or_else(|| Error::answer(-1, doing(), None))?;
        Error::check(answer.error_code, doing, None)?;
        Ok(answer.low_watermark)
    }
}
