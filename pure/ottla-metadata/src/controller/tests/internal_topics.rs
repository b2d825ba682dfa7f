//! Changes of internal topics that would lose the coordinators' state.

use ottla_protocol::messages::create_partitions_request::CreatePartitionsTopic;
use ottla_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use ottla_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use ottla_protocol::messages::{ConfigRecord, PartitionChangeRecord};

use super::*;
use crate::image::ResourceType;

const TOPICS: [&str; 2] = ["__consumer_offsets", "__transaction_state"];
const POLICY: &str = "cleanup.policy";

fn delete(world: &mut World, name: &'static str) -> i16 {
    let request = DeleteTopicsRequest { topic_names: vec![name.into()], ..Default::default() };
    let reply = world.run(ControllerCommand::DeleteTopics { request, version: 5 });
    let ControllerReply::DeleteTopics(response) = reply else { panic!("{reply:?}") };
    response.responses[0].error_code
}

/// Sets a key of a topic, or deletes it.
fn alter(world: &mut World, name: &'static str, key: &'static str, value: Option<&str>) -> i16 {
    let config = AlterableConfig {
        name: key.into(),
        config_operation: i8::from(value.is_none()),
        value: value.map(Str::copy_from),
        ..Default::default()
    };
    let resource = AlterConfigsResource {
        resource_type: ResourceType::Topic.code(),
        resource_name: name.into(),
        configs: vec![config],
        ..Default::default()
    };
    let request =
        IncrementalAlterConfigsRequest { resources: vec![resource], ..Default::default() };
    let reply = world.run(ControllerCommand::IncrementalAlterConfigs(request));
    let ControllerReply::IncrementalAlterConfigs(response) = reply else { panic!("{reply:?}") };
    response.responses[0].error_code
}

#[test]
fn an_internal_topic_gets_no_more_partitions() {
    let mut world = World::of(1);
    for name in TOPICS {
        world.topic(name, 2);
        let topic = CreatePartitionsTopic {
            name: name.into(),
            count: 4,
            assignments: None,
            ..Default::default()
        };
        let request = CreatePartitionsRequest { topics: vec![topic], ..Default::default() };
        let reply = world.run(ControllerCommand::CreatePartitions(request));
        let ControllerReply::CreatePartitions(response) = reply else { panic!("{reply:?}") };
        assert_eq!(response.results[0].error_code, ErrorCode::InvalidTopicException.code());
        assert_eq!(world.image().topics.get(name).unwrap().partitions.len(), 2);
    }
}

#[test]
fn an_internal_topic_is_deleted_only_if_no_partition_has_a_leader() {
    let mut world = World::of(1);
    for name in TOPICS {
        world.topic(name, 2);
        let topic_id = world.image().topics.get(name).unwrap().id;
        for partition_id in 0..2 {
            assert_eq!(delete(&mut world, name), ErrorCode::InvalidTopicException.code());
            let lost =
                PartitionChangeRecord { topic_id, partition_id, leader: -1, ..Default::default() };
            world.controller.replay(&lost.into()).unwrap();
        }
        assert_eq!(delete(&mut world, name), 0);
    }
}

#[test]
fn the_state_of_share_groups_is_kept_from_retention_and_compaction() {
    let mut world = World::of(1);
    let name = "__share_group_state";
    world.topic(name, 2);
    let harmful = [
        (POLICY, Some("compact")),
        ("retention.ms", Some("1000")),
        ("retention.ms", None),
        ("retention.bytes", Some("1")),
    ];
    for (key, value) in harmful {
        assert_eq!(alter(&mut world, name, key, value), ErrorCode::InvalidConfig.code(), "{key}");
    }
    assert_eq!(alter(&mut world, name, "max.message.bytes", Some("2000000")), 0);
    assert_eq!(world.image().configs.topic(name)["retention.ms"], "-1");
    assert_eq!(delete(&mut world, name), ErrorCode::InvalidTopicException.code());
}

#[test]
fn an_internal_topic_stays_compacted() {
    let invalid = ErrorCode::InvalidConfig.code();
    let mut world = World::of(1);
    for name in TOPICS {
        let config = CreatableTopicConfig {
            name: POLICY.into(),
            value: text("delete"),
            ..Default::default()
        };
        let topic = CreatableTopic {
            name: name.into(),
            num_partitions: 1,
            replication_factor: 1,
            configs: vec![config],
            ..Default::default()
        };
        let request = CreateTopicsRequest { topics: vec![topic], ..Default::default() };
        let reply = world.run(ControllerCommand::CreateTopics(request));
        let ControllerReply::CreateTopics(response) = reply else { panic!("{reply:?}") };
        assert_eq!(response.topics[0].error_code, invalid);

        world.topic(name, 1);
        for policy in [Some("delete"), Some("compact,delete"), None] {
            assert_eq!(alter(&mut world, name, POLICY, policy), invalid, "{policy:?}");
        }
        assert_eq!(world.image().configs.topic(name)[POLICY], "compact");

        // Write the record directly, because Apache Kafka accepts any cleanup policy and may have stored this one.
        let record = ConfigRecord {
            resource_type: ResourceType::Topic.code(),
            resource_name: name.into(),
            name: POLICY.into(),
            value: text("delete"),
            ..Default::default()
        };
        world.controller.replay(&record.into()).unwrap();
        assert_eq!(alter(&mut world, name, "max.message.bytes", Some("5000000")), 0);
        assert_eq!(alter(&mut world, name, POLICY, Some("compact")), 0);
    }
}

#[test]
fn the_topic_of_schemas_has_one_compacted_partition_on_up_to_three_brokers() {
    for (brokers, replicas) in [(1, 1), (2, 2), (4, 3)] {
        let mut world = World::of(brokers);
        let mut create = |num_partitions| {
            let name = "_schemas".into();
            let topic = CreatableTopic {
                name,
                num_partitions,
                replication_factor: -1,
                ..Default::default()
            };
            let request = CreateTopicsRequest { topics: vec![topic], ..Default::default() };
            let reply = world.run(ControllerCommand::CreateTopics(request));
            let ControllerReply::CreateTopics(mut response) = reply else { panic!("{reply:?}") };
            response.topics.remove(0)
        };
        assert_eq!(create(2).error_code, ErrorCode::InvalidPartitions.code());
        let created = create(-1);
        assert_eq!((created.num_partitions, created.replication_factor), (1, replicas));
        for policy in [Some("delete"), Some("compact,delete"), None] {
            assert_eq!(
                alter(&mut world, "_schemas", POLICY, policy),
                ErrorCode::InvalidConfig.code()
            );
        }
    }
}
