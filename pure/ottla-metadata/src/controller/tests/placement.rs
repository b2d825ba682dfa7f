//! Placement of new partitions by the rules of Kafka's `StripedReplicaPlacer`.

use std::collections::BTreeMap;

use ottla_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use proptest::prelude::*;

use super::*;
use crate::controller::entropy::Entropy;
use crate::controller::placer::Placer;
use crate::image::BrokerRegistration;

/// Brokers with ids from 0, each with its rack. `false` means fenced.
fn brokers(racks: &[(Option<&str>, bool)]) -> Vec<BrokerRegistration> {
    let broker = |((rack, is_up), id): (&(Option<&str>, bool), i32)| BrokerRegistration {
        id,
        epoch: 0,
        incarnation_id: Uuid::ZERO,
        endpoints: Vec::new(),
        features: BTreeMap::new(),
        rack: rack.map(Str::copy_from),
        fenced: !is_up,
        in_controlled_shutdown: false,
        log_dirs: vec![Uuid::from_u128(200 + id as u128)],
        cordoned_log_dirs: Vec::new(),
    };
    racks.iter().zip(0..).map(broker).collect()
}

fn place(brokers: &[BrokerRegistration], count: usize, factor: usize, seed: u64) -> Vec<Vec<i32>> {
    let mut entropy = Entropy::new([seed, 1, 2, 3]);
    let mut placer = Placer::new(brokers.iter(), factor, &mut entropy);
    (0..count).map(|_| placer.place(factor, &mut entropy)).collect()
}

#[test]
fn racks_and_brokers_take_turns() {
    let up = |rack| (Some(rack), true);
    let brokers =
        brokers(&[up("a"), up("a"), up("a"), up("b"), up("b"), up("b"), up("c"), up("c"), up("c")]);
    for seed in 0..50 {
        let placed = place(&brokers, 9, 3, seed);
        let mut leads = [0; 3];
        let mut holds = [0; 9];
        for replicas in &placed {
            let mut racks: Vec<i32> = replicas.iter().map(|id| id / 3).collect();
            racks.sort_unstable();
            assert_eq!(racks, [0, 1, 2], "one in each rack");
            leads[replicas[0] as usize / 3] += 1;
            replicas.iter().for_each(|id| holds[*id as usize] += 1);
        }
        assert_eq!((leads, holds), ([3; 3], [3; 9]), "seed {seed}");
    }
}

#[test]
fn inactive_brokers_never_lead_and_come_last() {
    let brokers = brokers(&[(None, true), (None, false), (None, true), (None, false)]);
    for replicas in place(&brokers, 20, 3, 5) {
        assert!(matches!(replicas[..], [0, 2, 1 | 3] | [2, 0, 1 | 3]), "{replicas:?}");
    }
    assert!(place(&brokers, 20, 2, 5).iter().flatten().all(|id| id % 2 == 0));
}

/// During a rolling restart, the stopping broker is used as long as no other can replace it.
#[test]
fn stopping_brokers_are_used_only_if_needed() {
    let mut brokers = brokers(&[(None, true), (None, true), (None, false), (None, true)]);
    brokers[1].in_controlled_shutdown = true;
    for replicas in place(&brokers, 20, 3, 5) {
        assert!(
            matches!(replicas[..], [0, 3, 2] | [3, 0, 2]),
            "the stopping broker is not needed: {replicas:?}"
        );
    }
    for replicas in place(&brokers, 20, 4, 5) {
        assert!(
            matches!(replicas[..], [0, 3, ..] | [3, 0, ..]),
            "the stopping broker does not lead: {replicas:?}"
        );
    }
    brokers[1].fenced = true;
    let placed = place(&brokers, 20, 3, 5);
    assert!(placed.iter().all(|replicas| matches!(replicas[..], [0 | 3, 0 | 3, 1 | 2])));
    assert!(
        placed.iter().any(|replicas| replicas[2] == 1),
        "used like any inactive broker: {placed:?}"
    );
}

#[test]
fn a_topic_created_during_a_restart_has_all_replicas() {
    let mut world = World::cluster(3);
    world.topic("held", 1);
    let create = |world: &mut World, name: &str| {
        let topic = super::create_topics::creatable(name, 1, 3);
        super::create_topics::create(world, vec![topic], false)[0].error_code
    };
    let leader = world.partition("held", 0).leader;
    let request = BrokerHeartbeatRequest { want_shut_down: true, ..world.heartbeat(leader) };
    world.send(request.clone());
    assert!(world.image().brokers.get(leader).unwrap().in_controlled_shutdown);
    assert_eq!(create(&mut world, "x"), ErrorCode::None.code());
    world.lose(&[leader]);
    assert_eq!(create(&mut world, "y"), ErrorCode::None.code());
    for name in ["x", "y"] {
        let partition = world.partition(name, 0);
        assert_eq!((partition.replicas.len(), partition.isr.len()), (3, 2), "{name}");
        assert!(!partition.isr.contains(&leader));
    }
}

#[test]
fn cordoned_brokers_get_no_replicas() {
    let mut world = World::cluster(3);
    let cordoned = BrokerHeartbeatRequest {
        cordoned_log_dirs: Some(vec![Uuid::from_u128(500)]),
        ..world.heartbeat(0)
    };
    world.send(cordoned);
    world.topic("t", 12);
    for partition in world.image().topics.get("t").unwrap().partitions.values() {
        assert!(!partition.replicas.contains(&0));
    }
    let results = super::create_topics::create(
        &mut world,
        vec![super::create_topics::creatable("three", 1, 3)],
        false,
    );
    assert_eq!(
        results[0].error_message,
        text(
            "Unable to replicate the partition 3 time(s): The target replication factor of 3 cannot be \
             reached because only 2 broker(s) are registered or some brokers have all their log \
             directories cordoned."
        )
    );
    world.lose(&[1, 2]);
    let results = super::create_topics::create(
        &mut world,
        vec![super::create_topics::creatable("none", 1, 1)],
        false,
    );
    assert_eq!(
        results[0].error_message,
        text(
            "Unable to replicate the partition 1 time(s): All brokers are currently fenced, or have \
             all their log directories cordoned."
        )
    );
}

