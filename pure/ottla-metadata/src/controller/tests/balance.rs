//! The reassignments that the balancer begins and cancels, and preferred leader elections while the balancer is on.

use ottla_config::BalanceMode;

use super::*;

fn turn_on(world: &mut World) {
    Arc::make_mut(&mut world.soft.config).ottla.balance = BalanceMode::On;
}

fn change(world: &mut World, partition_epoch: i32, replicas: Option<&[i32]>) -> ErrorCode {
    let replicas = replicas.map(<[i32]>::to_vec);
    let change = BalancerChange { id: world.id("t", 0), partition_epoch, replicas };
    let reply = world.run(ControllerCommand::Balance(vec![change]));
    let ControllerReply::Balanced(outcomes) = reply else { panic!("{reply:?}") };
    outcomes[0].as_ref().err().map_or(ErrorCode::None, |refusal| refusal.code)
}

#[test]
fn a_change_needs_the_switch_its_epoch_and_the_same_number_of_replicas() {
    let mut world = World::cluster(4);
    world.topic_on("t", &[&[0, 1]]);
    let epoch = world.partition("t", 0).partition_epoch;
    assert_eq!(change(&mut world, epoch, Some(&[0, 2])), ErrorCode::PolicyViolation);
    turn_on(&mut world);
    assert_eq!(change(&mut world, epoch, Some(&[0])), ErrorCode::InvalidReplicationFactor);
    assert_eq!(change(&mut world, epoch, Some(&[0, 2])), ErrorCode::None);
    assert_eq!(change(&mut world, epoch, Some(&[0, 3])), ErrorCode::InvalidUpdateVersion);
    assert_eq!(world.partition("t", 0).replicas.to_vec(), [0, 2, 1]);
    assert_eq!(change(&mut world, epoch + 1, None), ErrorCode::None);
    assert_eq!(world.partition("t", 0).replicas.to_vec(), [0, 1]);
}

#[test]
fn leaders_return_within_seconds() {
    let mut world = World::cluster(3);
    turn_on(&mut world);
    world.topic_on("t", &[&[0, 1, 2]]);
    world.lose(&[0]);
    world.join(0, 1);
    world.wait(10_000, &[0, 1, 2]);
    assert_eq!(world.led("t").0, 1, "a replica that is not in sync never leads");
    world.alter_isr("t", &[1, 2, 0]);
    world.wait(4_000, &[0, 1, 2]);
    assert_eq!(world.led("t").0, 0);
}
