//! Handles the two states after a flipped bit in which a partition needs an operator (see `docs/reference/storage.md`). In the
//! first, a damaged replica is the only one with those records, so the operator restores the file. In the second, no replica is
//! eligible to lead, so the operator forces an unclean election.
//!
//! The simulated operator acts only if the nodes report such a state. He accepts no loss of records, so all invariants are
//! still checked.

use std::collections::BTreeMap;

use ottla_client::admin::{ClusterProblem, Election};
use ottla_client::{Admin, TopicPartition};
use ottla_env::sim::SimEnv;
use ottla_protocol::messages::describe_topic_partitions_request::TopicRequest;
use ottla_protocol::messages::describe_topic_partitions_response::DescribeTopicPartitionsResponsePartition as DescribedPartition;
use ottla_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use ottla_protocol::messages::{DescribeTopicPartitionsRequest, ListOffsetsRequest};
use ottla_protocol::{Request, Str};

use super::SwarmRun;
use crate::wire::RawConnection;

/// A ListOffsets request with this replica id and the timestamp `LATEST` gets the log end offset from any replica, even a follower.
const DEBUGGER: i32 = -2;
const LATEST: i64 = -1;

impl SwarmRun<'_> {
    /// Fixes the partitions that need an operator. Returns whether there was any.
    pub(super) async fn leave_dead_ends(
        &self,
        admin: &Admin<SimEnv>,
        problems: &[ClusterProblem],
    ) -> Result<bool, String> {
        let mut has_acted = false;
        for ((node, partition), offset) in named(problems, "replicas have damaged records") {
            if self.is_only_copy(node, &partition, offset).await? {
                let disk = self.cluster.disk(node as usize - 1);
                self.faults.flipped.put_back(&partition.to_string(), &disk);
                has_acted = true;
            }
        }
        // The second state: the longest log has a gap, and no replica is known to have all committed records. It needs an
        // unclean election.
        for (node, partition) in named(problems, "replicas lack records").into_keys() {
            let state = self.described(node, &partition).await?;
            if state.leader_id < 0 && complete_replicas(&state).is_empty() {
                let fates = admin.elect_leaders(Election::Unclean, Some(&[partition])).await;
                tracing::info!(?fates, "the operator elects the whole replica");
                has_acted = true;
            }
        }
        Ok(has_acted)
    }

    /// Whether no other replica reaches `offset`, and none could become leader instead of `node`.
    async fn is_only_copy(
        &self,
        node: i32,
        partition: &TopicPartition,
        offset: i64,
    ) -> Result<bool, String> {
        let state = self.described(node, partition).await?;
        let wanted = ListOffsetsPartition {
            partition_index: partition.partition,
            timestamp: LATEST,
            ..Default::default()
        };
        let name = partition.topic.clone();
        let partitions = vec![wanted];
        let topics = vec![ListOffsetsTopic { name, partitions, ..Default::default() }];
        let request = ListOffsetsRequest { replica_id: DEBUGGER, topics, ..Default::default() };
        for other in state.replica_nodes.iter().filter(|id| **id != node) {
            let response = self.ask_node(*other, &request, 7).await?;
            let answer = response.topics.iter().flat_map(|topic| &topic.partitions).next();
            tracing::info!(%partition, other, offset, ?answer, "the operator looks for a copy");
            if !answer.is_some_and(|end| end.error_code == 0 && end.offset <= offset) {
                return Ok(false);
            }
        }
        Ok(complete_replicas(&state) == [node])
    }

    async fn described(
        &self,
        node: i32,
        partition: &TopicPartition,
    ) -> Result<DescribedPartition, String> {
        let topics = vec![TopicRequest { name: partition.topic.clone(), ..Default::default() }];
        let request = DescribeTopicPartitionsRequest { topics, ..Default::default() };
        let response = self.ask_node(node, &request, 0).await?;
        let mut states = response.topics.into_iter().flat_map(|topic| topic.partitions);
        let state = states.find(|one| one.partition_index == partition.partition);
        state.ok_or_else(|| format!("node {node} does not describe {partition}"))
    }

    async fn ask_node<R: Request>(
        &self,
        node: i32,
        request: &R,
        newest: i16,
    ) -> Result<R::Response, String> {
        let address = self.cluster.addresses()[node as usize - 1];
        let opened = RawConnection::open(&self.clients[0], address).await;
        let answered = opened.map_err(|error| error.to_string())?.call(request, newest).await;
        answered.map_err(|error| error.to_string())
    }
}

/// The in-sync and the eligible replicas.
fn complete_replicas(state: &DescribedPartition) -> Vec<i32> {
    let eligible = state.eligible_leader_replicas.iter().flatten();
    state.isr_nodes.iter().chain(eligible).copied().collect()
}

/// The replicas with a problem whose text starts with `begin`, each with the last offset of its first affected range. Later
/// ranges do not matter: a replica that is too short for the first range is too short for them too.
fn named(problems: &[ClusterProblem], begin: &str) -> BTreeMap<(i32, TopicPartition), i64> {
    let problems = problems.iter().filter(|one| one.problem.starts_with(begin));
    let mut found = BTreeMap::new();
    for (replica, last) in problems.flat_map(|one| &one.places).filter_map(|one| parse(one)) {
        let first = found.entry(replica).or_insert(last);
        *first = last.min(*first);
    }
    found
}

/// Parses the location of a problem, such as `1:steady-0 (offsets 15 to 16)`.
fn parse(place: &str) -> Option<((i32, TopicPartition), i64)> {
    let (node, rest) = place.split_once(':')?;
    let (name, offsets) = rest.split_once(" (offsets ")?;
    let (topic, index) = name.rsplit_once('-')?;
    let partition = TopicPartition::new(Str::copy_from(topic), index.parse().ok()?);
    let last = offsets.split_once(" to ")?.1.strip_suffix(')')?.parse().ok()?;
    Some(((node.parse().ok()?, partition), last))
}
