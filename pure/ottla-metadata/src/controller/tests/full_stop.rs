//! The replicas that may lead after the three brokers of a partition have been shut down one after another.

use ottla_protocol::private_fields::EligibleReplicasBehind;

use super::*;

/// Brokers 0 and 1 have stopped, and broker 2 leads.
fn two_have_stopped(min_isr: &'static str) -> World {
    let mut world = World::cluster_with(3, 1);
    world.soft.voters = vec![0, 1, 2];
    world.topic_with("t", &[&[0, 1, 2]], &[("min.insync.replicas", min_isr)]);
    stop(&mut world, 0, &[1, 2]);
    stop(&mut world, 1, &[2]);
    world
}

fn stop(world: &mut World, id: i32, alive: &[i32]) {
    world.want_shutdown(id);
    world.wait(500, alive);
    assert!(world.want_shutdown(id).should_shut_down);
    world.wait(500, alive);
}

#[test]
fn the_last_broker_is_the_only_in_sync_replica() {
    assert_eq!(two_have_stopped("1").led("t").1, [2]);
}

#[test]
fn an_eligible_replica_that_lacks_acknowledged_records_is_not_elected() {
    for (is_behind, leader) in [(false, 1), (true, -1)] {
        let mut world = two_have_stopped("2");
        let mut request = world.alter_request("t", 0, &[2]);
        let fields = &mut request.topics[0].partitions[0].unknown_tagged_fields;
        fields.extend(is_behind.then(EligibleReplicasBehind::field));
        world.alter(request, 3);
        stop(&mut world, 2, &[]);
        let request = BrokerRegistrationRequest {
            previous_broker_epoch: world.epoch_of(1),
            incarnation_id: Uuid::from_u128(77),
            ..registration(1)
        };
        world.run(ControllerCommand::RegisterBroker { request, version: 4, unfence: true });
        assert_eq!(world.led("t").0, leader);
    }
}
