//! Reassignments (KIP-455): started, completed by the ISR, cancelled and listed.

use ottla_protocol::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use ottla_protocol::messages::list_partition_reassignments_request::ListPartitionReassignmentsTopics;
use proptest::prelude::*;

use super::*;
use crate::controller::reassignment::{ReplicaChange, completed, reverted};

fn reassign_with(
    world: &mut World,
    topic: &str,
    replicas: Option<&[i32]>,
    allow_factor: bool,
) -> (ErrorCode, Option<String>) {
    let partition = ReassignablePartition {
        partition_index: 0,
        replicas: replicas.map(<[i32]>::to_vec),
        ..Default::default()
    };
    let topic = ReassignableTopic {
        name: Str::copy_from(topic),
        partitions: vec![partition],
        ..Default::default()
    };
    let request = AlterPartitionReassignmentsRequest {
        allow_replication_factor_change: allow_factor,
        topics: vec![topic],
        ..Default::default()
    };
    let ControllerReply::AlterPartitionReassignments(response) =
        world.run(ControllerCommand::AlterPartitionReassignments(request))
    else {
        panic!()
    };
    let answer = &response.responses[0].partitions[0];
    let message = answer.error_message.as_ref().map(ToString::to_string);
    (ErrorCode::from_code(answer.error_code).unwrap(), message)
}

pub(super) fn reassign(world: &mut World, replicas: Option<&[i32]>) -> ErrorCode {
    reassign_with(world, "t", replicas, true).0
}

/// A partition with its replicas, adding replicas and removing replicas.
type Moving = (i32, Vec<i32>, Vec<i32>, Vec<i32>);

fn listed(world: &mut World, named: Option<&[i32]>) -> Vec<Moving> {
    let topics = named.map(|partitions| {
        vec![ListPartitionReassignmentsTopics {
            name: "t".into(),
            partition_indexes: partitions.to_vec(),
            ..Default::default()
        }]
    });
    let request = ListPartitionReassignmentsRequest { topics, ..Default::default() };
    let ControllerReply::ListPartitionReassignments(response) =
        world.run(ControllerCommand::ListPartitionReassignments(request))
    else {
        panic!()
    };
    let partitions = response.topics.into_iter().flat_map(|topic| topic.partitions);
    partitions
        .map(|p| {
            (
                p.partition_index,
                p.replicas.to_vec(),
                p.adding_replicas.to_vec(),
                p.removing_replicas.to_vec(),
            )
        })
        .collect()
}

#[test]
fn new_replicas_are_added_before_old_ones_are_removed() {
    let mut world = World::cluster(5);
    world.topic_on("t", &[&[0, 1, 2]]);
    assert!(listed(&mut world, None).is_empty());
    assert_eq!(reassign(&mut world, Some(&[3, 4, 2])), ErrorCode::None);
    let moving = [(0, vec![3, 4, 2, 0, 1], vec![3, 4], vec![0, 1])];
    assert_eq!(listed(&mut world, None), moving);
    assert_eq!(listed(&mut world, Some(&[0, 7])), moving);
    assert!(listed(&mut world, Some(&[7])).is_empty());
    assert_eq!(world.led("t"), (0, vec![0, 1, 2], 0), "nothing else changes yet");
    assert_eq!(world.partition("t", 0).directories.len(), 5);
    // Only one of the two new replicas is in sync.
    assert_eq!(world.alter_isr("t", &[0, 1, 2, 3]), ErrorCode::None);
    assert_eq!(world.partition("t", 0).replicas.len(), 5);
    // Both are in sync. The leader is removed, and its response says that another broker leads.
    assert_eq!(world.alter_isr("t", &[0, 1, 2, 3, 4]), ErrorCode::NewLeaderElected);
    let partition = world.partition("t", 0);
    assert_eq!(partition.replicas.to_vec(), [3, 4, 2]);
    assert_eq!((partition.leader, partition.leader_epoch), (3, 1));
    assert_eq!(partition.isr.to_vec(), [2, 3, 4]);
    assert!(!partition.is_reassigning());
    assert!(listed(&mut world, None).is_empty());
}

