//! Bootstrap, registration, producer ids and transactions in the metadata log.

use ottla_protocol::messages::{FeatureLevelRecord, UserScramCredentialRecord};

use super::*;

fn registering_again(broker_id: i32) -> ControllerCommand {
    let request = BrokerRegistrationRequest {
        incarnation_id: Uuid::from_u128(2000),
        ..registration(broker_id)
    };
    ControllerCommand::RegisterBroker { request, version: 4, unfence: true }
}

#[test]
fn a_cluster_begins_with_kafkas_bootstrap_transaction() {
    let mut world = World::empty();
    assert_eq!(world.run(ControllerCommand::Bootstrap(Vec::new())), ControllerReply::Done);
    let names: Vec<&str> = world.log.iter().map(MetadataRecord::name).collect();
    assert_eq!(
        names,
        [
            "BeginTransactionRecord",
            "FeatureLevelRecord",
            "FeatureLevelRecord",
            "FeatureLevelRecord",
            "FeatureLevelRecord",
            "FeatureLevelRecord",
            "FeatureLevelRecord",
            "ConfigRecord",
            "EndTransactionRecord"
        ]
    );
    assert_eq!(world.image().features.level("metadata.version"), 33);
    assert_eq!(world.image().features.level("eligible.leader.replicas.version"), 1);
    assert_eq!(world.image().configs.all_brokers()["min.insync.replicas"], "1");
    assert_eq!(world.image().features.level("group.version"), 1);
    assert_eq!(world.image().features.level("share.version"), 2);
    assert_eq!(world.image().features.level("transaction.version"), 2);
    // A second bootstrap writes nothing.
    let length = world.log.len();
    world.run(ControllerCommand::Bootstrap(Vec::new()));
    assert_eq!(world.log.len(), length);
}

/// For clusters that nodes of Kafka 4.3 will join.
#[test]
fn a_cluster_can_start_with_an_older_metadata_version() {
    let mut world = World::empty();
    let mut config = BrokerConfig::defaults();
    config.ottla.metadata_version = "4.3-IV0".into();
    world.soft.config = Arc::new(config);
    world.run(ControllerCommand::Bootstrap(Vec::new()));
    assert_eq!(world.image().features.metadata_version(), 30);
    assert_eq!(world.image().features.level("eligible.leader.replicas.version"), 1);
}

/// Goal: a feature that is newer than the requested `metadata.version` is off, as in a cluster of that
/// release.
#[test]
fn an_older_metadata_version_has_the_features_of_its_release() {
    let mut world = World::empty();
    let mut config = BrokerConfig::defaults();
    config.ottla.metadata_version = "3.9-IV0".into();
    world.soft.config = Arc::new(config);
    world.run(ControllerCommand::Bootstrap(Vec::new()));
    let finalized: Vec<_> = world.image().features.finalized().collect();
    assert_eq!(finalized, [(&"metadata.version".into(), 21)]);
    assert!(world.image().configs.all_brokers().is_empty());
}

/// Goal: a cluster starts with the feature levels that Kafka's storage tool formatted, except those that
/// are not supported here.
#[test]
fn a_cluster_starts_with_the_formatted_feature_levels() {
    let level = |name: &'static str, feature_level: i16| -> MetadataRecord {
        FeatureLevelRecord { name: name.into(), feature_level, ..Default::default() }.into()
    };
    let scram = UserScramCredentialRecord {
        name: "alice".into(),
        mechanism: 1,
        iterations: 4096,
        ..Default::default()
    };
    let mut world = World::empty();
    world.run(ControllerCommand::Bootstrap(vec![
        level("metadata.version", 30),
        level("group.version", 1),
        level("transaction.version", 2),
        scram.into(),
    ]));
    let finalized: Vec<_> = world.image().features.finalized().collect();
    let expected = [
        (&"group.version".into(), 1),
        (&"metadata.version".into(), 30),
        (&"transaction.version".into(), 2),
    ];
    assert_eq!(finalized, expected);
    assert_eq!(world.image().scram.iter().count(), 1);
    let length = world.log.len();
    world.run(ControllerCommand::Bootstrap(vec![level("metadata.version", 29)]));
    assert_eq!(world.log.len(), length, "only a cluster without records is bootstrapped");
}

#[test]
fn the_epoch_of_a_broker_is_the_offset_of_its_registration() {
    let mut world = World::of(0);
    let at = world.log.len() as i64;
    let reply = world.run(registering(0));
    assert_eq!(reply, ControllerReply::Registered { broker_epoch: at });
    let broker = world.image().brokers.get(0).unwrap();
    assert_eq!((broker.epoch, broker.fenced), (at, false));
    assert!(broker.is_active());
    assert_eq!(broker.endpoint("PLAINTEXT").unwrap().port, 9092);

    // The same process keeps its epoch. The next one gets a new epoch.
    assert_eq!(world.run(registering(0)), ControllerReply::Registered { broker_epoch: at });
    let again = world.log.len() as i64;
    let reply = world.run(registering_again(0));
    assert_eq!(reply, ControllerReply::Registered { broker_epoch: again });
    assert!(again > at);
}

