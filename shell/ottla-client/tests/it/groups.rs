//! Tests consumers with `group.protocol=consumer`: partitions move without stopping the group, and no record is lost.

use std::collections::BTreeSet;
use std::time::Duration;

use ottla_client::{
    Admin, ClientOptions, Consumer, ConsumerOptions, CoordinatorKind, GroupProtocol, Isolation,
    OffsetSpec, Producer, ProducerOptions, ProducerRecord, TopicPartition, TransactionOptions,
    TransactionWriter,
};
use ottla_env::Env;
use ottla_env::sim::SimEnv;
use ottla_protocol::{ErrorCode, Str};

use crate::world::{World, value};

const GROUP: &str = "readers";
const PARTITIONS: i32 = 6;

fn options() -> ConsumerOptions {
    ConsumerOptions {
        group: Some(GROUP.into()),
        reset: Some(OffsetSpec::Earliest),
        ..ConsumerOptions::default()
    }
}

/// A consumer that has not subscribed yet.
async fn unsubscribed(world: &World, options: ConsumerOptions) -> Consumer<SimEnv> {
    let protocol = GroupProtocol::Consumer { assignor: None };
    Consumer::new(world.client(), options).with_protocol(protocol)
}

async fn consumer(world: &World, options: ConsumerOptions) -> Consumer<SimEnv> {
    let mut consumer = unsubscribed(world, options).await;
    consumer.subscribe(["t".into()]).unwrap();
    consumer
}

/// Writes values to all partitions in turn.
async fn produce(world: &World, topic: &'static str, values: std::ops::Range<usize>) {
    let producer = Producer::new(world.client(), ProducerOptions::default()).unwrap();
    for value in values {
        let partition = i32::try_from(value).unwrap() % PARTITIONS;
        let value = value.to_string();
        let record =
            ProducerRecord { partition: Some(partition), ..ProducerRecord::new(topic, value) };
        producer.send(record).await.unwrap();
    }
    producer.flush().await;
}

/// Polls all consumers in turn until each has its number of partitions. Returns the values that they read.
async fn until_assigned(consumers: &mut [(&mut Consumer<SimEnv>, usize)]) -> Vec<usize> {
    let mut read = Vec::new();
    let is_assigned = |(consumer, count): &(&mut Consumer<SimEnv>, usize)| {
        consumer.assignment().count() == *count
    };
    for _ in 0..1000 {
        if consumers.iter().all(is_assigned) {
            return read;
        }
        for (consumer, _) in &mut *consumers {
            let records = consumer.poll(Duration::from_millis(100)).await.unwrap();
            read.extend(records.iter().map(|record| value(record).parse::<usize>().unwrap()));
        }
    }
    let counts: Vec<usize> = consumers.iter().map(|(one, _)| one.assignment().count()).collect();
    panic!("the partitions are still {counts:?}");
}

/// Reads until there are no more records.
async fn drain(consumer: &mut Consumer<SimEnv>) -> Vec<usize> {
    let mut read = Vec::new();
    loop {
        let records = consumer.poll(Duration::from_secs(2)).await.unwrap();
        if records.is_empty() {
            return read;
        }
        read.extend(records.iter().map(|record| value(record).parse::<usize>().unwrap()));
    }
}

fn all_once(mut read: Vec<usize>, count: usize) {
    read.sort_unstable();
    assert_eq!(read, (0..count).collect::<Vec<_>>());
}

/// Goal: members share the partitions, and each record is read once while members come and go.
#[test]
fn members_come_and_go_and_each_record_is_read_once() {
    World::run(1, 1, async |world| {
        world.create_topic("t", PARTITIONS).await;
        produce(world, "t", 0..60).await;
        let mut one = consumer(world, options()).await;
        let mut read = until_assigned(&mut [(&mut one, 6)]).await;
        read.extend(drain(&mut one).await);
        let mut two = consumer(world, options()).await;
        read.extend(until_assigned(&mut [(&mut one, 3), (&mut two, 3)]).await);
        produce(world, "t", 60..120).await;
        read.extend(drain(&mut one).await);
        read.extend(drain(&mut two).await);
        one.close().await.unwrap();
        produce(world, "t", 120..180).await;
        read.extend(until_assigned(&mut [(&mut two, 6)]).await);
        read.extend(drain(&mut two).await);
        assert!(two.membership().1 > 0);
        two.close().await.unwrap();
        all_once(read, 180);
        let (kind, described) =
            Admin::new(world.client()).describe_typed_group(&GROUP.into()).await.unwrap();
        assert_eq!((kind, &*described.state, described.members.len()), ("consumer", "Empty", 0));
    });
}

