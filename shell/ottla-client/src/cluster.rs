//! Metadata of a cluster: brokers, topics and leaders. Plain values; [`crate::client`] requests them.

use std::collections::BTreeMap;

use ottla_protocol::messages::MetadataResponse;
use ottla_protocol::messages::metadata_response::{
    MetadataResponsePartition, MetadataResponseTopic,
};
use ottla_protocol::{Str, Uuid};
use ottla_trees::{CollectTree, IndirectSort};

/// A broker with the address that clients use.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Broker {
    /// The node's `node.id`.
    pub id: i32,
    /// The advertised host name or IP address, without brackets.
    pub host: Str,
    /// The advertised TCP port.
    pub port: i32,
    /// The broker's `broker.rack`, if it has one.
    pub rack: Option<Str>,
}

impl Broker {
    /// "host:port", with brackets around an IPv6 address.
    pub fn address(&self) -> String {
        if self.host.contains(':') {
            format!("[{}]:{}", self.host, self.port)
        } else {
            format!("{}:{}", self.host, self.port)
        }
    }
}

/// A partition and its leader.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Partition {
    /// The partition's number in its topic, from 0.
    pub index: i32,
    /// The node id of the leader; -1 if there is none.
    pub leader: i32,
    /// Rises with each change of the leader; -1 if the broker does not report it.
    pub leader_epoch: i32,
    /// The brokers that have a replica. The first is the preferred leader.
    pub replicas: Vec<i32>,
    /// The brokers whose replicas are in sync.
    pub isr: Vec<i32>,
    /// The brokers whose replicas are offline, because the broker or its log directory is down.
    pub offline: Vec<i32>,
    /// 0, or Kafka's error code for the partition, such as LEADER_NOT_AVAILABLE.
    pub error_code: i16,
}

/// A topic and its partitions in order.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Topic {
    /// The name by which clients address the topic.
    pub name: Str,
    /// The topic id (KIP-516). A topic that is deleted and created again gets a new one.
    pub id: Uuid,
    /// The topic belongs to the cluster itself, as `__consumer_offsets` does.
    pub is_internal: bool,
    /// 0, or the reason why the topic is not available.
    pub error_code: i16,
    /// The partitions, in the order of their numbers.
    pub partitions: Vec<Partition>,
}

/// Metadata of a cluster, as of the last responses.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Cluster {
    /// `None` until a broker has reported the id.
    pub cluster_id: Option<Str>,
    /// The node that the last Metadata response named as controller. With KRaft it is a broker that forwards requests.
    pub controller_id: i32,
    /// The live brokers, by node id.
    pub brokers: BTreeMap<i32, Broker>,
    /// The topics that the client has asked for, by name. An entry may hold only an error code.
    pub topics: BTreeMap<Str, Topic>,
}

impl Cluster {
    /// Creates the metadata from one response.
    pub fn from_response(response: MetadataResponse) -> Cluster {
        let mut cluster = Cluster::default();
        cluster.update(response);
        cluster
    }

    /// Updates the metadata with a response. Replaces all brokers and the topics in the response; other topics stay. A partition
    /// also stays if it is known with a later leader epoch: the broker that answered may have outdated metadata, and may even
    /// believe that it is still the leader (KIP-320).
    pub(crate) fn update(&mut self, response: MetadataResponse) {
        self.cluster_id = response.cluster_id;
        self.controller_id = response.controller_id;
        let brokers = response.brokers.into_iter().map(|broker| {
            let known = Broker {
                id: broker.node_id,
                host: broker.host,
                port: broker.port,
                rack: broker.rack,
            };
            (known.id, known)
        });
        self.brokers = brokers.collect_map();
        for topic in response.topics {
            if let Some(mut topic) = Topic::from_response(topic) {
                if let Some(known) = self.topics.remove(&topic.name) {
                    topic.keep_later(known);
                }
                self.topics.insert(topic.name.clone(), topic);
            }
        }
    }

