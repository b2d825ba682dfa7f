//! Tests the share consumer and the admin calls for share groups.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use ottla_client::{
    AckOutcome, Admin, LockedRecord, Producer, ProducerOptions, ProducerRecord, ShareAcquireMode,
    ShareConsumer, ShareConsumerOptions, TopicPartition, TransactionOptions, TransactionWriter,
};
use ottla_env::Env;
use ottla_env::sim::SimEnv;
use ottla_protocol::{ErrorCode, Str};

use crate::world::{World, value};

const SECOND: Duration = Duration::from_secs(1);
const GROUP: Str = Str::from_static("workers");

/// Makes the topic with this many records in each partition, and a group that begins at its start.
async fn queue(world: &World, partitions: i32, records: i32) -> Admin<SimEnv> {
    world.create_topic("jobs", partitions).await;
    let producer = Producer::new(world.client(), ProducerOptions::default()).unwrap();
    for number in 0..partitions * records {
        let record = ProducerRecord::new("jobs", number.to_string());
        drop(
            producer
                .send(ProducerRecord { partition: Some(number % partitions), ..record })
                .await
                .unwrap(),
        );
    }
    producer.close().await;
    let admin = Admin::new(world.client());
    let starts = (0..partitions).map(|index| (TopicPartition::new("jobs", index), 0));
    admin.set_share_group_offsets(&GROUP, &starts.collect()).await.unwrap();
    admin
}

fn worker(world: &World, mode: ShareAcquireMode) -> ShareConsumer<SimEnv> {
    let mut options = ShareConsumerOptions::new(GROUP);
    options.acquire_mode = mode;
    let mut consumer = ShareConsumer::new(world.client(), options);
    consumer.subscribe(["jobs"]);
    consumer
}

async fn take<const N: usize>(consumer: &mut ShareConsumer<SimEnv>) -> [LockedRecord; N] {
    consumer.poll_up_to(N, 60 * SECOND).await.unwrap().try_into().unwrap()
}

fn confirmed(outcomes: Vec<AckOutcome>) -> BTreeMap<i64, bool> {
    outcomes.into_iter().map(|one| (one.offset, one.result.is_ok())).collect()
}

async fn lag(admin: &Admin<SimEnv>) -> Option<i64> {
    admin.share_group_offsets(&GROUP).await.unwrap().values().map(|offset| offset.lag).sum()
}

#[test]
fn only_a_released_record_comes_again() {
    World::run(1, 1, async |world| {
        let admin = queue(world, 1, 3).await;
        let mut consumer = worker(world, ShareAcquireMode::BatchOptimized);
        let [first, second, third] = take(&mut consumer).await;
        consumer.reject(third);
        consumer.accept(first);
        consumer.release(second);
        assert_eq!(confirmed(consumer.commit().await), [(0, true), (1, true), (2, true)].into());
        assert_eq!(lag(&admin).await, Some(1));
        let [again] = take(&mut consumer).await;
        assert_eq!((value(&again), again.delivery_count()), ("1".to_owned(), 2));
        consumer.accept(again);
        // The poll sends the acknowledgement. Its result is reported by the next commit, here by `close`.
        assert!(consumer.poll(SECOND).await.unwrap().is_empty());
        assert_eq!(lag(&admin).await, Some(0));
        assert_eq!(confirmed(consumer.close().await), [(1, true)].into());
    });
}

#[test]
fn an_expired_lock_does_not_spoil_a_renewed_one() {
    World::run(2, 1, async |world| {
        queue(world, 1, 5).await;
        let mut consumer = worker(world, ShareAcquireMode::RecordLimit);
        let [forgotten, mut renewed] = take(&mut consumer).await;
        for _ in 0..3 {
            world.env.sleep(consumer.lock_duration().unwrap() / 2).await;
            consumer.renew(&mut renewed);
            assert_eq!(confirmed(consumer.commit().await), [(1, true)].into());
        }
        consumer.accept(forgotten);
        consumer.accept(renewed);
        assert_eq!(confirmed(consumer.commit().await), [(0, false), (1, true)].into());
    });
}

#[test]
fn a_lock_ends_with_its_connection() {
    World::run(3, 1, async |world| {
        queue(world, 1, 1).await;
        let mut consumer = worker(world, ShareAcquireMode::RecordLimit);
        let [old] = take(&mut consumer).await;
        world.reset_connections();
        let [new] = take(&mut consumer).await;
        consumer.reject(old);
        assert_eq!(confirmed(consumer.commit().await), [(0, false)].into());
        consumer.accept(new);
        assert_eq!(confirmed(consumer.commit().await), [(0, true)].into());
    });
}

#[test]
fn every_record_is_accepted_while_leaders_change() {
    for mode in [ShareAcquireMode::BatchOptimized, ShareAcquireMode::RecordLimit] {
        World::run(4, 3, async |world| {
            let admin = queue(world, 3, 8).await;
            let mut consumer = worker(world, mode);
            let mut seen = BTreeSet::new();
            let mut done = BTreeSet::new();
            for round in 0..60 {
                let records = consumer.poll_up_to(2, SECOND).await.unwrap();
                assert!(mode == ShareAcquireMode::BatchOptimized || records.len() <= 2);
                match round {
                    1 => world.kill(1),
                    4 => world.restart(1).await,
                    _ => {}
                }
                for record in records {
                    assert!(!done.contains(&(record.partition, record.offset)), "{record:?}");
                    seen.insert(value(&record));
                    consumer.accept(record);
                }
                let outcomes = consumer.commit().await.into_iter().filter(|one| one.result.is_ok());
                done.extend(outcomes.map(|one| (one.partition.partition, one.offset)));
            }
            assert_eq!((seen.len(), lag(&admin).await), (24, Some(0)), "{mode:?}");
        });
    }
}

