//! The cluster itself: its brokers and its metadata quorum.

use std::collections::BTreeMap;
use std::sync::Arc;

use ottla_env::{Env, compile_once};
use ottla_protocol::messages::describe_quorum_request::{PartitionData, TopicData};
use ottla_protocol::messages::describe_quorum_response::{Listener, ReplicaState};
use ottla_protocol::messages::{
    DescribeClusterRequest, DescribeQuorumRequest, DescribeQuorumResponse, RemoveRaftVoterRequest,
    UnregisterBrokerRequest,
};
use ottla_protocol::{Str, Uuid};
use ottla_trees::{CollectTree, IndirectSort};

use super::Admin;
use crate::client::Target;
use crate::cluster::{Broker, Cluster};
use crate::error::{Error, Result};

/// The registered nodes of a cluster, including those that do not serve clients.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClusterDescription {
    /// The id that the cluster got when it was first formatted.
    pub cluster_id: Str,
    /// All registered brokers, including fenced ones.
    pub brokers: Vec<BrokerListing>,
}

/// A registered broker.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BrokerListing {
    /// The node's `node.id`.
    pub id: i32,
    /// The advertised host name or IP address, without brackets.
    pub host: Str,
    /// The advertised TCP port.
    pub port: i32,
    /// The broker's `broker.rack`, if it has one.
    pub rack: Option<Str>,
    /// The broker does not serve clients: it is down or not ready yet.
    pub fenced: bool,
}

impl BrokerListing {
    /// "host:port", with brackets around an IPv6 address.
    pub fn address(&self) -> String {
        Broker { id: self.id, host: self.host.clone(), port: self.port, rack: None }.address()
    }
}

/// The metadata quorum, as its leader reports it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Quorum {
    /// The node id of the quorum's leader, which is the active controller.
    pub leader_id: i32,
    /// The quorum's current epoch. Each election raises it.
    pub leader_epoch: i32,
    /// The offset after the last committed record of the metadata log.
    pub high_watermark: i64,
    /// The controllers whose votes count, including the leader.
    pub voters: Vec<QuorumReplica>,
    /// The nodes that fetch the metadata log and have no vote.
    pub observers: Vec<QuorumReplica>,
    /// "host:port" of each controller's listeners, if the leader is new enough to report them.
    pub addresses: BTreeMap<i32, Vec<String>>,
}

/// Progress of one node in the metadata log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct QuorumReplica {
    /// The node's `node.id`.
    pub id: i32,
    /// The id of the node's metadata directory. It distinguishes two disks that had the same node id (KIP-853).
    pub directory_id: Uuid,
    /// The node's end offset in the metadata log; -1 if unknown.
    pub log_end_offset: i64,
    /// When the node was last caught up with the leader, in milliseconds since 1970; -1 if unknown.
    pub last_caught_up_ms: i64,
}

/// Topic name of the metadata log.
const METADATA_TOPIC: &str = "__cluster_metadata";

impl Quorum {
    /// Creates the request for the quorum's state.
    pub fn request() -> DescribeQuorumRequest {
        let partition = PartitionData { partition_index: 0, ..PartitionData::default() };
        let topic = TopicData {
            topic_name: Str::from_static(METADATA_TOPIC),
            partitions: vec![partition],
            ..TopicData::default()
        };
        DescribeQuorumRequest { topics: vec![topic], ..Default::default() }
    }

    /// Reads the quorum's state from a response.
    ///
    /// # Errors
    /// The error in the response.
    pub fn from_response(response: DescribeQuorumResponse) -> Result<Quorum> {
        check(&response)?;
        let mut partitions = response.topics.into_iter().flat_map(|topic| topic.partitions);
        let partition = partitions.next().ok_or_else(|| Error::answer(-1, doing(), None))?;
        let nodes = response.nodes.into_iter();
        Ok(Quorum {
            leader_id: partition.leader_id,
            leader_epoch: partition.leader_epoch,
            high_watermark: partition.high_watermark,
            voters: partition.current_voters.into_iter().map(replica).collect(),
            observers: partition.observers.into_iter().map(replica).collect(),
            addresses: nodes
                .map(|node| (node.node_id, node.listeners.iter().map(address).collect()))
                .collect_map(),
        })
    }
}