#[test]
fn each_leader_epoch_is_renewed_once() {
    let mut world = World::of(1);
    world.topic("big", 9_000);
    world.topic("more", 4_000);
    let renew = || ControllerCommand::RenewLeaderEpochs { broker_id: 0 };
    assert_eq!(world.run(renew()), ControllerReply::Remaining(3_000));
    assert_eq!(world.run(renew()), ControllerReply::Remaining(0));
    assert_eq!(world.run(renew()), ControllerReply::Remaining(0));
    for topic in world.image().topics.iter() {
        for partition in topic.partitions.values() {
            assert_eq!((partition.leader, partition.leader_epoch), (0, 1));
            assert_eq!(partition.partition_epoch, 1);
        }
    }
    // After the next restart, the leader epochs are renewed again.
    world.run(registering_again(0));
    assert_eq!(world.run(renew()), ControllerReply::Remaining(3_000));
}

#[test]
fn blocks_of_producer_ids_never_overlap() {
    let mut world = World::of(1);
    let broker_epoch = world.image().brokers.get(0).unwrap().epoch;
    let allocate = |world: &mut World, broker_id, broker_epoch| {
        world.run(ControllerCommand::AllocateProducerIds { broker_id, broker_epoch })
    };
    let block = |first| ControllerReply::ProducerIds(ProducerIdBlock { first, length: 1000 });
    assert_eq!(allocate(&mut world, 0, broker_epoch), block(0));
    assert_eq!(allocate(&mut world, 0, broker_epoch), block(1000));
    assert_eq!(world.image().producer_ids.next_producer_id, 2000);
    let refused = |reply: ControllerReply| match reply {
        ControllerReply::Refused(refusal) => refusal.code,
        other => panic!("{other:?}"),
    };
    assert_eq!(refused(allocate(&mut world, 0, broker_epoch - 1)), ErrorCode::StaleBrokerEpoch);
    assert_eq!(refused(allocate(&mut world, 9, 0)), ErrorCode::StaleBrokerEpoch);
}

#[test]
fn a_metadata_transaction_becomes_visible_as_a_whole() {
    let mut world = World::of(1);
    let before = world.image().clone();
    let begin: MetadataRecord = BeginTransactionRecord::default().into();
    let topic: MetadataRecord = ottla_protocol::messages::TopicRecord {
        name: "t".into(),
        topic_id: Uuid::from_u128(9),
        ..Default::default()
    }
    .into();
    let abort: MetadataRecord = ottla_protocol::messages::AbortTransactionRecord::default().into();
    let end: MetadataRecord = ottla_protocol::messages::EndTransactionRecord::default().into();
    assert!(world.controller.replay(&end).is_err());
    assert!(world.controller.replay(&abort).is_err());

    world.controller.replay(&begin).unwrap();
    world.controller.replay(&topic).unwrap();
    assert!(world.controller.has_open_transaction());
    assert_eq!(world.image(), &before);
    assert!(world.controller.replay(&begin).is_err());
    world.controller.replay(&abort).unwrap();
    assert!(!world.image().topics.contains("t"));
    assert_eq!(world.controller.next_offset(), before.next_offset + 3);

    world.controller.replay(&begin).unwrap();
    world.controller.replay(&topic).unwrap();
    world.controller.replay(&end).unwrap();
    assert!(world.image().topics.contains("t"));
    assert_eq!(world.controller.next_offset(), before.next_offset + 6);
}

#[test]
fn internal_topics_can_be_created_on_a_single_node() {
    let mut world = World::of(1);
    let offsets = NewInternalTopic {
        name: "__consumer_offsets".into(),
        num_partitions: 50,
        replication_factor: 3,
        configs: vec![("cleanup.policy", "compact".into())],
    };
    let wanted = vec![offsets.clone(), NewInternalTopic::auto("bad name".into()), offsets];
    let ControllerReply::EnsureTopics(answers) = world.run(ControllerCommand::EnsureTopics(wanted))
    else {
        panic!()
    };
    assert_eq!(answers[0], Ok(()));
    assert_eq!(answers[1].as_ref().unwrap_err().code, ErrorCode::InvalidTopicException);
    assert_eq!(answers[2], Ok(()));
    let topic = world.image().topics.get("__consumer_offsets").unwrap();
    assert_eq!((topic.partitions.len(), topic.replication_factor()), (50, 1));
    assert!(topic.is_internal());
    assert_eq!(world.image().configs.topic("__consumer_offsets")["cleanup.policy"], "compact");
}
