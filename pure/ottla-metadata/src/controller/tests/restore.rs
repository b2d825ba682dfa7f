//! Brokers that run on a copy of another broker's disk, and metadata that was rolled back to an older state.

use super::*;
use crate::image::PartitionId;

fn allocate(world: &mut World) -> i64 {
    let broker_epoch = world.epoch_of(0);
    match world.run(ControllerCommand::AllocateProducerIds { broker_id: 0, broker_epoch }) {
        ControllerReply::ProducerIds(block) => block.first,
        other => panic!("{other:?}"),
    }
}

/// Registers a new process of a broker whose logs of topic "t" have these partitions and last epochs.
fn register_with(world: &mut World, id: i32, logs: &[(i32, i32)]) -> ControllerReply {
    let topic_id = world.image().topics.id_of("t").unwrap();
    let logs = logs.iter().map(|&(partition, epoch)| (PartitionId { topic_id, partition }, epoch));
    let request = BrokerRegistrationRequest {
        incarnation_id: Uuid::ONE,
        unknown_tagged_fields: Vec::from_iter(report_later_logs(&MetadataImage::default(), logs)),
        ..registration(id)
    };
    world.run(ControllerCommand::RegisterBroker { request, version: 4, unfence: false })
}

#[test]
fn a_copy_is_refused_while_the_original_is_connected() {
    let mut world = World::cluster(2);
    world.topic_on("t", &[&[1, 0]]);
    let epoch = world.epoch_of(1);
    world.soft.connected.insert(1, epoch);
    let ControllerReply::Refused(refusal) = world.register(1, 1) else { panic!("accepted") };
    assert_eq!(refusal.code, ErrorCode::DuplicateBrokerRegistration);
    assert_eq!((world.epoch_of(1), world.led("t")), (epoch, (1, vec![1, 0], 0)));
    world.soft.connected.clear();
    assert!(matches!(world.register(1, 1), ControllerReply::Registered { .. }));
}

#[test]
fn producer_ids_follow_the_clock_and_never_go_back_with_it() {
    let mut world = World::cluster(1);
    assert_eq!(allocate(&mut world), 0);
    let mut at = |wall_ms| {
        world.soft.wall_ms = Some(wall_ms);
        allocate(&mut world)
    };
    let firsts = [at(50), at(50), at(-7), at(i64::MAX)];
    assert_eq!(firsts, [50_000, 51_000, 52_000, 9_000_000_000_000_000]);
}

/// Goal: a replica whose log has a higher leader epoch than the metadata becomes leader in a still higher epoch, although the old
/// ISR has another leader. Logs with an epoch that the metadata knows, or with an impossibly high one, change nothing.
#[test]
fn a_later_log_leads_in_a_later_epoch() {
    let mut world = World::cluster(4);
    world.topic_on("t", &[&[0, 1, 2], &[0, 1, 2], &[0, 2, 3], &[0, 1, 2]]);
    let reply = register_with(&mut world, 1, &[(0, 7), (1, 0), (2, 4), (3, i32::MAX), (9, 5)]);
    assert!(matches!(reply, ControllerReply::Registered { .. }), "{reply:?}");
    world.beat(1);
    let state = |index| {
        let partition = world.partition("t", index);
        (partition.leader, partition.isr.to_vec(), partition.leader_epoch)
    };
    let unchanged = (0, vec![0, 2], 0);
    let expected = [(1, vec![1], 1008), unchanged.clone(), (0, vec![0, 2, 3], 1004), unchanged];
    assert_eq!([0, 1, 2, 3].map(state), expected);
}

#[test]
fn more_later_logs_than_fit_a_batch_take_several_registrations() {
    let mut world = World::cluster(1);
    let count = i32::try_from(RECORDS_MAX * 3 / 4).unwrap();
    world.topic("t", count);
    let logs: Vec<_> = (0..count).map(|index| (index, 9)).collect();
    let first = register_with(&mut world, 0, &logs);
    assert!(matches!(first, ControllerReply::Refused(_)), "{first:?}");
    assert!(matches!(register_with(&mut world, 0, &logs), ControllerReply::Registered { .. }));
    world.beat(0);
    let state = |index| {
        let partition = world.partition("t", index);
        (partition.leader, partition.leader_epoch)
    };
    assert!((0..count).all(|index| state(index) == (0, 1010)));
}
