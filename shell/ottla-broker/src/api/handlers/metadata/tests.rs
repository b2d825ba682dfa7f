//! Tests the topics and leaders in Metadata responses.

use ottla_metadata::MetadataRecord;
use ottla_protocol::messages::register_broker_record::BrokerEndpoint;
use ottla_protocol::messages::{
    BrokerRegistrationChangeRecord, PartitionRecord, RegisterBrokerRecord, TopicRecord,
};
use ottla_protocol::{Message, encode_to_bytes};

use super::*;

const ID: Uuid = Uuid::from_u128(77);
const NO_REFUSALS: &BTreeMap<Str, Refusal> = &BTreeMap::new();

/// Broker 1 is up, broker 2 is fenced. Broker 1 leads partition 0, broker 2 partition 1.
fn image() -> MetadataImage {
    let mut image = MetadataImage::default();
    let broker = |broker_id, fenced| RegisterBrokerRecord {
        broker_id,
        fenced,
        broker_epoch: 5,
        end_points: vec![BrokerEndpoint {
            name: "PLAINTEXT".into(),
            host: "h".into(),
            port: 9092,
            ..Default::default()
        }],
        ..Default::default()
    };
    let partition = |partition_id, leader| PartitionRecord {
        partition_id,
        topic_id: ID,
        replicas: vec![1, 2],
        isr: vec![leader],
        leader,
        leader_epoch: 3,
        partition_epoch: 4,
        ..Default::default()
    };
    let records: [MetadataRecord; 6] = [
        broker(1, true).into(),
        BrokerRegistrationChangeRecord {
            broker_id: 1,
            broker_epoch: 5,
            fenced: -1,
            ..Default::default()
        }
        .into(),
        broker(2, true).into(),
        TopicRecord { name: "t".into(), topic_id: ID, ..Default::default() }.into(),
        partition(0, 1).into(),
        partition(1, 2).into(),
    ];
    records.iter().for_each(|record| image.apply(record).unwrap());
    image
}

/// The view from the listener that broker 1 has.
fn view(image: &MetadataImage) -> ListenerView<'_> {
    ListenerView::new(image, "PLAINTEXT")
}

fn client<'a>(view: &'a ListenerView<'a>) -> MetadataClient<'a> {
    MetadataClient { view, version: 13 }
}

fn asked(name: Option<&'static str>, topic_id: Uuid) -> MetadataRequestTopic {
    MetadataRequestTopic { name: name.map(Str::from), topic_id, ..Default::default() }
}

#[test]
fn a_partition_with_a_fenced_leader_has_an_error() {
    let topic = look_up(client(&view(&image())), &asked(Some("t"), Uuid::ZERO), NO_REFUSALS);
    assert_eq!((topic.error_code, topic.topic_id), (0, ID));
    let codes: Vec<i16> = topic.partitions.iter().map(|p| p.error_code).collect();
    assert_eq!(codes, [0, ErrorCode::LeaderNotAvailable.code()]);
    let leaders: Vec<i32> = topic.partitions.iter().map(|p| p.leader_id).collect();
    assert_eq!(
        leaders,
        [1, -1],
        "a leader that is not in the answer's list of brokers is replaced by -1"
    );
    assert_eq!(topic.partitions[0].leader_epoch, 3);
    assert_eq!(topic.partitions[0].offline_replicas, [2]);
    assert_eq!(topic.topic_authorized_operations, i32::MIN);
}

/// Goal: as in Kafka, the leader is -1 if it does not have the client's listener.
#[test]
fn a_leader_without_the_clients_listener_is_omitted() {
    let image = image();
    let ask = |listener, version| {
        let client = MetadataClient { view: &ListenerView::new(&image, listener), version };
        look_up(client, &asked(Some("t"), Uuid::ZERO), NO_REFUSALS).partitions.swap_remove(0)
    };
    for (version, error) in [(13, ErrorCode::ListenerNotFound), (5, ErrorCode::LeaderNotAvailable)]
    {
        let partition = ask("OTHER", version);
        assert_eq!((partition.leader_id, partition.error_code), (-1, error.code()));
        assert_eq!(partition.offline_replicas, [1, 2]);
    }
    let oldest = ask("PLAINTEXT", 0);
    assert_eq!(oldest.error_code, ErrorCode::ReplicaNotAvailable.code());
    assert_eq!((oldest.leader_id, oldest.replica_nodes), (1, vec![1]));
}

