//! Regression tests for known kinds of controller bugs that lose data or leave partitions unavailable.

use super::*;

/// KAFKA-13916, KIP-841: the leader added a fenced broker to the ISR.
#[test]
fn a_fenced_broker_does_not_rejoin_the_isr() {
    let mut world = World::cluster(3);
    world.topic_on("t", &[&[0, 1, 2]]);
    let before = world.alter_request("t", 0, &[0, 1, 2]);
    world.lose(&[2]);
    // The proposal is rejected both with the old epochs and with the current ones.
    assert_eq!(world.alter(before, 3), ErrorCode::InvalidUpdateVersion);
    assert_eq!(world.alter_isr("t", &[0, 1, 2]), ErrorCode::IneligibleReplica);
    assert_eq!(world.led("t").1, [0, 1]);
}

/// KIP-903: a broker returned with an empty disk, and the leader still used the offset of its old process.
#[test]
fn a_broker_with_an_old_epoch_does_not_rejoin_the_isr() {
    let mut world = World::cluster(3);
    world.topic_on("t", &[&[0, 1, 2]]);
    world.lose(&[2]);
    let epoch = world.epoch_of(2);
    world.join(2, 1);
    let mut request = world.alter_request("t", 0, &[0, 1, 2]);
    request.topics[0].partitions[0].new_isr_with_epochs[2].broker_epoch = epoch;
    assert_eq!(world.alter(request, 3), ErrorCode::IneligibleReplica);
    assert_eq!(world.alter_isr("t", &[0, 1, 2]), ErrorCode::None);
}

/// The last member of an ISR returned with an empty disk and the same id. Its records are not in its new
/// directory, so it must not lead (KIP-858). Otherwise new records would replace the lost ones.
#[test]
fn a_broker_with_a_new_disk_does_not_lead_its_old_partitions() {
    let mut world = World::cluster(2);
    world.topic_on("t", &[&[1, 0]]);
    world.alter_isr("t", &[1]);
    world.lose(&[1]);
    let mut request = registration(1);
    request.incarnation_id = Uuid::from_u128(55);
    request.log_dirs = vec![Uuid::from_u128(999)];
    world.run(ControllerCommand::RegisterBroker { request, version: 4, unfence: false });
    assert!(!world.beat(1).is_fenced);
    world.settle();
    assert_eq!(world.led("t"), (-1, vec![1], 1));
}

/// A broker may lead from its new disk once it has caught up.
#[test]
fn a_broker_with_a_new_disk_may_lead_after_catching_up() {
    let mut world = World::cluster(2);
    world.topic_on("t", &[&[1, 0]]);
    world.lose(&[1]);
    let dir = Uuid::from_u128(999);
    let mut request = registration(1);
    request.incarnation_id = Uuid::from_u128(55);
    request.log_dirs = vec![dir];
    world.run(ControllerCommand::RegisterBroker { request, version: 4, unfence: false });
    world.beat(1);
    assert_eq!(world.alter_isr("t", &[0, 1]), ErrorCode::IneligibleReplica);
    super::assign_dirs::assign(&mut world, 1, "t", &[(0, dir)]);
    assert_eq!(world.alter_isr("t", &[0, 1]), ErrorCode::None);
    world.lose(&[0]);
    assert_eq!(world.led("t"), (1, vec![1], 2));
}

/// An unclean election may choose the broker with the empty disk. The partition is marked as recovering.
#[test]
fn an_empty_disk_leads_only_after_an_unclean_election() {
    let mut world = World::cluster(2);
    world.topic_on("t", &[&[1]]);
    world.lose(&[1]);
    let mut request = registration(1);
    request.incarnation_id = Uuid::from_u128(55);
    request.log_dirs = vec![Uuid::from_u128(999)];
    world.run(ControllerCommand::RegisterBroker { request, version: 4, unfence: false });
    world.beat(1);
    world.wait(400_000, &[0, 1]);
    assert_eq!(world.led("t").0, -1);
    let request =
        ElectLeadersRequest { election_type: 1, topic_partitions: None, ..Default::default() };
    world.run(ControllerCommand::ElectLeaders(request));
    let partition = world.partition("t", 0);
    assert_eq!((partition.leader, partition.leader_recovery_state), (1, 1));
    assert_eq!(partition.directory(1), Some(Uuid::from_u128(999)));
}

