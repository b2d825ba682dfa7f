//! Tests a consumer whose partition loses records that it has read.

use std::time::Duration;

use ottla_client::client::{CoordinatorKind, Lane, Target};
use ottla_client::offsets::Committed;
use ottla_client::{
    Admin, Consumer, ConsumerOptions, NewTopic, OffsetSpec, Producer, ProducerOptions,
    ProducerRecord, Result, TopicPartition,
};
use ottla_env::Env;
use ottla_env::sim::SimEnv;
use ottla_protocol::messages::OffsetCommitRequest;
use ottla_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use ottla_protocol::{ErrorCode, Str};

use crate::world::{World, value};

const UNCLEAN: &[(&str, &str)] =
    &[("unclean.leader.election.enable", "true"), ("min.insync.replicas", "1")];

async fn send(world: &World, word: &str, count: usize) {
    let producer = Producer::new(world.client(), ProducerOptions::default()).unwrap();
    for number in 0..count {
        producer.send_and_wait(ProducerRecord::new("t", format!("{word}{number}"))).await.unwrap();
    }
}

fn consumer(world: &World, reset: Option<OffsetSpec>) -> Consumer<SimEnv> {
    let options = ConsumerOptions {
        group: Some(Str::from("g")),
        reset,
        auto_commit: None,
        ..Default::default()
    };
    let mut consumer = Consumer::new(world.client(), options);
    consumer.assign([TopicPartition::new("t", 0)]);
    consumer
}

/// All values that arrive until none has come for a while.
async fn read(consumer: &mut Consumer<SimEnv>) -> Result<String> {
    let mut values = Vec::new();
    loop {
        let records = consumer.poll(Duration::from_secs(40)).await?;
        if records.is_empty() {
            return Ok(values.join(" "));
        }
        values.extend(records.iter().map(value));
    }
}

#[test]
fn a_consumer_goes_on_where_the_logs_diverge() {
    // The new log is shorter than the position, or has grown past it.
    for (new_records, expected) in [(1, "new0"), (4, "new0 new1 new2 new3")] {
        World::run_with(1, 3, UNCLEAN, async |world| {
            let admin = Admin::new(world.client());
            admin
                .create_topic(
                    &NewTopic { replication_factor: Some(2), ..NewTopic::new("t").partitions(1) },
                    false,
                )
                .await
                .unwrap();
            let replicas =
                admin.describe_topic(&"t".into()).await.unwrap().partitions[0].replicas.clone();
            send(world, "both", 2).await;
            let mut running = consumer(world, Some(OffsetSpec::Earliest));
            assert_eq!(read(&mut running).await.unwrap(), "both0 both1");
            world.kill(replicas[1]);
            send(world, "lost", 2).await;
            assert_eq!(read(&mut running).await.unwrap(), "lost0 lost1");
            // Putting a record back keeps the epoch.
            running.seek(&TopicPartition::new("t", 0), 3).unwrap();
            running.commit().await.unwrap();
            world.env.sleep(Duration::from_secs(10)).await;
            world.kill(replicas[0]);
            world.restart(replicas[1]).await;
            send(world, "new", new_records).await;

            assert_eq!(read(&mut running).await.unwrap(), expected);
            world.restart(replicas[0]).await;
            // These two begin at the committed offset, which has the epoch of the lost records.
            assert_eq!(
                read(&mut consumer(world, Some(OffsetSpec::Latest))).await.unwrap(),
                expected
            );
            let error = read(&mut consumer(world, None)).await.unwrap_err();
            assert_eq!(error.code(), Some(ErrorCode::OffsetOutOfRange));
            assert!(error.to_string().contains("offsets 2 to 2"), "{error}");

            // The new log may reach the committed offset again, with another epoch.
            let mut next = consumer(world, Some(OffsetSpec::Latest));
            assert_eq!(read(&mut next).await.unwrap(), expected);
            next.commit().await.unwrap();
            assert_eq!(read(&mut consumer(world, None)).await.unwrap(), "");
        });
    }
}

#[test]
fn a_topic_that_is_created_again_is_read_from_its_beginning() {
    World::run(1, 1, async |world| {
        world.create_topic("t", 1).await;
        let mut consumer = consumer(world, Some(OffsetSpec::Latest));
        assert_eq!(read(&mut consumer).await.unwrap(), "");
        send(world, "old", 1).await;
        assert_eq!(read(&mut consumer).await.unwrap(), "old0");
        Admin::new(world.client()).delete_topic(&"t".into()).await.unwrap();
        world.create_topic("t", 1).await;
        send(world, "new", 2).await;
        assert_eq!(read(&mut consumer).await.unwrap(), "new0 new1");

        // A seek holds in the new topic.
        Admin::new(world.client()).delete_topic(&"t".into()).await.unwrap();
        world.create_topic("t", 1).await;
        send(world, "third", 3).await;
        consumer.seek(&TopicPartition::new("t", 0), 1).unwrap();
        assert_eq!(read(&mut consumer).await.unwrap(), "third1 third2");
    });
}

#[test]
fn a_classic_group_notices_a_topic_that_is_created_late_or_again() {
    World::run(1, 1, async |world| {
        let options = ConsumerOptions {
            group: Some(Str::from("g")),
            reset: Some(OffsetSpec::Earliest),
            ..Default::default()
        };
        let mut consumer = Consumer::new(world.client(), options);
        consumer.subscribe([Str::from("t")]).unwrap();
        for word in ["first", "second"] {
            assert_eq!(read(&mut consumer).await.unwrap(), "");
            world.create_topic("t", 1).await;
            send(world, word, 1).await;
            assert_eq!(read(&mut consumer).await.unwrap(), format!("{word}0"));
            Admin::new(world.client()).delete_topic(&"t".into()).await.unwrap();
        }
    });
}

