//! Plans which replicas to move: gives the cluster's state to the balancer (`ottla_metadata::balance`) and names its
//! proposals. Moves nothing.

use std::collections::{BTreeMap, BTreeSet};

use ottla_client::admin::{BrokerListing, NodeContact, Reassignment};
use ottla_client::cluster::Cluster;
use ottla_client::{Admin, TopicPartition};
use ottla_env::os::OsEnv;
use ottla_metadata::balance::{self, BrokerView};
use ottla_metadata::image::PartitionId;
use serde_json::{Value, json};

use super::{CommandResult, Failure, table};

/// How often the cluster's state is read again because somebody else moves replicas meanwhile.
const LOOKS_MAX: usize = 20;

/// A partition that should have other replicas, or the same ones in another order.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct PartitionMove {
    pub(super) partition: TopicPartition,
    pub(super) from: Vec<i32>,
    pub(super) to: Vec<i32>,
    /// Replicas that have to be copied.
    pub(super) copies: usize,
}

/// Proposed moves.
pub(super) struct MovePlan {
    pub(super) moves: Vec<PartitionMove>,
    /// Brokers that get no replicas because they did not answer.
    pub(super) silent: BTreeSet<i32>,
}

/// Proposes moves that empty the `leaving` nodes and give all others equal shares. At most `copies_max` replicas are
/// copied per call; the next call proposes more.
pub(super) async fn propose(
    admin: &Admin<OsEnv>,
    leaving: &BTreeSet<i32>,
    copies_max: usize,
) -> CommandResult<MovePlan> {
    let (closed, mut silent) = closed(admin).await?;
    silent.retain(|id| !leaving.contains(id));
    let brokers = admin.describe_brokers().await?.brokers;
    for _ in 0..LOOKS_MAX {
        // Topics and moves come in two responses. If a move began or ended in between, a replica that is being removed
        // would count as one that stays.
        let before = admin.list_reassignments().await?;
        let topics = admin.list_topics().await?;
        if admin.list_reassignments().await? == before {
            let moves = moves(&brokers, &topics, &before, leaving, &closed, copies_max);
            return Ok(MovePlan { moves, silent });
        }
    }
    let text = "somebody else keeps moving replicas; run this again when that is done";
    Err(Failure::Other(text.to_owned()))
}

/// Nodes that keep their replicas and get no new ones: decommissioned nodes, and nodes that do not answer. Returns the
/// latter also by themselves.
async fn closed(admin: &Admin<OsEnv>) -> CommandResult<(BTreeSet<i32>, BTreeSet<i32>)> {
    let (mut closed, mut silent) = (BTreeSet::new(), BTreeSet::new());
    // A node without an address is not registered.
    for node in admin.cluster_status().await?.nodes.iter().filter(|node| node.address.is_some()) {
        match &node.broker {
            Some(broker) if broker.contact != NodeContact::Answers => silent.insert(node.id),
            Some(broker) if broker.is_closed => closed.insert(node.id),
            _ => continue,
        };
    }
    closed.extend(&silent);
    Ok((closed, silent))
}

fn moves(
    brokers: &[BrokerListing],
    topics: &Cluster,
    moving: &BTreeMap<TopicPartition, Reassignment>,
    leaving: &BTreeSet<i32>,
    closed: &BTreeSet<i32>,
    copies_max: usize,
) -> Vec<PartitionMove> {
    let mut view = balance::BalanceView::default();
    for broker in brokers {
        let is_leaving = leaving.contains(&broker.id);
        let takes_replicas = !broker.fenced && !is_leaving && !closed.contains(&broker.id);
        let rack = broker.rack.clone();
        view.brokers.insert(broker.id, BrokerView { rack, takes_replicas, is_leaving });
    }
    let mut names = BTreeMap::new();
    for topic in topics.topics.values() {
        for partition in &topic.partitions {
            let id = PartitionId { topic_id: topic.id, partition: partition.index };
            let named = TopicPartition::new(topic.name.clone(), partition.index);
            // Plan with the state after the current moves.
            let removing = moving.get(&named).map(|moving| moving.removing.as_slice());
            let stays = |id: &&i32| !removing.is_some_and(|removing| removing.contains(id));
            view.partitions.insert(id, partition.replicas.iter().filter(stays).copied().collect());
            names.insert(id, named);
        }
    }
    let proposed = balance::propose(&view, copies_max);
    let moves = proposed.into_iter().map(|proposed| PartitionMove {
        partition: names[&proposed.partition].clone(),
        from: view.partitions[&proposed.partition].clone(),
        to: proposed.replicas,
        copies: proposed.copies,
    });
    moves.collect()
}

