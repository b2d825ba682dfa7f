//! A replica on a failed disk does not count as a copy of the data, so no admin request removes an intact replica in its favour.

use super::assign_dirs::assign;
use super::reassign::reassign;
use super::*;

/// A cluster in which broker 1 has `count` log directories. Also returns the directory that has its replica of `t`.
fn world(count: u128, replicas: &[i32]) -> (World, Uuid) {
    let mut world = World::cluster(1);
    let mut request = registration(1);
    request.log_dirs = (700..700 + count).map(Uuid::from_u128).collect();
    let home = request.log_dirs[0];
    world.run(ControllerCommand::RegisterBroker { request, version: 4, unfence: false });
    world.beat(1);
    world.topic_on("t", &[replicas]);
    assign(&mut world, 1, "t", &[(0, home)]);
    (world, home)
}

fn fail(world: &mut World, directory: Uuid) {
    world.send(BrokerHeartbeatRequest { offline_log_dirs: vec![directory], ..world.heartbeat(1) });
}

/// The leader proposes the replica for the ISR based on its last fetch, which was before the disk failed.
#[test]
fn it_does_not_join() {
    for count in [2, 3] {
        let (mut world, home) = world(count, &[0, 1]);
        fail(&mut world, home);
        assert_eq!(reassign(&mut world, Some(&[1])), ErrorCode::None);
        assert_eq!(world.alter_isr("t", &[0, 1]), ErrorCode::IneligibleReplica);
        world.settle();
        assert_eq!(world.partition("t", 0).replicas.len(), 2);
    }
}

#[test]
fn a_new_controller_admits_a_replica_only_after_a_heartbeat_of_its_broker() {
    let (mut world, _) = world(2, &[0, 1]);
    assert_eq!(world.alter_isr("t", &[0]), ErrorCode::None);
    world.soft = ControllerSoftState::new(1, Arc::new(BrokerConfig::defaults()), [1, 2, 3, 4]);
    assert_eq!(world.alter_isr("t", &[0, 1]), ErrorCode::IneligibleReplica);
    world.beat(1);
    assert_eq!(world.alter_isr("t", &[0, 1]), ErrorCode::None);
}

/// A broker with a single log directory shuts down when that disk fails.
#[test]
fn a_reassignment_away_from_it_cannot_be_cancelled() {
    for count in [1, 2] {
        let (mut world, home) = world(count, &[1]);
        assert_eq!(reassign(&mut world, Some(&[0])), ErrorCode::None);
        if count == 1 {
            world.lose(&[1])
        } else {
            fail(&mut world, home)
        }
        assert_eq!(reassign(&mut world, None), ErrorCode::InvalidReplicaAssignment);
    }
}

/// If the replica were elected, its broker would report the failed directory at once, and another election would follow.
#[test]
fn an_unclean_election_does_not_take_the_other_directory_for_a_new_disk() {
    let (mut world, home) = world(2, &[1]);
    fail(&mut world, home);
    let request =
        ElectLeadersRequest { election_type: 1, topic_partitions: None, ..Default::default() };
    world.run(ControllerCommand::ElectLeaders(request));
    assert_eq!(world.led("t").0, -1);
}
