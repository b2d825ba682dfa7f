//! Moves replicas (KIP-455) and elects leaders (KIP-460).

use std::collections::BTreeMap;

use ottla_env::{Env, compile_once};
use ottla_protocol::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use ottla_protocol::messages::elect_leaders_request::TopicPartitions;
use ottla_protocol::messages::{
    AlterPartitionReassignmentsRequest, ElectLeadersRequest, ListPartitionReassignmentsRequest,
};
use ottla_protocol::{ErrorCode, Str};
use ottla_trees::CollectTree;

use super::Admin;
use crate::client::Target;
use crate::error::{Error, Result};
use crate::offsets::group_by_topic;
use crate::topic_partition::TopicPartition;

/// First version of the request that can forbid a change of the number of replicas.
const FIXED_NUMBER_VERSION: i16 = 1;

/// A partition whose replicas are being moved.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Reassignment {
    /// All present replicas, including those that are added or removed.
    pub replicas: Vec<i32>,
    /// The brokers that get a new replica.
    pub adding: Vec<i32>,
    /// The brokers that lose their replica when the reassignment completes.
    pub removing: Vec<i32>,
}

/// Rule for choosing a leader.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Election {
    /// The first replica in the list, if it is in sync.
    Preferred,
    /// Any replica, if no replica in sync is left. Records may be lost.
    Unclean,
}

/// The result for each partition.
pub type Fates = BTreeMap<TopicPartition, Result<()>>;

impl<E: Env> Admin<E> {
    /// Starts to move replicas. `None` cancels a move in progress. Returns when the controller has accepted the moves,
    /// long before they end.
    ///
    /// # Errors
    /// The error that the controller returns for the whole request. Errors of single partitions are in the result.
    pub async fn alter_reassignments(
        &self,
        moves: &BTreeMap<TopicPartition, Option<Vec<i32>>>,
    ) -> Result<Fates> {
        self.reassign(moves, true).await
    }

    /// Starts to move replicas without changing their number. A partition that has a different number of replicas by
    /// then is not changed and gets INVALID_REPLICATION_FACTOR in the result (KIP-860). Controllers too old for KIP-860
    /// do not check this.
    ///
    /// # Errors
    /// Those of [`Admin::alter_reassignments`].
    pub async fn move_replicas(&self, moves: &BTreeMap<TopicPartition, Vec<i32>>) -> Result<Fates> {
        let version = self.client.version::<AlterPartitionReassignmentsRequest>(Target::Controller);
        let may_change = version.await? < FIXED_NUMBER_VERSION;
        let moves = moves.iter().map(|(partition, to)| (partition.clone(), Some(to.clone())));
        self.reassign(&moves.collect_map(), may_change).await
    }

    async fn reassign(
        &self,
        moves: &BTreeMap<TopicPartition, Option<Vec<i32>>>,
        allow_replication_factor_change: bool,
    ) -> Result<Fates> {
        let mut topics: BTreeMap<Str, Vec<ReassignablePartition>> = BTreeMap::new();
        for (partition, replicas) in moves {
            topics.entry(partition.topic.clone()).or_default().push(ReassignablePartition {
                partition_index: partition.partition,
                replicas: replicas.clone(),
                ..ReassignablePartition::default()
            });
        }
        let topic = |(name, partitions)| ReassignableTopic {
            name,
            partitions,
            ..ReassignableTopic::default()
        };
        let request = AlterPartitionReassignmentsRequest {
            timeout_ms: self.timeout_ms(),
            allow_replication_factor_change,
            topics: topics.into_iter().map(topic).collect(),
            ..AlterPartitionReassignmentsRequest::default()
        };
        let answered = self.client.retry(Target::Controller, &request, |response| {
            let message = response.error_message.as_deref();
            Error::check(response.error_code, || "move replicas".to_owned(), message)
        });
        let mut results = Fates::new();
        for topic in answered.await?.responses {
            for answer in topic.partitions {
                let partition = TopicPartition::new(topic.name.clone(), answer.partition_index);
                let doing = || format!("move the replicas of {partition}");
                let result =
                    Error::check(answer.error_code, doing, answer.error_message.as_deref());
                results.insert(partition, result);
            }
        }
        Ok(results)
    }

    /// Lists the moves in progress.
    ///
    /// # Errors
    /// If the controller does not answer.
    pub async fn list_reassignments(&self) -> Result<BTreeMap<TopicPartition, Reassignment>> {
        compile_once(async move {
            let request = ListPartitionReassignmentsRequest {
                timeout_ms: self.timeout_ms(),
                topics: None,
                ..ListPartitionReassignmentsRequest::default()
            };
            let answered = self.client.retry(Target::Controller, &request, |response| {
                let message = response.error_message.as_deref();
                Error::check(response.error_code, || "list moves of replicas".to_owned(), message)
            });
            let mut found = BTreeMap::new();
            for topic in answered.await?.topics {
                for partition in topic.partitions {
                    let key = TopicPartition::new(topic.name.clone(), partition.partition_index);
                    let adding = partition.adding_replicas;
                    let removing = partition.removing_replicas;
                    let replicas = partition.replicas;
                    found.insert(key, Reassignment { replicas, adding, removing });
                }
            }
            Ok(found)
        })
        .await
    }

    /// Elects leaders for these partitions, or with `None` for all that need one. A partition that already has the
    /// right leader counts as successful.
    ///
    /// # Errors
    /// The error that the controller returns for the whole request. Errors of single partitions are in the result.
    pub async fn elect_leaders(
        &self,
        election: Election,
        partitions: Option<&[TopicPartition]>,
    ) -> Result<Fates> {
        let topic = |(topic, partitions)| TopicPartitions {
            topic,
            partitions,
            ..TopicPartitions::default()
        };
        let topic_partitions = partitions.map(group_by_topic);
        let request = ElectLeadersRequest {
            election_type: match election {
                Election::Preferred => 0,
                Election::Unclean => 1,
            },
            topic_partitions: topic_partitions.map(|all| all.into_iter().map(topic).collect()),
            timeout_ms: self.timeout_ms(),
            ..ElectLeadersRequest::default()
        };
        let answered = self.client.retry(Target::Controller, &request, |response| {
            Error::check(response.error_code, || "elect leaders".to_owned(), None)
        });
        let mut results = Fates::new();
        for topic in answered.await?.replica_election_results {
            for answer in topic.partition_result {
                let partition = TopicPartition::new(topic.topic.clone(), answer.partition_id);
                let doing = || format!("elect a leader of {partition}");
                let code = match answer.error_code == ErrorCode::ElectionNotNeeded.code() {
                    true => 0,
                    false => answer.error_code,
                };
                let result = Error::check(code, doing, answer.error_message.as_deref());
                results.insert(partition, result);
            }
        }
        Ok(results)
    }
}
