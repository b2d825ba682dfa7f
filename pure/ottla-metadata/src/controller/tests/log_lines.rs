//! Log lines about common events in a cluster.

use super::*;

fn log_lines(world: &mut World) -> Vec<String> {
    let marked =
        |line: LogLine| format!("{}{}", if line.is_warning { "! " } else { "" }, line.text);
    std::mem::take(&mut world.log_lines).into_iter().map(marked).collect()
}

/// Three brokers, and four partitions that have a replica on each.
fn world() -> World {
    let mut world = World::cluster_with(3, 1);
    world.topic_on("t", &[&[0, 1, 2], &[1, 2, 0], &[2, 0, 1], &[2, 1, 0]]);
    log_lines(&mut world);
    world
}

#[test]
fn a_broker_without_heartbeats_gets_one_line_with_the_cause() {
    let mut world = world();
    world.lose(&[2]);
    assert_eq!(
        log_lines(&mut world),
        ["! broker 2 fenced: no heartbeat for 9 s; it left the in-sync replicas of 4 partitions; \
             broker 0 became leader of 1 partition; broker 1 became leader of 1 partition"]
    );
    world.beat(2);
    assert_eq!(log_lines(&mut world), ["broker 2 unfenced: it serves clients"]);
}

#[test]
fn a_controlled_shutdown_is_no_warning() {
    let mut world = world();
    world.want_shutdown(0);
    let [begun] = &log_lines(&mut world)[..] else { panic!("one line") };
    assert_eq!(
        begun,
        "broker 0 began a controlled shutdown; it left the in-sync replicas of 4 partitions; \
         broker 1 became leader of 1 partition"
    );
    (0..3).for_each(|id| drop(world.beat(id)));
    assert!(world.want_shutdown(0).should_shut_down);
    assert_eq!(log_lines(&mut world), ["broker 0 fenced: controlled shutdown"]);
}

#[test]
fn partitions_without_a_leader_are_named() {
    let mut world = World::cluster_with(2, 1);
    world.topic_on("alone", &[&[1]]);
    log_lines(&mut world);
    let broker_id = 1;
    let broker_epoch = world.epoch_of(1);
    world.run(ControllerCommand::BrokerLost { broker_id, broker_epoch });
    assert_eq!(
        log_lines(&mut world),
        ["! broker 1 fenced: its process has stopped (connections refused); it left the in-sync \
             replicas of 1 partition; no leader until an in-sync replica is back: alone-0"]
    );
}

#[test]
fn a_reassignment_is_logged_when_it_begins() {
    let mut world = World::cluster(4);
    world.topic_on("t", &[&[0, 1, 2]]);
    log_lines(&mut world);
    assert_eq!(super::reassign::reassign(&mut world, Some(&[3, 1, 2])), ErrorCode::None);
    assert_eq!(log_lines(&mut world), ["reassignment of 1 partition started"]);
    assert_eq!(world.alter_isr("t", &[0, 1, 2, 3]), ErrorCode::NewLeaderElected);
    assert_eq!(log_lines(&mut world), [""; 0]);
}

#[test]
fn a_broker_that_asks_to_be_fenced_is_a_warning() {
    let mut world = world();
    let request = BrokerHeartbeatRequest { want_fence: true, ..world.heartbeat(2) };
    assert!(world.send(request).is_fenced);
    let [line] = &log_lines(&mut world)[..] else { panic!("one line") };
    assert!(
        line.starts_with("! broker 2 fenced at its own request: see its log; it left"),
        "{line}"
    );
}
