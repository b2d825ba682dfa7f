//! The heartbeats of one member, without a network.

use std::sync::Arc;

use ottla_env::MonoTime;
use ottla_protocol::Uuid;
use ottla_protocol::messages::consumer_group_heartbeat_response::{Assignment, TopicPartitions};
use tokio::sync::Notify;

use super::*;
use crate::consumer::coordinated::state::PartitionsById;

const TOPIC: Uuid = Uuid::from_random([7; 16]);

fn profile() -> MemberProfile {
    MemberProfile {
        group: Str::from("g"),
        instance_id: None,
        rack: None,
        rebalance_timeout: Duration::from_secs(60),
        assignor: None,
    }
}

fn member(topics: WantedTopics) -> SharedMember {
    SharedMember::new(Str::from("m"), topics, MonoTime::default(), Arc::new(Notify::new()))
}

fn named() -> WantedTopics {
    WantedTopics::Named(vec![Str::from("t")])
}

/// Sends a heartbeat. Its response assigns these partitions, if any are given.
fn beat(member: &SharedMember, assigned: Option<&[i32]>) -> ConsumerGroupHeartbeatRequest {
    let (request, reported) = member.with(|fields| next_request(&profile(), fields));
    let topic = |partitions: &[i32]| TopicPartitions {
        topic_id: TOPIC,
        partitions: partitions.to_vec(),
        ..Default::default()
    };
    let assignment = assigned.map(|partitions| Assignment {
        topic_partitions: vec![topic(partitions)],
        ..Default::default()
    });
    let answer =
        ConsumerGroupHeartbeatResponse { member_epoch: 1, assignment, ..Default::default() };
    member.with(|fields| react(&profile(), fields, reported, answer));
    request
}

/// Takes over the current assignment, as a poll does.
fn take_over(member: &SharedMember) -> PartitionsById {
    let (target, number) = member.target();
    member.confirm(target.clone(), number);
    target
}

/// Goal: the coordinator learns that a partition is not read, also if it was assigned and revoked between two polls.
#[test]
fn a_revocation_between_two_polls_is_confirmed() {
    let member = member(named());
    beat(&member, Some(&[0]));
    take_over(&member);
    assert!(beat(&member, None).topic_partitions.is_some());
    assert!(beat(&member, Some(&[0, 1])).topic_partitions.is_none());
    beat(&member, Some(&[0]));
    assert_eq!(take_over(&member), PartitionsById::from([(TOPIC, vec![0])]));
    let owned = beat(&member, None).topic_partitions.unwrap();
    assert_eq!(owned[0].partitions, [0]);
    assert!(beat(&member, None).topic_partitions.is_none());
}

/// Goal: an assignment that arrives while the consumer takes over the previous one is not forgotten.
#[test]
fn a_newer_assignment_waits_for_the_next_poll() {
    let member = member(named());
    beat(&member, Some(&[0]));
    let (target, number) = member.target();
    beat(&member, Some(&[1]));
    member.confirm(target, number);
    assert_eq!(member.poll(MonoTime::default()), Some(MemberEvent::Assigned));
    take_over(&member);
    assert_eq!(member.poll(MonoTime::default()), None);
}

/// Goal: a new subscription replaces one of the other kind, also if the heartbeat between them got no response.
#[test]
fn a_lost_heartbeat_keeps_no_old_subscription() {
    let member = member(named());
    assert_eq!(beat(&member, None).subscribed_topic_regex, None);
    member.subscribe(WantedTopics::Matching(Str::from("t.*")));
    for _ in 0..2 {
        let (request, _) = member.with(|fields| next_request(&profile(), fields));
        assert_eq!(request.subscribed_topic_names, Some(Vec::new()));
        assert_eq!(request.subscribed_topic_regex.as_deref(), Some("t.*"));
        member.with(|fields| fields.reported = None);
    }
    member.subscribe(named());
    assert_eq!(beat(&member, None).subscribed_topic_regex.as_deref(), Some(""));
}
