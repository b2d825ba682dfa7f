//! The problems that are reported in typical failures. The tests make up the nodes' responses and run no cluster.

use std::collections::BTreeMap;

use ottla_protocol::{Str, Uuid};

use super::super::ask::{ClusterAnswers, NodeAnswers};
use super::super::view;
use super::*;
use crate::admin::{BrokerListing, Quorum, QuorumReplica, Reassignment};
use crate::cluster::{Cluster, Partition, Topic};
use crate::topic_partition::TopicPartition;

/// Three voters, each leading one of three partitions; `min.insync.replicas` is 2.
fn answers() -> ClusterAnswers {
    let ids = [1, 2, 3];
    let broker = |id| {
        let host = Str::from_static("h");
        BrokerListing { id, host, port: 9090 + id, rack: None, fenced: false }
    };
    let voter = |id| QuorumReplica {
        id,
        directory_id: Uuid::default(),
        log_end_offset: 50,
        last_caught_up_ms: 0,
    };
    let quorum = Quorum {
        leader_id: 1,
        leader_epoch: 1,
        high_watermark: 50,
        voters: ids.map(voter).to_vec(),
        observers: Vec::new(),
        addresses: BTreeMap::new(),
    };
    let partition = |(index, replicas): (i32, [i32; 3])| Partition {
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
        partitions: (0..).zip([[1, 2, 3], [2, 3, 1], [3, 1, 2]]).map(partition).collect(),
    };
    let contact = Some(NodeContact::Answers);
    ClusterAnswers {
        cluster_id: "c".to_owned(),
        brokers: ids.map(broker).to_vec(),
        nodes: ids
            .map(|id| (id, NodeAnswers { contact: contact.clone(), ..NodeAnswers::default() }))
            .into(),
        topics: Cluster { topics: BTreeMap::from([(name.clone(), topic)]), ..Cluster::default() },
        quorum: Some(quorum),
        moving: BTreeMap::new(),
        slow: Vec::new(),
        balancer_findings: Vec::new(),
        findings: Default::default(),
        controller_builds: BTreeMap::new(),
        min_insync: BTreeMap::from([(name, 2)]),
    }
}

fn partitions(answers: &mut ClusterAnswers) -> &mut Vec<Partition> {
    &mut answers.topics.topics.get_mut("t").unwrap().partitions
}

/// The node is down, and the controller has fenced it.
fn fence(answers: &mut ClusterAnswers, id: i32) {
    answers.brokers.iter_mut().find(|broker| broker.id == id).unwrap().fenced = true;
    for partition in partitions(answers) {
        partition.isr.retain(|member| *member != id);
        if partition.leader == id {
            partition.leader = partition.isr.first().copied().unwrap_or(-1);
        }
    }
}

fn contact(answers: &mut ClusterAnswers, id: i32, contact: NodeContact) {
    answers.nodes.get_mut(&id).unwrap().contact = Some(contact);
}

/// The problems as "problem: places", and the notes.
fn report(answers: ClusterAnswers) -> (Vec<String>, Vec<String>) {
    let view = view::view(answers);
    let problem =
        |problem: ClusterProblem| format!("{}: {}", problem.problem, problem.places.join(","));
    (problems(&view).into_iter().map(problem).collect(), notes(&view))
}

const NOTHING: [&str; 0] = [];

#[test]
fn all_is_well() {
    assert_eq!(report(answers()), (vec![], vec![]));
}

#[test]
fn one_node_is_killed_or_stopped() {
    // The controller has not noticed: in the metadata, the node is still alive.
    let mut killed = answers();
    contact(&mut killed, 2, NodeContact::Gone);
    let at_once = [
        "partitions are led by a node that does not answer: t-1",
        "partitions are under-replicated: t-0,t-1,t-2",
    ];
    assert_eq!(report(killed).0, [&at_once[..], &["nodes are down: 2"]].concat());
    let mut stopped = answers();
    stopped.nodes.remove(&2);
    let silent = "nodes do not answer: stopped, hanging or cut off: 2";
    assert_eq!(report(stopped).0, [&at_once[..], &[silent]].concat());
    let mut fenced = answers();
    fenced.nodes.remove(&2);
    fence(&mut fenced, 2);
    assert_eq!(
        report(fenced).0,
        ["partitions are under-replicated: t-0,t-1,t-2", "nodes are down: 2"]
    );
}

/// Goal: the failure of two of three nodes is reported, although the remaining node has no controller and its metadata is from
/// before the failure.
#[test]
fn two_of_three_are_gone() {
    let mut answers = answers();
    contact(&mut answers, 1, NodeContact::Gone);
    contact(&mut answers, 2, NodeContact::Gone);
    answers.quorum = None;
    assert_eq!(
        report(answers).0,
        [
            "partitions refuse acks=all: too few replicas in sync: t-2",
            "partitions are led by a node that does not answer: t-0,t-1",
            "partitions are under-replicated: t-0,t-1,t-2",
            "the metadata quorum has no leader that answers: __cluster_metadata-0",
            "nodes are down: 1,2",
        ]
    );
}

#[test]
fn a_topic_is_below_its_min_insync_replicas() {
    let mut answers = answers();
    partitions(&mut answers)[0].isr = vec![1];
    partitions(&mut answers)[1].isr = vec![2, 3];
    assert_eq!(
        report(answers).0,
        [
            "partitions refuse acks=all: too few replicas in sync: t-0",
            "partitions are under-replicated: t-0,t-1",
        ]
    );
}