#[test]
fn a_reassignment_without_new_replicas_completes_at_once() {
    let mut world = World::cluster(3);
    world.topic_on("t", &[&[0, 1, 2]]);
    assert_eq!(reassign(&mut world, Some(&[2, 0, 1])), ErrorCode::None);
    let partition = world.partition("t", 0);
    assert_eq!(
        (partition.replicas.to_vec(), partition.leader, partition.leader_epoch),
        (vec![2, 0, 1], 0, 0)
    );
    // A new leader epoch starts, so that the removed replica notices it.
    assert_eq!(reassign(&mut world, Some(&[0, 1])), ErrorCode::None);
    let partition = world.partition("t", 0);
    assert_eq!((partition.replicas.to_vec(), partition.isr.to_vec()), (vec![0, 1], vec![0, 1]));
    assert_eq!((partition.leader, partition.leader_epoch), (0, 1));
}

#[test]
fn a_reassignment_can_be_cancelled() {
    let mut world = World::cluster(4);
    world.topic_on("t", &[&[0, 1]]);
    assert_eq!(reassign(&mut world, None), ErrorCode::NoReassignmentInProgress);
    assert_eq!(reassign(&mut world, Some(&[2, 3])), ErrorCode::None);
    assert_eq!(world.alter_isr("t", &[0, 1, 2]), ErrorCode::None);
    assert_eq!(reassign(&mut world, None), ErrorCode::None);
    let partition = world.partition("t", 0);
    assert_eq!((partition.replicas.to_vec(), partition.isr.to_vec()), (vec![0, 1], vec![0, 1]));
    assert!(!partition.is_reassigning());
    assert_eq!((partition.leader, partition.leader_epoch), (0, 1));
    assert_eq!(partition.directories.len(), 2);
}

#[test]
fn cancelling_a_reassignment_must_not_lose_records() {
    let mut world = World::cluster(4);
    world.topic_on("t", &[&[0, 1]]);
    reassign(&mut world, Some(&[2, 3]));
    world.alter_isr("t", &[0, 1, 2]);
    world.lose(&[0, 1]);
    assert_eq!(world.led("t").1, [2]);
    let (code, message) = reassign_with(&mut world, "t", None, true);
    assert_eq!(code, ErrorCode::InvalidReplicaAssignment);
    assert_eq!(
        message.unwrap(),
        "Unable to revert partition assignment for t:0 because it would require an unclean leader \
         election. Wait until one of its old replicas is up and in sync."
    );
}

#[test]
fn invalid_reassignments_are_rejected() {
    let mut world = World::cluster(3);
    world.topic_on("t", &[&[0, 1]]);
    let code = |outcome: (ErrorCode, Option<String>)| outcome.0;
    assert_eq!(
        reassign_with(&mut world, "no", Some(&[0]), true),
        (ErrorCode::UnknownTopicOrPartition, Some("Unable to find a topic named no.".into()))
    );
    let invalid = ErrorCode::InvalidReplicaAssignment;
    assert_eq!(code(reassign_with(&mut world, "t", Some(&[]), true)), invalid);
    assert_eq!(code(reassign_with(&mut world, "t", Some(&[0, 0]), true)), invalid);
    assert_eq!(code(reassign_with(&mut world, "t", Some(&[0, 9]), true)), invalid);
    // KIP-860: the request can forbid a change of the replication factor.
    assert_eq!(
        reassign_with(&mut world, "t", Some(&[0, 1, 2]), false),
        (
            ErrorCode::InvalidReplicationFactor,
            Some("The replication factor is changed from 2 to 3".into())
        )
    );
    assert_eq!(code(reassign_with(&mut world, "t", Some(&[2, 1]), false)), ErrorCode::None);
    assert_eq!(code(reassign_with(&mut world, "t", Some(&[2, 0]), false)), ErrorCode::None);
}