/// KIP-966, "last replica standing": the last member of the ISR lost power. The others must not treat the
/// records that it may have lost as committed. It must not lead, because they would then truncate their
/// logs to its own.
#[test]
fn the_last_replica_standing_does_not_lead_after_an_unclean_stop() {
    let mut world = World::cluster_with(3, 1);
    world.topic_with("t", &[&[0, 1, 2]], &[("min.insync.replicas", "2")]);
    for id in [1, 2, 0] {
        world.lose(&[id]);
    }
    let mut request = registration(0);
    request.incarnation_id = Uuid::from_u128(55);
    world.run(ControllerCommand::RegisterBroker { request, version: 4, unfence: false });
    world.beat(0);
    assert_eq!(world.led("t").0, -1);
    // Broker 2 was in sync while the ISR had two members, and stopped cleanly, so it has all committed records.
    world.join(2, 1);
    assert_eq!((world.led("t").0, world.led("t").1), (2, vec![2]));
    assert_eq!(world.partition("t", 0).leader_recovery_state, 0);
}

/// A controller that elects leaders only when it sees a broker die leaves the partitions without a leader forever if it misses that
/// event.
#[test]
fn failover_does_not_depend_on_seeing_the_failure() {
    let mut world = World::cluster(3);
    world.topic_on("t", &[&[0, 1, 2]]);
    // State after a controller died between fencing the broker and the elections.
    let broker = world.image().brokers.get(0).unwrap().clone();
    world.replay(&crate::controller::fencing::fence_record(&broker).into());
    assert_eq!(world.led("t").0, 0);
    world.soft = ControllerSoftState::new(1, Arc::new(BrokerConfig::defaults()), [1, 2, 3, 4]);
    assert!(world.deadline_ms().is_some_and(|due| due <= world.now_ms));
    world.settle();
    assert_eq!(world.led("t"), (1, vec![1, 2], 1));
}

/// An ISR that has shrunk must grow again: a follower that has caught up is added every time.
#[test]
fn followers_rejoin_the_isr_every_time() {
    let mut world = World::cluster(3);
    world.topic_on("t", &[&[0, 1, 2]]);
    for incarnation in 1..5 {
        world.lose(&[1, 2]);
        assert_eq!(world.led("t").1, [0]);
        world.join(1, incarnation);
        world.join(2, incarnation);
        assert_eq!(world.alter_isr("t", &[0, 1]), ErrorCode::None);
        assert_eq!(world.alter_isr("t", &[0, 1, 2]), ErrorCode::None);
        assert_eq!(world.led("t"), (0, vec![0, 1, 2], 0));
    }
}

/// KAFKA-6361, KIP-279: two failovers in a row must not have the same epoch.
#[test]
fn every_failover_begins_an_epoch() {
    let mut world = World::cluster(3);
    world.topic_on("t", &[&[0, 1, 2]]);
    let mut epochs = vec![world.led("t").2];
    for round in 0..6_u128 {
        let leader = world.led("t").0;
        world.register(leader, 1 + round);
        world.beat(leader);
        epochs.push(world.led("t").2);
        assert_ne!(world.led("t").0, leader);
        world.alter_isr("t", &[0, 1, 2]);
    }
    assert_eq!(epochs, [0, 1, 2, 3, 4, 5, 6]);
}

/// Skipping a record that cannot be read would silently drop its change, so an unknown record must stop the replay.
#[test]
fn an_unknown_record_is_an_error() {
    let unknown = bytes::Bytes::from_static(&[1, 30, 0, 0]);
    assert_eq!(MetadataRecord::decode(unknown), Err(crate::MetadataRecordError::UnknownKey(30)));
    let newer = bytes::Bytes::from_static(&[1, 3, 9, 0]);
    assert_eq!(
        MetadataRecord::decode(newer),
        Err(crate::MetadataRecordError::UnknownVersion { key: 3, version: 9 })
    );
}

/// A deleted topic is removed from every index. Otherwise the loss of a broker would change a partition
/// that does not exist, or one of a new topic with the same name.
#[test]
fn a_deleted_topic_is_gone_from_every_index() {
    let mut world = World::cluster(3);
    world.topic_on("t", &[&[0, 1, 2], &[1, 0, 2]]);
    world.lose(&[0]);
    let request = DeleteTopicsRequest { topic_names: vec!["t".into()], ..Default::default() };
    world.run(ControllerCommand::DeleteTopics { request, version: 5 });
    for id in -1..3 {
        assert_eq!(world.image().topics.led_by(id).count(), 0);
        assert_eq!(world.image().topics.in_sync_of(id).count(), 0);
        assert_eq!(world.image().topics.eligible_of(id).count(), 0);
    }
    assert!(!world.image().topics.has_not_preferred());
    world.topic_on("t", &[&[1, 2]]);
    world.lose(&[1]);
    assert_eq!(world.led("t"), (2, vec![2], 1));
}
