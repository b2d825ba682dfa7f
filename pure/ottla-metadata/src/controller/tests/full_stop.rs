//! The ISR while the three nodes of a cluster shut down one after another, and start again.

use super::*;

/// Nodes 0 and 1 have stopped, and node 2 leads.
fn two_have_stopped(voters: &[i32]) -> World {
    let mut world = World::cluster_with(3, 1);
    world.soft.voters = voters.to_vec();
    world.topic_on("t", &[&[0, 1, 2]]);
    for (id, alive) in [(0, &[1, 2][..]), (1, &[2])] {
        world.want_shutdown(id);
        world.wait(500, alive);
        assert!(world.want_shutdown(id).should_shut_down);
        world.wait(500, alive);
    }
    world
}

#[test]
fn the_voter_whose_stop_ends_the_quorum_stays_in_sync() {
    assert_eq!(two_have_stopped(&[0, 1, 2]).led("t").1, [1, 2]);
    assert_eq!(two_have_stopped(&[1]).led("t").1, [2], "the only voter is restarted");
    assert_eq!(two_have_stopped(&[0, 2, 7]).led("t").1, [2], "it is no voter");
}

#[test]
fn it_leaves_once_the_quorum_is_back_without_it() {
    let mut world = two_have_stopped(&[0, 1, 2]);
    world.join(0, 1);
    world.wait(500, &[0, 2]);
    assert_eq!(world.led("t").1, [2]);
}

#[test]
fn it_leaves_if_it_returns_without_its_records() {
    let mut world = two_have_stopped(&[0, 1, 2]);
    let request = BrokerRegistrationRequest { previous_broker_epoch: -1, ..registration(1) };
    world.run(ControllerCommand::RegisterBroker { request, version: 4, unfence: false });
    assert_eq!(world.led("t").1, [2]);
}

#[test]
fn the_last_node_stays_in_sync_although_its_stop_was_not_recorded() {
    let mut world = two_have_stopped(&[0, 1, 2]);
    let request = BrokerRegistrationRequest {
        previous_broker_epoch: world.image().brokers.get(2).unwrap().epoch,
        incarnation_id: Uuid::from_u128(77),
        ..registration(2)
    };
    world.run(ControllerCommand::RegisterBroker { request, version: 4, unfence: true });
    assert_eq!(world.led("t").0, 2);
}