pub(super) fn text(moves: &[PartitionMove]) -> String {
    let mut table = table::table(&["PARTITION", "FROM", "TO", "COPIES"]);
    for proposed in moves {
        table.add_row([
            proposed.partition.to_string(),
            numbers(&proposed.from),
            numbers(&proposed.to),
            proposed.copies.to_string(),
        ]);
    }
    table::text(&table)
}

pub(super) fn json(proposed: &PartitionMove) -> Value {
    json!({
        "topic": &*proposed.partition.topic,
        "partition": proposed.partition.partition,
        "from": proposed.from,
        "to": proposed.to,
        "copies": proposed.copies,
    })
}

fn numbers(ids: &[i32]) -> String {
    ids.iter().map(i32::to_string).collect::<Vec<_>>().join(",")
}

#[cfg(test)]
mod tests {
    use ottla_client::cluster::{Partition, Topic};
    use ottla_protocol::{Str, Uuid};

    use super::*;

    const NOBODY: BTreeSet<i32> = BTreeSet::new();

    fn broker(id: i32) -> BrokerListing {
        let host = Str::from_static("h");
        BrokerListing { id, host, port: 9092, rack: None, fenced: false }
    }

    fn cluster(replicas: &[&[i32]]) -> Cluster {
        let partition = |(index, replicas): (i32, &&[i32])| Partition {
            index,
            leader: replicas[0],
            leader_epoch: 0,
            replicas: replicas.to_vec(),
            isr: replicas.to_vec(),
            offline: Vec::new(),
            error_code: 0,
        };
        let name = Str::from_static("t");
        let topic = Topic {
            name: name.clone(),
            id: Uuid([1; 16]),
            is_internal: false,
            error_code: 0,
            partitions: (0..).zip(replicas).map(partition).collect(),
        };
        Cluster { topics: BTreeMap::from([(name, topic)]), ..Cluster::default() }
    }

    #[test]
    fn a_node_that_leaves_gives_everything_away() {
        let topics = cluster(&[&[3, 1], &[1, 2], &[2, 3]]);
        let brokers = [broker(1), broker(2), broker(3)];
        let found =
            moves(&brokers, &topics, &BTreeMap::new(), &BTreeSet::from([3]), &NOBODY, usize::MAX);
        for id in [0, 2] {
            let of =
                |found: &&PartitionMove| found.partition == TopicPartition::new(Str::from("t"), id);
            let proposed = found.iter().find(of).unwrap();
            assert!(!proposed.to.contains(&3) && proposed.to.len() == 2, "{proposed:?}");
        }
    }

    /// Goal: replicas that a current move removes do not count, so the next move keeps the replication factor.
    #[test]
    fn a_move_under_way_adds_no_replica() {
        let topics = cluster(&[&[1, 2, 4, 3]]);
        let brokers = [1, 2, 3, 4, 5].map(broker);
        let under_way =
            Reassignment { replicas: vec![1, 2, 4, 3], adding: vec![4], removing: vec![3] };
        let moving = BTreeMap::from([(TopicPartition::new(Str::from("t"), 0), under_way)]);
        let leaving = BTreeSet::from([4]);
        let found = moves(&brokers, &topics, &moving, &leaving, &NOBODY, usize::MAX);
        assert_eq!(found.len(), 1);
        assert_eq!((found[0].to.len(), found[0].to.contains(&4)), (3, false), "{found:?}");
    }

    #[test]
    fn a_new_node_gets_its_share_and_a_balanced_cluster_stays() {
        let topics = cluster(&[&[1, 2], &[2, 1], &[1, 2]]);
        let two = [broker(1), broker(2)];
        let none = moves(&two, &topics, &BTreeMap::new(), &NOBODY, &NOBODY, usize::MAX);
        assert_eq!(none.iter().map(|found| found.copies).sum::<usize>(), 0, "{none:?}");
        let three = [broker(1), broker(2), broker(3)];
        let found = moves(&three, &topics, &BTreeMap::new(), &NOBODY, &NOBODY, usize::MAX);
        assert_eq!(found.iter().map(|found| found.copies).sum::<usize>(), 2, "{found:?}");
        // A decommissioned node is just as empty, and gets nothing.
        let closed = BTreeSet::from([3]);
        assert_eq!(moves(&three, &topics, &BTreeMap::new(), &NOBODY, &closed, usize::MAX), none);
    }
}