/// Goal: a static member that comes back has its partitions again, and the others notice nothing. Its instance id is
/// free only after it has left.
#[test]
fn a_static_member_returns_to_its_partitions() {
    World::run(2, 1, async |world| {
        world.create_topic("t", PARTITIONS).await;
        let fixed = || ConsumerOptions { group_instance_id: Some("fixed".into()), ..options() };
        let mut other = consumer(world, options()).await;
        let mut first = consumer(world, fixed()).await;
        until_assigned(&mut [(&mut first, 3), (&mut other, 3)]).await;
        let had: BTreeSet<_> = first.assignment().cloned().collect();

        let mut rival = consumer(world, fixed()).await;
        let refused = loop {
            if let Err(error) = rival.poll(Duration::from_millis(100)).await {
                break error;
            }
        };
        assert_eq!(refused.code(), Some(ErrorCode::UnreleasedInstanceId));
        drop(rival);

        let since = other.membership().1;
        first.close().await.unwrap();
        let mut second = consumer(world, fixed()).await;
        until_assigned(&mut [(&mut second, 3)]).await;
        assert_eq!(second.assignment().cloned().collect::<BTreeSet<_>>(), had);
        other.poll(Duration::from_secs(10)).await.unwrap();
        assert_eq!(other.membership().1, since);
    });
}

/// Goal: a pattern also finds topics that are created later.
#[test]
fn a_pattern_finds_new_topics() {
    World::run(3, 1, async |world| {
        world.create_topic("logs-a", PARTITIONS).await;
        world.create_topic("other", PARTITIONS).await;
        let mut consumer = unsubscribed(world, options()).await;
        consumer.subscribe_pattern("logs-.*").unwrap();
        until_assigned(&mut [(&mut consumer, 6)]).await;
        world.create_topic("logs-b", PARTITIONS).await;
        produce(world, "logs-b", 0..12).await;
        let mut read = until_assigned(&mut [(&mut consumer, 12)]).await;
        read.extend(drain(&mut consumer).await);
        all_once(read, 12);
        // The subscription may change. The member stays in the group.
        let member = consumer.membership().0;
        consumer.subscribe(["other".into()]).unwrap();
        until_assigned(&mut [(&mut consumer, 6)]).await;
        assert!(consumer.assignment().all(|partition| partition.topic == "other"));
        assert_eq!(consumer.membership().0, member);
    });
}

/// Goal: a member that could not be reached for longer than its session joins again, reads everything, and can commit.
#[test]
fn a_member_that_was_removed_joins_again() {
    World::run(4, 1, async |world| {
        world.create_topic("t", PARTITIONS).await;
        produce(world, "t", 0..60).await;
        let mut one = consumer(world, options()).await;
        let mut read: BTreeSet<usize> =
            until_assigned(&mut [(&mut one, 6)]).await.into_iter().collect();
        read.extend(drain(&mut one).await);
        one.commit().await.unwrap();
        let since = one.membership().1;
        world.set_reachable(false);
        world.env.sleep(Duration::from_secs(120)).await;
        world.set_reachable(true);
        produce(world, "t", 60..120).await;
        // It may read a little before it learns that it was removed.
        while read.len() < 120 || one.membership().1 == since {
            let records = one.poll(Duration::from_secs(1)).await.unwrap();
            read.extend(records.iter().map(|record| value(record).parse::<usize>().unwrap()));
        }
        read.extend(drain(&mut one).await);
        one.close().await.unwrap();
        let partition = TopicPartition::new("t", 0);
        let reader = consumer(world, options()).await;
        let committed = reader.committed(std::slice::from_ref(&partition)).await.unwrap();
        assert_eq!(committed[&partition].offset, 20);
    });
}

/// Goal: an application that does not poll loses its partitions to the others, and gets some back when it polls again.
#[test]
fn a_member_that_does_not_poll_gives_up_its_partitions() {
    World::run(5, 1, async |world| {
        world.create_topic("t", PARTITIONS).await;
        let short = || ConsumerOptions { rebalance_timeout: Duration::from_secs(20), ..options() };
        let mut stuck = consumer(world, short()).await;
        let mut other = consumer(world, short()).await;
        until_assigned(&mut [(&mut stuck, 3), (&mut other, 3)]).await;
        until_assigned(&mut [(&mut other, 6)]).await;
        until_assigned(&mut [(&mut stuck, 3), (&mut other, 3)]).await;
    });
}

/// Goal: the coordinator's errors reach the application, with the reason.
#[test]
fn refusals_are_explained() {
    World::run(6, 1, async |world| {
        world.create_topic("t", PARTITIONS).await;
        let protocol = GroupProtocol::Consumer { assignor: Some("best".into()) };
        let mut consumer = Consumer::new(world.client(), options()).with_protocol(protocol);
        consumer.subscribe(["t".into()]).unwrap();
        let error = consumer.poll(Duration::from_secs(10)).await.unwrap_err();
        assert_eq!(error.code(), Some(ErrorCode::UnsupportedAssignor));
        assert!(error.to_string().contains("Supported assignors: uniform, range"), "{error}");

        let mut consumer = unsubscribed(world, options()).await;
        consumer.subscribe_pattern("(").unwrap();
        let error = consumer.poll(Duration::from_secs(10)).await.unwrap_err();
        assert_eq!(error.code(), Some(ErrorCode::InvalidRegularExpression));
    });
}