/// Goal: a decommissioned node gets no replicas until it is recommissioned, whether it is up or down, and
/// whatever its version supports. Method: only the setting changes; the broker sends nothing.
#[test]
fn a_decommissioned_broker_takes_no_replicas() {
    let set = |world: &mut World, value: Option<&str>| {
        let config = AlterableConfig {
            name: "cordoned.log.dirs".into(),
            config_operation: i8::from(value.is_none()),
            value: value.map(Str::copy_from),
            ..Default::default()
        };
        let resource = AlterConfigsResource {
            resource_type: 4,
            resource_name: "0".into(),
            configs: vec![config],
            ..Default::default()
        };
        let request =
            IncrementalAlterConfigsRequest { resources: vec![resource], ..Default::default() };
        let reply = world.run(ControllerCommand::IncrementalAlterConfigs(request));
        let ControllerReply::IncrementalAlterConfigs(response) = reply else { panic!() };
        assert_eq!(response.responses[0].error_code, 0, "{response:?}");
    };
    let holds = |world: &World, topic: &str| {
        let topic = world.image().topics.get(topic).unwrap();
        topic.partitions.values().any(|partition| partition.replicas.contains(&0))
    };
    let mut world = World::cluster(3);
    world.topic_on("t", &[&[0, 1]]);
    set(&mut world, Some("*"));
    world.topic("while-up", 12);
    assert!(!holds(&world, "while-up"));
    // It may keep its replicas, but gets no new ones.
    assert_eq!(super::reassign::reassign(&mut world, Some(&[1, 0])), ErrorCode::None);
    assert_eq!(super::reassign::reassign(&mut world, Some(&[1, 2])), ErrorCode::None);
    world.alter_isr("t", &[0, 1, 2]);
    let refused = super::reassign::reassign(&mut world, Some(&[1, 0]));
    assert_eq!(refused, ErrorCode::InvalidReplicaAssignment);
    world.lose(&[0]);
    world.join(0, 1);
    world.topic("while-back", 12);
    assert!(!holds(&world, "while-back"));
    // After the setting is removed it gets replicas at once, before its next heartbeat.
    set(&mut world, None);
    assert_eq!(super::reassign::reassign(&mut world, Some(&[1, 0])), ErrorCode::None);
    world.topic("recommissioned", 12);
    assert!(holds(&world, "recommissioned"));
    // A decommissioned node that comes back with its disks still gets no replicas. A new node with empty disks and the same id does
    // get them.
    set(&mut world, Some("*"));
    for (previous_broker_epoch, is_closed) in [(world.epoch_of(0), true), (-1, false)] {
        let unregister = UnregisterBrokerRequest { broker_id: 0, ..Default::default() };
        world.run(ControllerCommand::UnregisterBroker(unregister));
        let request = BrokerRegistrationRequest { previous_broker_epoch, ..registration(0) };
        world.run(ControllerCommand::RegisterBroker { request, version: 4, unfence: false });
        let image = world.image();
        assert_eq!(image.is_closed(image.brokers.get(0).unwrap()), is_closed);
    }
}

/// A cluster that is just starting must not store all offsets on its first node. A cluster with a single
/// node must store them there.
#[test]
fn internal_topics_wait_for_the_other_voters() {
    let offsets = || {
        let name = "__consumer_offsets".into();
        ControllerCommand::EnsureTopics(vec![NewInternalTopic {
            replication_factor: 3,
            ..NewInternalTopic::auto(name)
        }])
    };
    let code = |reply| match reply {
        ControllerReply::EnsureTopics(answers) => {
            answers[0].as_ref().map_err(|refusal| refusal.code).err()
        }
        other => panic!("{other:?}"),
    };
    let mut world = World::cluster(1);
    world.soft.voters = vec![0, 1, 2];
    assert_eq!(code(world.run(offsets())), Some(ErrorCode::InvalidReplicationFactor));
    world.register(1, 0);
    world.register(2, 0);
    assert_eq!(code(world.run(offsets())), None);
    let partition = world.partition("__consumer_offsets", 0);
    assert_eq!((partition.replicas.len(), partition.isr.to_vec()), (3, vec![0]));
    let mut alone = World::cluster(1);
    assert_eq!(code(alone.run(offsets())), None);
}

proptest! {
    #[test]
    fn placement_is_valid_in_any_cluster(
        racks in prop::collection::vec((prop::option::of(0u8..4), any::<bool>()), 1..12),
        factor in 1usize..6,
        seed in any::<u64>(),
    ) {
        let names = ["a", "b", "c", "d"];
        let racks: Vec<(Option<&str>, bool)> =
            racks.iter().map(|(rack, up)| (rack.map(|r| names[r as usize]), *up)).collect();
        let brokers = brokers(&racks);
        let active = racks.iter().filter(|(_, up)| *up).count();
        prop_assume!(active > 0 && factor <= brokers.len());
        for replicas in place(&brokers, 30, factor, seed) {
            prop_assert_eq!(replicas.len(), factor);
            let mut unique = replicas.clone();
            unique.sort_unstable();
            unique.dedup();
            prop_assert_eq!(unique.len(), factor);
            prop_assert!(racks[replicas[0] as usize].1, "the leader is active");
        }
    }
}