#[test]
fn a_replica_in_a_failed_directory_is_offline() {
    let mut image = image();
    let lost = BrokerRegistrationChangeRecord {
        broker_id: 1,
        broker_epoch: 5,
        log_dirs: vec![Uuid::from_u128(8)],
        ..Default::default()
    };
    image.apply(&lost.into()).unwrap();
    let there = PartitionRecord {
        partition_id: 2,
        topic_id: ID,
        replicas: vec![1],
        isr: vec![1],
        leader: 1,
        directories: vec![Uuid::from_u128(9)],
        ..Default::default()
    };
    image.apply(&there.into()).unwrap();
    let topic = look_up(client(&view(&image)), &asked(Some("t"), Uuid::ZERO), NO_REFUSALS);
    assert_eq!(topic.partitions[2].offline_replicas, [1]);
}

#[test]
fn a_topic_is_found_by_id_even_with_an_empty_name() {
    let image = image();
    for name in [None, Some("")] {
        let found = look_up(client(&view(&image)), &asked(name, ID), NO_REFUSALS);
        assert_eq!((found.error_code, found.name.as_deref()), (0, Some("t")));
        let missing = look_up(client(&view(&image)), &asked(name, Uuid::ONE), NO_REFUSALS);
        assert_eq!(missing.error_code, ErrorCode::UnknownTopicId.code());
        assert_eq!((missing.name, missing.topic_id), (None, Uuid::ONE));
    }
}

#[test]
fn missing_topics_get_the_right_error() {
    let image = image();
    let code = |name, refusals: &BTreeMap<Str, Refusal>| {
        let topic = look_up(client(&view(&image)), &asked(Some(name), Uuid::ZERO), refusals);
        assert_eq!(topic.name.as_deref(), Some(name));
        ErrorCode::from_code(topic.error_code).unwrap()
    };
    assert_eq!(code("x", NO_REFUSALS), ErrorCode::UnknownTopicOrPartition);
    assert_eq!(code("a b", NO_REFUSALS), ErrorCode::InvalidTopicException);
    let refused = |code| BTreeMap::from([(Str::from("x"), Refusal::bare(code))]);
    assert_eq!(
        code("x", &refused(ErrorCode::KafkaStorageError)),
        ErrorCode::LeaderNotAvailable,
        "clients retry after a temporary error"
    );
    assert_eq!(
        code("x", &refused(ErrorCode::InvalidReplicationFactor)),
        ErrorCode::InvalidReplicationFactor
    );
    let mut image = image.clone();
    let stops = BrokerRegistrationChangeRecord {
        broker_id: 1,
        broker_epoch: 5,
        in_controlled_shutdown: 1,
        ..Default::default()
    };
    image.apply(&stops.into()).unwrap();
    let found = look_up(client(&view(&image)), &asked(Some("t"), Uuid::ZERO), NO_REFUSALS);
    assert_eq!((found.partitions[0].leader_id, found.partitions[0].error_code), (1, 0));
    let refused = refused(ErrorCode::InvalidReplicationFactor);
    let topic = look_up(client(&view(&image)), &asked(Some("x"), Uuid::ZERO), &refused);
    assert_eq!(
        topic.error_code,
        ErrorCode::LeaderNotAvailable.code(),
        "clients retry while a broker is restarting"
    );
}

#[test]
fn answers_can_be_encoded_in_every_version() {
    let image = image();
    for version in MetadataResponse::VERSIONS {
        let mut topics = vec![
            look_up(client(&view(&image)), &asked(Some("t"), Uuid::ZERO), NO_REFUSALS),
            look_up(client(&view(&image)), &asked(Some("none"), Uuid::ZERO), NO_REFUSALS),
        ];
        if version >= BY_ID {
            topics.push(look_up(client(&view(&image)), &asked(None, Uuid::ONE), NO_REFUSALS));
        }
        let response = MetadataResponse {
            topics,
            cluster_id: Some("c".into()),
            cluster_authorized_operations: operations::NOT_ASKED,
            ..Default::default()
        };
        encode_to_bytes(&response, version).unwrap();
    }
}

#[test]
fn authorized_operations_have_the_values_of_kafka() {
    assert_eq!((operations::TOPIC, operations::CLUSTER), (3576, 8096));
}
