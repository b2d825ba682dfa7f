//! Loss of a broker that leads many partitions: the cost, the limited batches, and that no partition is
//! forgotten.

use super::*;

/// A cluster in which broker 0 leads all `count` partitions. Each topic has 5,000.
fn crowded(count: i32) -> World {
    let mut world = World::cluster(3);
    for topic in 0..count / 5_000 {
        let replicas: Vec<&[i32]> = vec![&[0, 1, 2]; 5_000];
        world.topic_on(&format!("t{topic}"), &replicas);
    }
    assert_eq!(world.image().topics.led_count(0), count as usize);
    world.settle();
    world
}

fn assert_leads_nothing(world: &World, id: i32) {
    for topic in world.image().topics.iter() {
        for partition in topic.partitions.values() {
            assert!(partition.leader != id && !partition.isr.contains(&id));
            assert_eq!((partition.leader_epoch, partition.partition_epoch), (1, 1));
        }
    }
}

/// Checks the target of a failover within 3 s for 10,000 partitions by counting records: two batches, one change per partition.
#[test]
fn ten_thousand_partitions_have_new_leaders_after_two_batches() {
    let mut world = crowded(10_000);
    let length = world.log.len();
    world.wait(8_900, &[1, 2]);
    let idle = world.log.len() - length;
    world.now_ms += 200;
    world.run(ControllerCommand::Tick);
    assert_eq!(world.log.len() - length - idle, RECORDS_MAX, "a full batch");
    assert!(world.image().brokers.get(0).unwrap().fenced, "fenced by the first batch");
    assert_eq!(world.image().topics.led_count(0), 1);
    assert_eq!(world.deadline_ms(), Some(0), "the rest is due at once");
    world.run(ControllerCommand::Tick);
    assert_eq!(world.log.len() - length - idle, RECORDS_MAX + 1);
    assert_leads_nothing(&world, 0);
    // The failover ends only with a further tick that finds no partition left.
    world.run(ControllerCommand::Tick);
    assert_eq!(world.log.len() - length - idle, RECORDS_MAX + 1);
    assert!(world.deadline_ms() > Some(world.now_ms));
}

/// If a controller dies during a failover, the remaining partitions must not stay without a leader. The new controller finds them
/// in the metadata.
#[test]
fn a_new_controller_finishes_the_failover_of_the_old_one() {
    let mut world = crowded(25_000);
    world.wait(8_900, &[1, 2]);
    world.now_ms += 200;
    world.run(ControllerCommand::Tick);
    assert_eq!(world.image().topics.led_count(0), 15_001);
    world.soft = ControllerSoftState::new(2, Arc::new(BrokerConfig::defaults()), [3, 4, 5, 6]);
    world.settle();
    assert_leads_nothing(&world, 0);
}

/// A batch was decided but not written, for instance because the disk was full. The next tick decides it
/// again.
#[test]
fn a_decision_that_was_not_written_is_made_again() {
    let mut world = crowded(15_000);
    world.wait(8_900, &[1, 2]);
    world.now_ms += 200;
    for _ in 0..3 {
        let lost = world.controller.handle(&mut world.soft, world.now_ms, ControllerCommand::Tick);
        assert_eq!(lost.records.len(), RECORDS_MAX);
    }
    world.run(ControllerCommand::Tick);
    let lost = world.controller.handle(&mut world.soft, world.now_ms, ControllerCommand::Tick);
    assert_eq!(lost.records.len(), 5_001);
    world.settle();
    assert_leads_nothing(&world, 0);
}

#[test]
fn a_broker_that_returns_during_its_failover_keeps_the_rest() {
    let mut world = crowded(25_000);
    world.wait(8_900, &[1, 2]);
    world.now_ms += 200;
    world.run(ControllerCommand::Tick);
    assert!(!world.beat(0).is_fenced);
    world.settle();
    // The broker keeps its epoch, so it stays in the ISRs that it has not left yet.
    assert_eq!(world.image().topics.led_count(0), 15_001);
}

#[test]
fn a_restarted_broker_registers_after_it_has_left_every_isr() {
    let mut world = crowded(25_000);
    let mut rounds = 0;
    loop {
        rounds += 1;
        match world.register(0, 1) {
            ControllerReply::Registered { .. } => break,
            ControllerReply::Refused(refusal) => {
                assert_eq!(refusal.code, ErrorCode::RequestTimedOut)
            }
            other => panic!("{other:?}"),
        }
        assert!(world.image().brokers.get(0).unwrap().fenced);
    }
    assert_eq!(rounds, 3);
    assert_eq!(world.image().topics.led_count(0), 0);
    assert_eq!(world.image().topics.in_sync_of(0).count(), 0);
    world.settle();
    assert_leads_nothing(&world, 0);
}

#[test]
fn a_controlled_shutdown_has_limited_batches_too() {
    let mut world = crowded(15_000);
    assert!(!world.want_shutdown(0).should_shut_down);
    assert_eq!(world.image().topics.led_count(0), 5_002);
    assert!(!world.want_shutdown(0).should_shut_down);
    world.settle();
    assert_leads_nothing(&world, 0);
    world.beat(1);
    world.beat(2);
    assert!(world.want_shutdown(0).should_shut_down);
}

/// When all brokers were gone, the first one that returns leads all its partitions again, however many
/// there are.
#[test]
fn the_first_broker_that_returns_leads_all_its_partitions() {
    let mut world = crowded(25_000);
    world.lose(&[1, 2]);
    world.lose(&[0]);
    assert_eq!(world.image().topics.without_leader().count(), 25_000);
    world.join(0, 1);
    world.settle();
    assert_eq!(world.image().topics.led_count(0), 25_000);
}

/// A change costs only as much as it changes, because images share memory.
#[test]
fn the_loss_of_a_broker_costs_only_its_own_partitions() {
    let mut world = World::cluster(4);
    let elsewhere: Vec<&[i32]> = vec![&[0, 1]; 5_000];
    world.topic_on("elsewhere", &elsewhere);
    world.topic_on("here", &[&[3, 2]]);
    let before = Arc::clone(world.image().topics.get("elsewhere").unwrap());
    world.lose(&[3]);
    let after = world.image().topics.get("elsewhere").unwrap();
    assert!(Arc::ptr_eq(&before, after));
    assert_eq!(world.led("here"), (2, vec![2], 1));
}