#[test]
fn a_missing_topic_and_a_silent_broker_hold_up_no_consumer() {
    World::run(1, 3, async |world| {
        world.create_topic("t", 1).await;
        send(world, "before", 1).await;
        let group = Str::from("g");
        let options = ConsumerOptions {
            group: Some(group.clone()),
            reset: Some(OffsetSpec::Earliest),
            auto_commit: None,
            ..Default::default()
        };
        let client = world.client();
        let mut consumer = Consumer::new(client.clone(), options);
        consumer.subscribe(["t", "missing"].map(Str::from)).unwrap();
        assert_eq!(read(&mut consumer).await.unwrap(), "before0");
        let coordinator = client.coordinator(CoordinatorKind::Group, &group).await.unwrap();
        let (leader, _) = client.cluster().leader("t", 0).unwrap();
        let mut others = Vec::from_iter(client.cluster().brokers.keys().copied());
        others.retain(|id| ![coordinator, leader].contains(id));
        world.silence(others[0]);
        for _ in 0..30 {
            let poll = consumer.poll(Duration::from_secs(1));
            assert_eq!(world.env.timeout(Duration::from_secs(2), poll).await.unwrap().unwrap(), []);
        }
        // Each commit looks for the coordinator, and may ask the silent broker first.
        for offset in [0, 1].repeat(10) {
            consumer.seek(&TopicPartition::new("t", 0), offset).unwrap();
            world.env.timeout(Duration::from_secs(15), consumer.commit()).await.unwrap().unwrap();
        }
    });
}

#[test]
fn a_committed_epoch_that_the_log_has_never_had_is_ignored() {
    World::run(1, 3, async |world| {
        world.create_topic("t", 1).await;
        send(world, "old", 2).await;
        let committed = Committed { offset: 1, leader_epoch: 7, metadata: Str::default() };
        let mut consumer = consumer(world, Some(OffsetSpec::Earliest));
        consumer.commit_offsets(&[(TopicPartition::new("t", 0), committed)].into()).await.unwrap();
        assert_eq!(read(&mut consumer).await.unwrap(), "old1");
    });
}

#[test]
fn a_stale_epoch_that_an_older_consumer_has_committed_causes_no_replay() {
    World::run(1, 3, async |world| {
        world.create_topic("t", 1).await;
        send(world, "read", 1).await;
        let partitions = Admin::new(world.client()).describe_topic(&"t".into()).await.unwrap();
        let leader = partitions.partitions[0].replicas[0];
        world.kill(leader);
        send(world, "skipped", 2).await;
        world.restart(leader).await;
        send(world, "new", 1).await;

        // What release 0.6.0 sent after it had read one record and sought forward.
        let partitions = vec![OffsetCommitRequestPartition {
            committed_offset: 3,
            committed_leader_epoch: 0,
            ..Default::default()
        }];
        let topic = OffsetCommitRequestTopic { name: "t".into(), partitions, ..Default::default() };
        let request =
            OffsetCommitRequest { group_id: "g".into(), topics: vec![topic], ..Default::default() };
        let mut consumer = consumer(world, Some(OffsetSpec::Earliest));
        let partition = [TopicPartition::new("t", 0)];
        assert!(consumer.committed(&partition).await.unwrap().is_empty());
        let client = world.client();
        let coordinator = client.coordinator(CoordinatorKind::Group, &"g".into()).await.unwrap();
        let target = Target::Broker(coordinator);
        client.call(target, Lane::default(), &request, Duration::ZERO).await.unwrap();

        assert_eq!(consumer.committed(&partition).await.unwrap()[&partition[0]].leader_epoch, 0);
        assert_eq!(read(&mut consumer).await.unwrap(), "new0");
    });
}

#[test]
fn a_truncation_that_compaction_hides_stops_only_a_consumer_that_needs_no_proof() {
    World::run_with(1, 3, UNCLEAN, async |world| {
        let settings = [
            ("cleanup.policy", "compact"),
            ("segment.ms", "1000"),
            ("min.cleanable.dirty.ratio", "0"),
        ];
        let topic = NewTopic {
            replication_factor: Some(2),
            configs: settings.map(|(key, value)| (key.into(), value.into())).into(),
            ..NewTopic::new("t").partitions(1)
        };
        let admin = Admin::new(world.client());
        admin.create_topic(&topic, false).await.unwrap();
        let replicas =
            admin.describe_topic(&"t".into()).await.unwrap().partitions[0].replicas.clone();
        let send = async |key: &'static str, value: &'static str| {
            let producer = Producer::new(world.client(), ProducerOptions::default()).unwrap();
            producer.send_and_wait(ProducerRecord::new("t", value).with_key(key)).await.unwrap();
            world.env.sleep(Duration::from_secs(60)).await;
        };
        send("a", "both").await;
        world.kill(replicas[1]);
        send("b", "lost").await;
        let partition = TopicPartition::new("t", 0);
        let mut usual = consumer(world, Some(OffsetSpec::Earliest));
        assert_eq!(read(&mut usual).await.unwrap(), "both lost");
        let mut of_view = consumer(world, None).with_unproven_divergences();
        of_view.seek_to_position(&partition, usual.log_position(&partition).unwrap()).unwrap();
        world.kill(replicas[0]);
        world.restart(replicas[1]).await;
        for (key, value) in [("c", "replaced"), ("c", "new"), ("d", "last")] {
            send(key, value).await;
        }

        assert_eq!(read(&mut usual).await.unwrap(), "new last");
        assert_eq!(read(&mut of_view).await.unwrap_err().code(), Some(ErrorCode::OffsetOutOfRange));
    });
}