/// Goal: members of both protocols share a group, and each record is read once.
#[test]
fn both_protocols_share_a_group() {
    World::run(7, 1, async |world| {
        world.create_topic("t", PARTITIONS).await;
        produce(world, "t", 0..60).await;
        let mut classic = Consumer::new(world.client(), options());
        classic.subscribe(["t".into()]).unwrap();
        let mut read = until_assigned(&mut [(&mut classic, 6)]).await;
        let mut newer = consumer(world, options()).await;
        read.extend(until_assigned(&mut [(&mut classic, 3), (&mut newer, 3)]).await);
        read.extend(drain(&mut classic).await);
        read.extend(drain(&mut newer).await);
        all_once(read, 60);
        classic.close().await.unwrap();
        until_assigned(&mut [(&mut newer, 6)]).await;
    });
}

/// Goal: a member keeps its partitions and its membership when the coordinator dies.
#[test]
fn members_outlive_their_coordinator() {
    World::run(8, 3, async |world| {
        world.create_topic("t", PARTITIONS).await;
        let mut one = consumer(world, options()).await;
        let mut two = consumer(world, options()).await;
        let mut read = until_assigned(&mut [(&mut one, 3), (&mut two, 3)]).await;
        let group = Str::from(GROUP);
        for round in 0..3 {
            let client = world.client();
            let victim = client.coordinator(CoordinatorKind::Group, &group).await.unwrap();
            world.kill(victim);
            produce(world, "t", round * 60..(round + 1) * 60).await;
            while read.len() < (round + 1) * 60 {
                for consumer in [&mut one, &mut two] {
                    let records = consumer.poll(Duration::from_millis(200)).await.unwrap();
                    read.extend(records.iter().map(|one| value(one).parse::<usize>().unwrap()));
                }
            }
            one.commit().await.unwrap();
            two.commit().await.unwrap();
            world.restart(victim).await;
        }
        all_once(read, 180);
    });
}

/// Goal: an application may drop a poll at any moment, for example when it is interrupted. It still gets each record once.
/// Method: each poll requests metadata, and most are dropped at some point of their work.
#[test]
fn a_dropped_poll_loses_no_record() {
    World::run(9, 1, async |world| {
        const RECORDS: usize = 120;
        world.create_topic("t", PARTITIONS).await;
        produce(world, "t", 0..RECORDS).await;
        let limits = ClientOptions { metadata_max_age: Duration::ZERO, ..ClientOptions::default() };
        let options = ConsumerOptions { poll_records_max: 3, ..options() };
        let mut consumer = Consumer::new(world.client_with(limits), options);
        consumer.assign((0..PARTITIONS).map(|index| TopicPartition::new("t", index)));
        let mut read = Vec::new();
        for _ in 0..10_000 {
            let patience = Duration::from_micros(1 + world.sim.random_below(20_000));
            let polled = world.env.timeout(patience, consumer.poll(Duration::from_secs(1))).await;
            let records = polled.map_or(Vec::new(), Result::unwrap);
            read.extend(records.iter().map(|record| value(record).parse::<usize>().unwrap()));
            if read.len() == RECORDS {
                break;
            }
        }
        all_once(read, RECORDS);
    });
}

/// Goal: partitions are read while an open transaction may still change the committed offsets of another one.
#[test]
fn an_open_transaction_delays_only_its_partitions() {
    World::run(10, 1, async |world| {
        world.create_topic("t", PARTITIONS).await;
        produce(world, "t", 0..60).await;
        let stable = || ConsumerOptions {
            isolation: Isolation::ReadCommitted,
            auto_commit: None,
            ..options()
        };
        let at = |index| TopicPartition::new("t", index);
        let mut copier = Consumer::new(world.client(), stable());
        copier.assign([at(0)]);
        assert_eq!(drain(&mut copier).await.len(), 10);
        let options = TransactionOptions::new("w");
        let mut writer = TransactionWriter::open(world.client(), options).await.unwrap();
        let transaction = writer.begin().await.unwrap();
        transaction.commit_offsets(&copier.consumed_offsets().unwrap()).await.unwrap();

        let mut reader = Consumer::new(world.client(), stable());
        reader.assign([at(1)]);
        reader.seek(&at(1), 0).unwrap();
        assert_eq!(drain(&mut reader).await.len(), 10);
        reader.assign([at(0), at(1)]);
        produce(world, "t", 60..120).await;
        assert_eq!(drain(&mut reader).await.len(), 10);
        assert_eq!(reader.position(&at(0)), None);
        transaction.commit().await.unwrap();
        assert_eq!(drain(&mut reader).await.len(), 10);
        assert_eq!(reader.position(&at(0)), Some(20));
    });
}
