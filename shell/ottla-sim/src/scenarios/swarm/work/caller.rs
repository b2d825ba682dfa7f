//! Sends requests to single nodes over raw connections, without retries. The real client's retries would hide too much: the
//! workloads of transactions and groups must know whether an earlier request may still arrive.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;

use ottla_env::Env;
use ottla_env::sim::Random;
use ottla_protocol::messages::metadata_request::MetadataRequestTopic;
use ottla_protocol::messages::{ApiVersionsRequest, FindCoordinatorRequest, MetadataRequest};
use ottla_protocol::{Request, Str, Uuid};

use super::{REQUEST_LIMIT, RETRY, SwarmSetup};
use crate::wire::RawConnection;

/// The newest version that names topics by name.
const METADATA_NEWEST: i16 = 12;
const FIND_COORDINATOR_NEWEST: i16 = 5;
const FIND_SHARE_COORDINATOR: i16 = 6;
const API_VERSIONS_NEWEST: i16 = 4;

/// A kind of coordinator, as FindCoordinator numbers it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in super::super) enum CoordinatorType {
    Group = 0,
    Transaction = 1,
    Share = 2,
}

/// Connections to the nodes, by node id. A broken one is opened again.
pub(in super::super) struct RawClient<E: Env> {
    pub(in super::super) env: E,
    nodes: Vec<SocketAddr>,
    open: BTreeMap<i32, RawConnection<E>>,
    random: Random,
}

impl<E: Env> RawClient<E> {
    pub(in super::super) fn new(env: &E, setup: &Arc<SwarmSetup>, random: &mut Random) -> Self {
        let random = Random::new(random.next_u64());
        Self { env: env.clone(), nodes: setup.nodes.clone(), open: BTreeMap::new(), random }
    }

    /// Sends a request once. `None` means that there was no response, so the request may or may not take effect.
    pub(in super::super) async fn call<R: Request + Sync>(
        &mut self,
        node: i32,
        request: &R,
        newest: i16,
    ) -> Option<R::Response> {
        let index = usize::try_from(node - 1).ok()?;
        let address = *self.nodes.get(index)?;
        let env = self.env.clone();
        let mut connection = match self.open.remove(&node) {
            Some(connection) => connection,
            None => {
                env.timeout(REQUEST_LIMIT, RawConnection::open(&env, address)).await.ok()?.ok()?
            }
        };
        let answered = env.timeout(REQUEST_LIMIT, connection.call(request, newest)).await;
        let response = answered.ok()?.ok()?;
        self.open.insert(node, connection);
        Some(response)
    }

    /// Waits a little before a retry.
    pub(in super::super) async fn pause(&mut self) {
        let nanos = self.random.below(2 * RETRY.as_nanos() as u64);
        self.env.sleep(std::time::Duration::from_nanos(nanos)).await;
    }

    fn any_node(&mut self) -> i32 {
        1 + self.random.index(self.nodes.len()) as i32
    }

    /// Asks a random node which node coordinates a group or a transactional id.
    pub(in super::super) async fn coordinator(
        &mut self,
        kind: CoordinatorType,
        key: &Str,
    ) -> Option<i32> {
        let request = FindCoordinatorRequest {
            key_type: kind as i8,
            coordinator_keys: vec![key.clone()],
            ..FindCoordinatorRequest::default()
        };
        let node = self.any_node();
        let newest = if kind == CoordinatorType::Share {
            FIND_SHARE_COORDINATOR
        } else {
            FIND_COORDINATOR_NEWEST
        };
        let response = self.call(node, &request, newest).await?;
        let found = response.coordinators.into_iter().next()?;
        (found.error_code == 0).then_some(found.node_id)
    }

    /// Asks a random node for the topic's id and the leaders of its partitions.
    pub(in super::super) async fn topic(&mut self, name: &str) -> Option<(Uuid, Vec<i32>)> {
        let node = self.any_node();
        self.topic_at(node, name).await
    }

    /// Like `topic`, but asks this node.
    pub(in super::super) async fn topic_at(
        &mut self,
        node: i32,
        name: &str,
    ) -> Option<(Uuid, Vec<i32>)> {
        let topic = MetadataRequestTopic { name: Some(Str::copy_from(name)), ..Default::default() };
        let request = MetadataRequest {
            topics: Some(vec![topic]),
            allow_auto_topic_creation: false,
            ..MetadataRequest::default()
        };
        let response = self.call(node, &request, METADATA_NEWEST).await?;
        let topic = response.topics.into_iter().next().filter(|topic| topic.error_code == 0)?;
        let mut partitions = topic.partitions;
        partitions.sort_unstable_by_key(|partition| partition.partition_index);
        Some((topic.topic_id, partitions.iter().map(|partition| partition.leader_id).collect()))
    }

    /// The level of a feature that the cluster has agreed on.
    pub(in super::super) async fn feature(&mut self, name: &str) -> Option<i16> {
        let request = ApiVersionsRequest {
            client_software_name: "ottla-sim".into(),
            client_software_version: "1".into(),
            ..ApiVersionsRequest::default()
        };
        let node = self.any_node();
        let response = self.call(node, &request, API_VERSIONS_NEWEST).await?;
        let found = response.finalized_features.iter().find(|feature| &*feature.name == name);
        Some(found.map_or(0, |feature| feature.max_version_level))
    }
}