#[test]
fn a_silent_leader_does_not_pause_the_partitions_of_the_others() {
    World::run(7, 3, async |world| {
        queue(world, 3, 20).await;
        let mut consumer = worker(world, ShareAcquireMode::RecordLimit);
        let [first] = take(&mut consumer).await;
        let cluster = world.client().topics(&["jobs".into()], false).await.unwrap();
        world.silence(cluster.leader("jobs", first.partition).unwrap().0);
        consumer.accept(first);
        let deadline = world.env.now() + 5 * SECOND;
        let mut accepted = 0;
        while world.env.now() < deadline {
            for record in consumer.poll_up_to(1, SECOND / 10).await.unwrap() {
                consumer.accept(record);
            }
            accepted +=
                consumer.take_ack_outcomes().iter().filter(|one| one.result.is_ok()).count();
        }
        assert_eq!(accepted, 40);
    });
}

#[test]
fn markers_are_finished_without_the_application() {
    World::run(5, 1, async |world| {
        let admin = queue(world, 1, 0).await;
        let mut writer =
            TransactionWriter::open(world.client(), TransactionOptions::new("w")).await.unwrap();
        for text in ["a", "b"] {
            let transaction = writer.begin().await.unwrap();
            drop(transaction.send(ProducerRecord::new("jobs", text)).await.unwrap());
            transaction.commit().await.unwrap();
        }
        world.env.sleep(SECOND).await;
        let mut consumer = worker(world, ShareAcquireMode::BatchOptimized);
        let [first] = take(&mut consumer).await;
        let [second] = take(&mut consumer).await;
        consumer.accept(first);
        consumer.accept(second);
        assert_eq!(confirmed(consumer.commit().await), [(0, true), (2, true)].into());
        assert!(consumer.poll(SECOND).await.unwrap().is_empty());
        assert_eq!(lag(&admin).await, Some(0));
    });
}

#[test]
fn a_member_that_stops_polling_leaves_until_its_next_poll() {
    World::run(6, 1, async |world| {
        let admin = queue(world, 1, 1).await;
        let members = async || admin.describe_share_group(&GROUP).await.unwrap().members.len();
        let mut consumer = worker(world, ShareAcquireMode::RecordLimit);
        drop(take::<1>(&mut consumer).await);
        assert_eq!(members().await, 1);
        world.env.sleep(310 * SECOND).await;
        assert_eq!(members().await, 0);
        assert_eq!(take::<1>(&mut consumer).await[0].delivery_count(), 2);
        assert_eq!(members().await, 1);
    });
}

#[test]
fn a_member_that_was_frozen_joins_again_without_an_error() {
    World::run(9, 1, async |world| {
        let admin = queue(world, 1, 0).await;
        let mut consumer = worker(world, ShareAcquireMode::RecordLimit);
        assert!(consumer.poll(10 * SECOND).await.unwrap().is_empty());
        world.freeze_clients(100 * SECOND).await;
        assert!(consumer.poll(10 * SECOND).await.unwrap().is_empty());
        assert_eq!(admin.describe_share_group(&GROUP).await.unwrap().members.len(), 1);
    });
}

#[test]
fn offsets_change_only_in_an_empty_group() {
    World::run(7, 1, async |world| {
        let admin = queue(world, 1, 3).await;
        let partition = TopicPartition::new("jobs", 0);
        let mut consumer = worker(world, ShareAcquireMode::RecordLimit);
        drop(take::<1>(&mut consumer).await);
        let described = admin.describe_share_group(&GROUP).await.unwrap();
        assert_eq!(&described.members[0].member_id, consumer.member_id());
        assert_eq!(described.members[0].assignment, std::slice::from_ref(&partition));
        let to = [(partition.clone(), 2)].into();
        let refused = admin.set_share_group_offsets(&GROUP, &to).await.unwrap_err();
        assert_eq!(refused.code(), Some(ErrorCode::NonEmptyGroup));
        consumer.close().await;
        admin.set_share_group_offsets(&GROUP, &to).await.unwrap();
        assert_eq!(admin.share_group_offsets(&GROUP).await.unwrap()[&partition].start, Some(2));
        let deleted = admin.delete_share_group_offsets(&GROUP, &["jobs".into()]).await.unwrap();
        assert_eq!(deleted, [("jobs".into(), Ok(()))].into());
        assert!(admin.share_group_offsets(&GROUP).await.unwrap().is_empty());
        assert_eq!(admin.list_share_groups().await.unwrap()[0].group, GROUP);
    });
}

#[test]
fn a_group_of_another_type_is_reported() {
    World::run(8, 1, async |world| {
        world.create_topic("jobs", 1).await;
        let offsets = [(TopicPartition::new("jobs", 0), 0)].into();
        Admin::new(world.client()).set_group_offsets(&GROUP, &offsets).await.unwrap();
        let refused =
            worker(world, ShareAcquireMode::RecordLimit).poll(60 * SECOND).await.unwrap_err();
        assert_eq!(refused.code(), Some(ErrorCode::GroupIdNotFound));
    });
}