fn doing() -> String {
    "describe the metadata quorum".to_owned()
}

fn check(response: &DescribeQuorumResponse) -> Result<()> {
    Error::check(response.error_code, doing, response.error_message.as_deref())?;
    let mut partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
    partitions.try_for_each(|partition| {
        Error::check(partition.error_code, doing, partition.error_message.as_deref())
    })
}

impl<E: Env> Admin<E> {
    /// Requests the cluster's id, brokers and controller. The topics in the result are those known before.
    ///
    /// # Errors
    /// If no broker answers.
    pub async fn describe_cluster(&self) -> Result<Arc<Cluster>> {
        self.client.metadata(Some(&[])).await
    }

    /// Lists all registered brokers, including those that do not serve clients.
    ///
    /// # Errors
    /// If no broker answers.
    pub async fn describe_brokers(&self) -> Result<ClusterDescription> {
        compile_once(async move {
            // Before version 2, the response contains only brokers that serve clients.
            let include_fenced_brokers = self.client.version::<DescribeClusterRequest>(Target::Any);
            let include_fenced_brokers = include_fenced_brokers.await? >= 2;
            let request = DescribeClusterRequest { include_fenced_brokers, ..Default::default() };
            let answered = self.client.retry(Target::Any, &request, |response| {
                let message = response.error_message.as_deref();
                Error::check(response.error_code, || "describe the cluster".to_owned(), message)
            });
            let response = answered.await?;
            let mut brokers: Vec<BrokerListing> = response
                .brokers
                .into_iter()
                .map(|broker| BrokerListing {
                    id: broker.broker_id,
                    host: broker.host,
                    port: broker.port,
                    rack: broker.rack,
                    fenced: broker.is_fenced,
                })
                .collect();
            brokers.indirect_sort_by_key(|broker| broker.id);
            Ok(ClusterDescription { cluster_id: response.cluster_id, brokers })
        })
        .await
    }

    /// Requests the state of the metadata quorum.
    ///
    /// # Errors
    /// If there is no leader, or no broker answers.
    pub async fn describe_quorum(&self) -> Result<Quorum> {
        let request = Quorum::request();
        let answered = self.client.retry(Target::Any, &request, check);
        Quorum::from_response(answered.await?)
    }

    /// Removes a voter from the metadata quorum (KIP-853). Returns when the other voters have agreed.
    ///
    /// # Errors
    /// The error that the quorum returns: UNSUPPORTED_VERSION while `kraft.version` is 0, VOTER_NOT_FOUND.
    pub async fn remove_voter(&self, id: i32, directory_id: Uuid) -> Result<()> {
        let request = RemoveRaftVoterRequest {
            cluster_id: None,
            voter_id: id,
            voter_directory_id: directory_id,
            ..RemoveRaftVoterRequest::default()
        };
        let answered = self.client.retry(Target::Controller, &request, |response| {
            let message = response.error_message.as_deref();
            Error::check(response.error_code, || format!("remove voter {id}"), message)
        });
        answered.await.map(|_| ())
    }

    /// Removes the registration of a broker that will not come back. Its replicas stay in the lists of their
    /// partitions.
    ///
    /// # Errors
    /// The error that the controller returns, such as BROKER_ID_NOT_REGISTERED.
    pub async fn unregister_broker(&self, id: i32) -> Result<()> {
        let request = UnregisterBrokerRequest { broker_id: id, ..Default::default() };
        let answered = self.client.retry(Target::Controller, &request, |response| {
            let message = response.error_message.as_deref();
            Error::check(response.error_code, || format!("unregister broker {id}"), message)
        });
        answered.await.map(|_| ())
    }
}

fn replica(state: ReplicaState) -> QuorumReplica {
    QuorumReplica {
        id: state.replica_id,
        directory_id: state.replica_directory_id,
        log_end_offset: state.log_end_offset,
        last_caught_up_ms: state.last_caught_up_timestamp,
    }
}

fn address(listener: &Listener) -> String {
    match listener.host.contains(':') {
        true => format!("[{}]:{}", listener.host, listener.port),
        false => format!("{}:{}", listener.host, listener.port),
    }
}