    /// Removes a partition's leader until the next update.
    pub(crate) fn forget_epoch(&mut self, topic: &str, partition: i32) {
        if let Some(topic) = self.topics.get_mut(topic)
            && let Some(at) = topic.place_of(partition)
        {
            topic.partitions[at].leader = -1;
            topic.partitions[at].leader_epoch = -1;
        }
    }

    /// Finds an existing topic.
    pub fn topic(&self, name: &str) -> Option<&Topic> {
        self.topics.get(name).filter(|topic| topic.error_code == 0)
    }

    /// Returns the leader of a partition and its leader epoch.
    pub fn leader(&self, topic: &str, partition: i32) -> Option<(i32, i32)> {
        let topic = self.topic(topic)?;
        let found = topic.partition(partition)?;
        (found.leader >= 0).then_some((found.leader, found.leader_epoch))
    }
}

impl Topic {
    /// Finds a partition by its number.
    pub fn partition(&self, index: i32) -> Option<&Partition> {
        self.place_of(index).map(|at| &self.partitions[at])
    }

    /// A partition's position in the list equals its number, unless the broker has left some partitions out.
    fn place_of(&self, index: i32) -> Option<usize> {
        let is_it = |partition: &Partition| partition.index == index;
        let usual = usize::try_from(index).ok();
        let usual = usual.filter(|at| self.partitions.get(*at).is_some_and(is_it));
        usual.or_else(|| self.partitions.iter().position(is_it))
    }

    /// Keeps partitions of `known` that have a later leader epoch, if it is the same topic.
    fn keep_later(&mut self, known: Topic) {
        if known.id != self.id || self.error_code != 0 {
            return;
        }
        for partition in known.partitions {
            let current = self.place_of(partition.index).map(|at| &mut self.partitions[at]);
            if let Some(current) = current
                && current.leader_epoch < partition.leader_epoch
            {
                *current = partition;
            }
        }
    }

    fn from_response(topic: MetadataResponseTopic) -> Option<Topic> {
        let mut partitions: Vec<Partition> =
            topic.partitions.into_iter().map(Partition::from_response).collect();
        partitions.indirect_sort_by_key(|partition| partition.index);
        Some(Topic {
            name: topic.name?,
            id: topic.topic_id,
            is_internal: topic.is_internal,
            error_code: topic.error_code,
            partitions,
        })
    }
}

impl Partition {
    fn from_response(partition: MetadataResponsePartition) -> Partition {
        Partition {
            index: partition.partition_index,
            leader: partition.leader_id,
            leader_epoch: partition.leader_epoch,
            replicas: partition.replica_nodes,
            isr: partition.isr_nodes,
            offline: partition.offline_replicas,
            error_code: partition.error_code,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn answer(topic_id: Uuid, leaders: &[(i32, i32)]) -> MetadataResponse {
        let partition =
            |(index, (leader_id, leader_epoch)): (i32, &(i32, i32))| MetadataResponsePartition {
                partition_index: index,
                leader_id: *leader_id,
                leader_epoch: *leader_epoch,
                ..MetadataResponsePartition::default()
            };
        let topic = MetadataResponseTopic {
            name: Some(Str::from("t")),
            topic_id,
            partitions: (0..).zip(leaders).map(partition).collect(),
            ..MetadataResponseTopic::default()
        };
        MetadataResponse { topics: vec![topic], ..MetadataResponse::default() }
    }

    #[test]
    fn a_leader_is_not_replaced_by_an_earlier_one() {
        let one = Uuid::from_random([1; 16]);
        let other = Uuid::from_random([2; 16]);
        let mut cluster = Cluster::default();
        cluster.update(answer(one, &[(1, 3), (1, 3)]));
        // This response comes from a broker with outdated metadata.
        cluster.update(answer(one, &[(2, 2), (2, 4)]));
        assert_eq!(cluster.leader("t", 0), Some((1, 3)));
        assert_eq!(cluster.leader("t", 1), Some((2, 4)));
        // The leader epochs of a recreated topic begin at 0 again.
        cluster.update(answer(other, &[(3, 0)]));
        assert_eq!(cluster.leader("t", 0), Some((3, 0)));
        assert_eq!(cluster.leader("t", 1), None);
    }
}
