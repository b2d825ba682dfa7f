//! Translated offsets of groups.

use std::time::Duration;

use ottla_client::admin::Resource;
use ottla_client::offsets::Committed;
use ottla_client::{
    Consumer, ConsumerOptions, ProducerRecord, ShareConsumer, ShareConsumerOptions, TopicPartition,
    TransactionOptions, TransactionWriter,
};
use ottla_mirror::MirrorOptions;

use crate::site::{Site, all_topics, catch_up, choice, mirror, number, record, refusal, run};

#[test]
fn a_group_goes_on_in_the_target_at_the_record_where_it_stands_in_the_source() {
    run(1, 1, async |_, source, target| {
        let options = || MirrorOptions { groups: choice("bill.*"), ..all_topics() };
        source.create("t", 1, &[]).await;
        source.write("t", 0..30).await;
        source.admin().delete_records(&partition(), 20).await.unwrap();
        for round in 3..8 {
            catch_up((source, target), options()).await;
            source.write("t", round * 10..round * 10 + 10).await;
        }
        set(source, "other", 50).await;
        // Move the group's offset forwards, backwards, and to before the first copied record.
        for (offset, next) in [(33, 33), (75, 75), (41, 41), (5, 20)] {
            set(source, "billing", offset).await;
            catch_up((source, target), options()).await;
            assert_eq!(next_number(target).await, next);
        }
        assert!(target.admin().group_offsets(&"other".into()).await.unwrap().is_empty());

        // The group has moved to the target, and has read further there.
        set(target, "billing", 44).await;
        let reached = next_number(target).await;
        set(source, "billing", 25).await;
        let refusal = refusal((source, target), options()).await;
        assert!(refusal.contains("group \"billing\" is ahead in the target"), "{refusal}");
        assert_eq!(next_number(target).await, reached);
    });
}

#[test]
fn a_group_gets_an_offset_in_a_partition_without_copies() {
    run(2, 1, async |_, source, target| {
        source.write("t", 0..10).await;
        set(source, "billing", 10).await;
        source.admin().delete_records(&partition(), 10).await.unwrap();
        catch_up((source, target), MirrorOptions { groups: choice(".*"), ..all_topics() }).await;
        target.write("t", 10..20).await;
        assert_eq!(next_number(target).await, 10);
    });
}

#[test]
fn a_group_far_behind_many_transactions_repeats_nothing() {
    // The key and the time of each record. With equal records, only their count tells the position of a group.
    let kinds: [fn(i64) -> (i64, i64); 3] =
        [|at| (at, 200_000 + at * 10), |_| (0, 5), |at| (at, 200_000 + at * 7919 % 100_000)];
    run(3, 1, async |_, source, target| {
        let topics = ["ordered", "equal", "shuffled"];
        let opened = TransactionWriter::open(source.client(), TransactionOptions::new("p"));
        let mut writer = opened.await.unwrap();
        for turn in 0..70 {
            let transaction = writer.begin().await.unwrap();
            for (topic, kind) in topics.into_iter().zip(kinds) {
                for (key, ms) in (turn * 20..turn * 20 + 20).map(kind) {
                    let small = ProducerRecord {
                        timestamp: Some(ms),
                        value: None,
                        headers: Vec::new(),
                        ..record(topic, key)
                    };
                    transaction.send(small).await.unwrap();
                }
            }
            transaction.commit().await.unwrap();
            // The mirror's transaction marker gets a newer timestamp than all records.
            if turn == 0 {
                catch_up((source, target), all_topics()).await;
            }
        }
        // Each transaction takes 21 offsets.
        let groups =
            [("a", 50, 48), ("b", 62, 60), ("c", 630, 600), ("d", 700, 667), ("e", 1459, 1390)];
        for (group, offset, _) in groups {
            let offsets = topics.map(|topic| (TopicPartition::new(topic, 0), offset));
            source.admin().set_group_offsets(&group.into(), &offsets.into()).await.unwrap();
        }
        catch_up((source, target), all_groups()).await;
        for topic in topics {
            let copies = target.read(topic).await;
            for (group, _, read) in groups {
                let offsets = target.admin().group_offsets(&group.into()).await.unwrap();
                let at = offsets[&TopicPartition::new(topic, 0)].offset;
                assert_eq!(
                    copies.iter().filter(|one| one.offset < at).count(),
                    read,
                    "{topic} {group}"
                );
            }
        }
    });
}