/// Kafka's `PartitionReassignmentReplicas` and `PartitionReassignmentRevert`.
#[test]
fn lists_of_replicas() {
    assert_eq!(
        ReplicaChange::new(&[1, 2, 3], &[5, 3, 4]),
        ReplicaChange { replicas: vec![5, 3, 4, 1, 2], removing: vec![1, 2], adding: vec![4, 5] }
    );
    assert_eq!(completed(&[1, 2], &[], &[], &[1, 2]), None, "no reassignment is in progress");
    assert_eq!(
        completed(&[3, 1, 2], &[1, 2], &[3], &[1, 2]),
        None,
        "no remaining replica is in sync"
    );
    assert_eq!(completed(&[3, 4, 1], &[1], &[3, 4], &[1, 3]), None, "4 is missing");
    assert_eq!(completed(&[3, 1, 2], &[2], &[3], &[2, 3]), None, "1 is missing");
    assert_eq!(completed(&[3, 1], &[1], &[3], &[1, 3]), Some((vec![3], vec![3])));
    assert_eq!(completed(&[3, 1], &[], &[3], &[1, 3]), Some((vec![3, 1], vec![1, 3])));
    assert_eq!(reverted(&[3, 1, 2], &[3], &[1, 3]), (vec![1, 2], vec![1]));
    assert_eq!(reverted(&[3, 1, 2], &[3], &[3]), (vec![1, 2], vec![]));
}

#[test]
fn a_request_changes_a_partition_once() {
    let mut world = World::cluster(3);
    world.topic_on("t", &[&[0, 1]]);
    let to = |id| ReassignablePartition { replicas: Some(vec![id]), ..Default::default() };
    let partitions = vec![to(2), to(0)];
    let topic = ReassignableTopic { name: "t".into(), partitions, ..Default::default() };
    let request = AlterPartitionReassignmentsRequest { topics: vec![topic], ..Default::default() };
    let ControllerReply::AlterPartitionReassignments(response) =
        world.run(ControllerCommand::AlterPartitionReassignments(request))
    else {
        panic!()
    };
    let codes: Vec<i16> = response.responses[0].partitions.iter().map(|p| p.error_code).collect();
    assert_eq!(codes, [0, ErrorCode::InvalidRequest.code()]);
    assert_eq!(listed(&mut world, None), [(0, vec![2, 0, 1], vec![2], vec![0, 1])]);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(200))]

    /// Goal: reassignments never change the number of replicas, even if they overlap. Method: a partition
    /// with three replicas on six brokers is reassigned repeatedly. In between, replicas catch up or not,
    /// and some reassignments are cancelled. It has three replicas after each of them.
    #[test]
    fn reassignments_keep_the_number_of_replicas(
        steps in prop::collection::vec((0_u8..4, any::<[u8; 3]>()), 1..12)
    ) {
        let mut world = World::cluster(6);
        world.topic_on("t", &[&[0, 1, 2]]);
        for (step, picks) in steps {
            let partition = world.partition("t", 0);
            match step {
                // All replicas catch up.
                0 => drop(world.alter_isr("t", &partition.replicas)),
                1 if partition.is_reassigning() => {
                    prop_assert_eq!(reassign(&mut world, None), ErrorCode::None);
                }
                _ => {
                    let mut left: Vec<i32> = (0..6).collect();
                    let target = picks.map(|pick| left.remove(usize::from(pick) % left.len()));
                    let (code, _) = reassign_with(&mut world, "t", Some(&target), false);
                    prop_assert_eq!(code, ErrorCode::None);
                }
            }
            let partition = world.partition("t", 0);
            if !partition.is_reassigning() {
                prop_assert_eq!(partition.replicas.len(), 3, "{:?}", partition);
            }
            let stay = partition.replicas.iter().filter(|id| !partition.removing_replicas.contains(id));
            prop_assert_eq!(stay.count(), 3, "{:?}", partition);
        }
    }
}
