//! Elections that avoid slow brokers, and state that must end with the reassignment or the report that caused it.

use ottla_protocol::messages::ConfigRecord;
use ottla_protocol::private_fields::SlowBroker;

use super::*;
use crate::image::ResourceType;

impl World {
    /// Lets time pass in which all brokers run, and `reporter` finds broker 0 slow.
    fn wait_with_slow_broker(&mut self, seconds: i64, reporter: i32, alive: &[i32]) {
        for _ in 0..seconds {
            let slow = SlowBroker::field(&[SlowBroker { node_id: 0, has_slow_disk: false }]);
            let usual = self.heartbeat(reporter);
            self.send(BrokerHeartbeatRequest { unknown_tagged_fields: vec![slow], ..usual });
            self.wait(1_000, alive);
        }
    }
}

#[test]
fn a_slow_broker_gets_its_leadership_back_only_when_it_is_quick() {
    let mut world = World::cluster(3);
    world.topic_on("t", &[&[0, 1, 2]]);
    world.lose(&[0]);
    world.beat(0);
    assert_eq!(world.alter_isr("t", &[0, 1, 2]), ErrorCode::None);
    world.wait_with_slow_broker(700, 1, &[0, 2]);
    assert_eq!(world.led("t").0, 1);
    world.wait(310_000, &[0, 1, 2]);
    assert_eq!(world.led("t").0, 0);
}

#[test]
fn a_failover_chooses_a_slow_broker_last() {
    let mut world = World::cluster(3);
    world.topic_on("three", &[&[1, 0, 2]]);
    world.topic_on("two", &[&[1, 0]]);
    world.wait_with_slow_broker(20, 2, &[0]);
    assert_eq!([world.led("three").0, world.led("two").0], [2, 0]);
}

#[test]
fn the_throttle_for_moves_ends_without_a_move() {
    let key = "ottla.move.throttled.rate";
    let mut world = World::cluster(1);
    let record = ConfigRecord {
        resource_type: ResourceType::Broker.code(),
        name: key.into(),
        value: Some("1000".into()),
        ..Default::default()
    };
    world.replay(&record.into());
    world.wait(9_000, &[0]);
    assert!(world.image().configs.all_brokers().contains_key(key));
    world.wait(2_000, &[0]);
    assert!(!world.image().configs.all_brokers().contains_key(key));
}
