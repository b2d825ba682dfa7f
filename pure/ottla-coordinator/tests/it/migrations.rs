//! Groups that move between the classic protocol and that of KIP-848 while their members keep consuming.

use bytes::Bytes;
use ottla_coordinator::group::classic::GroupState;
use ottla_protocol::messages::consumer_protocol_assignment::TopicPartition;
use ottla_protocol::messages::{
    ConsumerProtocolAssignment, ConsumerProtocolSubscription, JoinGroupRequest,
    consumer_protocol_subscription,
};
use ottla_protocol::{Encoder, ErrorCode, Message, Str};

use crate::consumer_groups::{beat, code, join, partitions, world};
use crate::world::{GROUP, World, error, join_request, sync_request};

fn embedded<M: Message>(message: &M) -> Bytes {
    let mut encoder = Encoder::new();
    encoder.put_i16(1);
    message.encode(&mut encoder, 1).unwrap();
    encoder.into_bytes()
}

pub(crate) fn classic_join(member_id: &str) -> JoinGroupRequest {
    let subscription =
        ConsumerProtocolSubscription { topics: vec![Str::from("t")], ..Default::default() };
    let mut request = join_request(member_id, None);
    request.protocols[0].metadata = embedded(&subscription);
    request
}

/// The subscription of a member that has these partitions of topic `t`.
pub(crate) fn owning(partitions: &[i32]) -> Bytes {
    let topic = Str::from("t");
    let partitions = partitions.to_vec();
    embedded(&ConsumerProtocolSubscription {
        topics: vec![topic.clone()],
        owned_partitions: vec![consumer_protocol_subscription::TopicPartition {
            topic,
            partitions,
        }],
        ..Default::default()
    })
}

/// An assignment of partitions of topic `t`.
pub(crate) fn share(partitions: &[i32]) -> Bytes {
    let topic = TopicPartition { topic: Str::from("t"), partitions: partitions.to_vec() };
    let assigned_partitions = vec![topic];
    embedded(&ConsumerProtocolAssignment { assigned_partitions, ..Default::default() })
}

/// A stable classic group with one member for each list of partitions in `shares`. Returns its generation and the ids.
pub(crate) fn classic_group(world: &mut World, shares: &[&[i32]]) -> (i32, Vec<Str>) {
    let mut joins: Vec<_> = shares.iter().map(|_| world.join(3, classic_join(""))).collect();
    if shares.len() > 1 {
        // The second member makes the first one join again.
        let first = world.joined(joins[0]).unwrap().member_id;
        joins[0] = world.join(3, classic_join(&first));
    }
    let joined: Vec<_> = joins.into_iter().map(|token| world.joined(token).unwrap()).collect();
    let ids: Vec<Str> = joined.iter().map(|joined| joined.member_id.clone()).collect();
    let generation = joined[0].generation_id;
    let given: Vec<(&str, &str)> = ids.iter().map(|id| (id.as_str(), "")).collect();
    let mut sync = sync_request(&joined[0].leader, generation, &given);
    for (assignment, partitions) in sync.assignments.iter_mut().zip(shares) {
        assignment.assignment = share(partitions);
    }
    world.sync(sync);
    assert_eq!(world.state(), Some(GroupState::Stable));
    (generation, ids)
}

/// Goal: a classic group takes a member of the new protocol, and is a classic group again when that one has left.
#[test]
fn a_group_changes_its_protocol_and_back() {
    let mut world = world();
    let (generation, ids) = classic_group(&mut world, &[&[0, 1, 2, 3]]);
    let member_id = &ids[0];
    let new = world.beat(join("n"));
    assert_eq!(code(&new), ErrorCode::None, "{:?}", new.error_message);
    assert!(partitions(new.assignment).is_empty());
    world.restart();
    assert_eq!(world.heartbeat(member_id, generation), ErrorCode::RebalanceInProgress);
    // An eager consumer gives up everything before it joins.
    let token = world.join(3, classic_join(member_id));
    let rejoined = world.joined(token).unwrap();
    assert_eq!(error(rejoined.error_code), ErrorCode::None);
    let token = world.sync(sync_request(member_id, rejoined.generation_id, &[]));
    assert_eq!(world.synced(token).unwrap().assignment, share(&[0, 1]));
    assert_eq!(partitions(world.beat(beat("n", new.member_epoch, None)).assignment), [2, 3]);

    world.beat(beat("n", -1, None));
    assert!(world.shard.hard().consumer_group(GROUP).is_none());
    let group = world.soft.group(GROUP).unwrap();
    assert_eq!(group.state(), GroupState::PreparingRebalance);
    // The partitions of the member that left must get an owner, also if the coordinator moves now.
    world.restart();
    let heartbeat = world.heartbeat(member_id, rejoined.generation_id);
    assert_eq!(heartbeat, ErrorCode::RebalanceInProgress);
    let token = world.join(3, classic_join(member_id));
    let leader = world.joined(token).unwrap();
    assert_eq!((leader.leader, leader.members.len()), (member_id.clone(), 1));
}

/// Goal: a group stays as it is if its own assignor gives partitions to several members, because no consumer group can
/// have that.
#[test]
fn a_group_that_shares_partitions_is_not_upgraded() {
    let mut world = world();
    let (generation, ids) = classic_group(&mut world, &[&[0, 1, 2, 3], &[0, 1, 2, 3]]);
    let refused = world.beat(join("n"));
    assert_eq!(code(&refused), ErrorCode::GroupIdNotFound);
    assert!(refused.error_message.unwrap().contains("to several members"));
    assert_eq!(world.heartbeat(&ids[0], generation), ErrorCode::None);
}

/// Goal: when a topic was recreated with fewer partitions, the upgraded group drops the partitions that no longer exist.
#[test]
fn partitions_that_do_not_exist_are_not_taken_over() {
    let mut world = world();
    classic_group(&mut world, &[&[0, 4, 9], &[1, -1, 5]]);
    let new = world.beat(join("n"));
    assert_eq!(code(&new), ErrorCode::None, "{:?}", new.error_message);
    assert_eq!(partitions(new.assignment), [2, 3]);
    let group = world.shard.hard().consumer_group(GROUP).unwrap();
    let owned = group.members().flat_map(|m| m.assigned.values()).flat_map(|owned| owned.keys());
    let mut owned: Vec<i32> = owned.copied().collect();
    owned.sort_unstable();
    assert_eq!(owned, [0, 1, 2, 3]);
}