/// Goal: the leader lists the node's old disk as voter and the new one as observer, or the reverse once the node has
/// joined again. Only the first is a problem.
#[test]
fn a_voter_has_a_new_disk() {
    let with_observer_at = |last_caught_up_ms| {
        let mut answers = answers();
        let quorum = answers.quorum.as_mut().unwrap();
        quorum.voters.iter_mut().for_each(|voter| voter.last_caught_up_ms = 100);
        let directory_id = Uuid::ONE;
        quorum.observers.push(QuorumReplica {
            id: 3,
            directory_id,
            log_end_offset: 50,
            last_caught_up_ms,
        });
        report(answers).0
    };
    let cure = "start them with controller.quorum.auto.join.enable=true";
    assert_eq!(with_observer_at(101), [format!("voters cannot vote on a new disk: {cure}: 3")]);
    assert_eq!(with_observer_at(99), NOTHING);
}

/// Goal: a controller that is no broker is reported within seconds, although it lacks only a few records.
#[test]
fn a_voter_has_stopped_fetching() {
    let mut answers = answers();
    let voters = &mut answers.quorum.as_mut().unwrap().voters;
    let gone = QuorumReplica { id: 9, log_end_offset: 38, ..voters[0].clone() };
    voters.iter_mut().for_each(|voter| voter.last_caught_up_ms = 6_000);
    voters.push(gone);
    assert_eq!(report(answers).0, ["voters are behind or gone: 9"]);
}

#[test]
fn a_planned_move_is_no_problem() {
    let mut answers = answers();
    answers.nodes.get_mut(&3).unwrap().is_closed = true;
    answers.nodes.insert(4, answers.nodes[&1].clone());
    let fourth = BrokerListing { id: 4, ..answers.brokers[0].clone() };
    answers.brokers.push(fourth);
    let moving = &mut partitions(&mut answers)[0];
    moving.replicas = vec![1, 2, 4, 3];
    let under_way = Reassignment { replicas: vec![1, 2, 4, 3], adding: vec![4], removing: vec![3] };
    answers.moving.insert(TopicPartition::new(Str::from_static("t"), 0), under_way);
    let (problems, notes) = report(answers);
    assert_eq!(problems, NOTHING);
    assert_eq!(
        notes,
        [
            "replicas of 1 partition are being moved, as requested",
            "node 3 is decommissioned and still holds 3 replicas",
        ]
    );
}

#[test]
fn disks_are_full_or_gone() {
    let mut answers = answers();
    let dir = |path: &str, is_offline, space| LogDirStatus {
        path: path.to_owned(),
        is_offline,
        space,
        scrub: None,
    };
    answers.nodes.get_mut(&1).unwrap().log_dirs = vec![
        dir("/much", false, Some((11 << 30, 1 << 40))),
        dir("/little", false, Some((12 << 20, 400 << 20))),
        dir("/none", false, Some((0, 400 << 20))),
        dir("/small", false, Some((300 << 20, 400 << 20))),
    ];
    answers.nodes.get_mut(&3).unwrap().log_dirs = vec![dir("/gone", true, None)];
    assert_eq!(
        report(answers).0,
        [
            "log directories reject records: 1:/none (0% free)",
            "log directories are offline: 3:/gone",
            "disks are nearly full: 1:/little (3% free)"
        ]
    );
}

/// Goal: if no advertised address works from here, the report does not blame the partitions.
#[test]
fn no_advertised_address_is_reachable() {
    let mut answers = answers();
    answers.nodes.clear();
    assert_eq!(report(answers).0, ["nodes do not answer: stopped, hanging or cut off: 1,2,3"]);
}

/// Goal: the leader of the quorum lists a removed broker as an observer for minutes, but it is no node of the cluster.
#[test]
fn a_removed_broker_is_no_controller() {
    let fourth = |age_ms: i64, replicas: &[i32]| {
        let mut answers = answers();
        partitions(&mut answers)[0].replicas.extend(replicas);
        let quorum = answers.quorum.as_mut().unwrap();
        quorum.observers.push(QuorumReplica { id: 4, ..quorum.voters[0].clone() });
        quorum.voters.iter_mut().for_each(|voter| voter.last_caught_up_ms = age_ms);
        view::view(answers).nodes.get(3).map(|node| format!("{} {}", node.role(), node.state()))
    };
    assert_eq!(fourth(3_000, &[]), None);
    assert_eq!(fourth(500, &[]).unwrap(), "observer -");
    assert_eq!([500, 3_000].map(|age_ms| fourth(age_ms, &[4]).unwrap()), ["broker down"; 2]);
}

#[test]
fn the_cure_for_a_lost_disk_is_named_only_while_its_broker_is_up() {
    let lost = |is_up: bool| {
        let mut answers = answers();
        let only = &mut partitions(&mut answers)[2];
        (only.leader, only.replicas, only.isr, only.offline) = (-1, vec![3], vec![], vec![3]);
        if !is_up {
            fence(&mut answers, 3);
        }
        let (problems, _) = report(answers);
        problems.into_iter().find(|line| line.contains("elect --unclean"))
    };
    let cure = format!("partitions have lost their disks: {}: t-2", health::LOST_DISKS_CURE);
    assert_eq!([lost(true), lost(false)], [Some(cure), None]);
}