#[test]
fn a_translation_passes_no_record_of_another_writer() {
    let beside_others = || MirrorOptions { allows_other_writers: true, ..all_groups() };
    run(4, 1, async |_, source, target| {
        source.write("t", 0..10).await;
        set(source, "billing", 8).await;
        catch_up((source, target), beside_others()).await;
        // Producers have failed over, and the source returns with records that the group has read there.
        target.write("t", 100..110).await;
        source.write("t", 10..13).await;
        set(source, "billing", 13).await;
        catch_up((source, target), beside_others()).await;
        assert_eq!(next_number(target).await, 100);
        set(target, "billing", 16).await;
        catch_up((source, target), beside_others()).await;
        assert_eq!(next_number(target).await, 105);
        // Once the group has read them, it follows the source again.
        set(target, "billing", 21).await;
        source.write("t", 13..15).await;
        catch_up((source, target), beside_others()).await;
        assert_eq!(next_number(target).await, 13);
    });
}

#[test]
fn an_offset_keeps_its_metadata_and_a_named_group_must_exist() {
    run(5, 1, async |_, source, target| {
        source.write("t", 0..10).await;
        let named = || MirrorOptions { groups: choice("billing"), ..all_topics() };
        assert!(refusal((source, target), named()).await.contains("no group \"billing\""));
        let options = ConsumerOptions {
            group: Some("billing".into()),
            auto_commit: None,
            ..Default::default()
        };
        let mut consumer = Consumer::new(source.client(), options);
        for metadata in ["first", "second"] {
            let committed = Committed { offset: 4, leader_epoch: -1, metadata: metadata.into() };
            consumer.commit_offsets(&[(partition(), committed.clone())].into()).await.unwrap();
            catch_up((source, target), named()).await;
            assert_eq!(offset_in(target).await, committed);
        }
    });
}

#[test]
fn a_queue_goes_on_at_its_first_open_job_with_its_settings() {
    run(6, 1, async |sim, source, target| {
        let name = "workers".into();
        let group = || Resource::Group("workers".into());
        source.write("t", 0..10).await;
        catch_up((source, target), all_topics()).await;
        source.write("t", 10..20).await;
        source.set(group(), "share.delivery.count.limit", "3").await;
        source.set(group(), "ottla.share.retry.backoff.ms", "500").await;
        source.admin().set_share_group_offsets(&name, &[(partition(), 14)].into()).await.unwrap();
        catch_up((source, target), all_groups()).await;
        sim.sleep(Duration::from_secs(1)).await;
        let start = target.admin().share_group_offsets(&name).await.unwrap()[&partition()].start;
        let next = target.read("t").await.into_iter().find(|one| Some(one.offset) >= start);
        assert_eq!(number(&next.unwrap()), 14);
        assert_eq!(target.setting(group(), "share.delivery.count.limit").await, "3");
        assert_eq!(target.setting(group(), "ottla.share.retry.backoff.ms").await, "500");
        assert_eq!(target.setting(group(), "share.isolation.level").await, "read_committed");
    });
}

#[test]
fn finished_jobs_behind_an_open_one_stay_finished() {
    run(7, 1, async |sim, source, target| {
        source.write("t", 0..5).await;
        catch_up((source, target), all_topics()).await;
        source.write("t", 5..10).await;
        source.set(Resource::Group("workers".into()), "share.auto.offset.reset", "earliest").await;
        work(source, "t", |job| ![2, 7].contains(&job)).await;
        catch_up((source, target), all_groups()).await;
        // A mirror that runs on afterwards must not move the queue back.
        let _running = mirror(&source.env, (source, target), all_groups());
        sim.sleep(Duration::from_secs(20)).await;
        assert_eq!(work(target, "t", |_| true).await, [2, 7]);
    });
}

/// Consumes records in a share group until none arrives for a while. Accepts those for which `finishes` is true, and returns the
/// numbers of all.
async fn work(site: &Site<'_>, topic: &'static str, finishes: impl Fn(i64) -> bool) -> Vec<i64> {
    let mut worker = ShareConsumer::new(site.client(), ShareConsumerOptions::new("workers"));
    worker.subscribe([topic]);
    let mut numbers = Vec::new();
    loop {
        let jobs = worker.poll(Duration::from_secs(12)).await.unwrap();
        if jobs.is_empty() {
            break;
        }
        for job in jobs {
            numbers.push(number(&job));
            if finishes(number(&job)) {
                worker.accept(job);
            }
        }
    }
    assert!(worker.close().await.iter().all(|outcome| outcome.result.is_ok()));
    numbers
}

fn all_groups() -> MirrorOptions {
    MirrorOptions { groups: choice(".*"), ..all_topics() }
}

async fn offset_in(site: &Site<'_>) -> Committed {
    site.admin().group_offsets(&"billing".into()).await.unwrap()[&partition()].clone()
}

fn partition() -> TopicPartition {
    TopicPartition::new("t", 0)
}

async fn set(site: &Site<'_>, group: &'static str, offset: i64) {
    site.admin().set_group_offsets(&group.into(), &[(partition(), offset)].into()).await.unwrap();
}

async fn next_number(site: &Site<'_>) -> i64 {
    let offset = offset_in(site).await.offset;
    number(site.read("t").await.iter().find(|one| one.offset >= offset).unwrap())
}
