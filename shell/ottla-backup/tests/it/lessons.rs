//! Regression tests for faults that backup tools are known to have.

use std::collections::BTreeMap;
use std::time::Duration;

use ottla_backup::{BackupError, PointChoice};
use ottla_client::admin::Resource;
use ottla_client::{OffsetSpec, ProducerRecord, TopicPartition};
use ottla_env::Env;

use crate::site::{Site, options, record, run};

async fn assert_same_bytes(site: &Site<'_>, records: Vec<ProducerRecord>) {
    site.create("t", 1, &[("retention.ms", "-1")]).await;
    site.send(records).await;
    site.back_up().await;
    let copy = site.restored("r", 1, PointChoice::Newest).await;
    assert!(!site.bytes("t").await.is_empty());
    assert_eq!(copy.bytes("t").await, site.bytes("t").await);
    let records = site.read("t").await;
    site.admin().delete_topic(&"t".into()).await.unwrap();
    site.restore_topic("t", "t", PointChoice::Newest).await.unwrap();
    let kept = |one: &ottla_client::ConsumedRecord| {
        (one.offset, one.timestamp, one.key.clone(), one.value.clone(), one.headers.clone())
    };
    assert_eq!(
        Vec::from_iter(site.read("t").await.iter().map(kept)),
        Vec::from_iter(records.iter().map(kept))
    );
}

#[test]
fn null_stays_null_and_empty_stays_empty() {
    run(1, 1, async |site| {
        let headers = vec![("a".into(), None), ("a".into(), Some("".into()))];
        let null = ProducerRecord { key: None, value: None, headers, ..record("t", 0) };
        let empty =
            ProducerRecord { key: Some("".into()), value: Some("".into()), ..record("t", 0) };
        assert_same_bytes(site, vec![null, empty]).await;
    });
}

#[test]
fn one_batch_may_have_the_times_zero_and_now() {
    run(2, 1, async |site| {
        let at = |ms| ProducerRecord { timestamp: Some(ms), ..record("t", 0) };
        assert_same_bytes(site, vec![at(0), at(site.env.wall_ms()), at(1)]).await;
    });
}

#[test]
fn records_that_were_deleted_first_are_reported_once() {
    run(3, 1, async |site| {
        site.create("t", 1, &[]).await;
        site.write("t", 0..10).await;
        site.back_up().await;
        site.write("t", 10..50).await;
        site.admin().delete_records(&TopicPartition::new("t", 0), 33).await.unwrap();
        let created = site.writer_on(&site.env, options()).create().await.unwrap();
        assert!(created.fault.unwrap().starts_with("no point has 23 offsets of t-0"));
        assert_eq!((created.head.missed, site.back_up().await.missed), (23, 0));
        let copy = site.restored("r", 1, PointChoice::Newest).await;
        assert_eq!(copy.read("t").await, site.read("t").await);
        assert_eq!(copy.numbers("t").await, Vec::from_iter(33..50));
    });
}

#[test]
fn deleted_records_of_a_topic_that_the_last_point_lacks_are_reported_too() {
    run(12, 1, async |site| {
        site.create("old", 1, &[]).await;
        site.back_up().await;
        site.create("t", 1, &[]).await;
        site.write("t", 0..10).await;
        site.admin().delete_records(&TopicPartition::new("t", 0), 7).await.unwrap();
        let created = site.writer_on(&site.env, options()).create().await.unwrap();
        assert!(created.fault.unwrap().starts_with("no point has 7 offsets of t-0"));
        assert_eq!((created.head.missed, site.back_up().await.missed), (7, 0));
    });
}

#[test]
fn the_holes_and_the_empty_batches_of_a_compacted_topic_are_passed() {
    run(4, 1, async |site| {
        let settings = [
            ("cleanup.policy", "compact"),
            ("segment.ms", "100"),
            ("min.cleanable.dirty.ratio", "0"),
        ];
        site.create("t", 1, &settings).await;
        for numbers in [0..20, 0..20, 5..20, 99..100] {
            site.write("t", numbers).await;
            site.sim.sleep(Duration::from_secs(1)).await;
        }
        site.until_compacted("t", 21).await;
        site.back_up().await;
        let copy = site.restored("r", 1, PointChoice::Newest).await;
        assert_eq!(copy.read("t").await, site.read("t").await);
        assert_eq!(
            copy.offsets("t", OffsetSpec::Latest).await,
            site.offsets("t", OffsetSpec::Latest).await
        );
    });
}

/// Goal: missing offsets in a topic without compaction are reported. Method: the topic was compacted earlier, so its leader sends
/// the same as one that has lost a segment.
#[test]
fn a_hole_in_a_topic_that_is_not_compacted_is_reported_once() {
    run(13, 1, async |site| {
        let settings = [
            ("cleanup.policy", "compact"),
            ("segment.ms", "100"),
            ("min.cleanable.dirty.ratio", "0"),
        ];
        site.create("t", 1, &settings).await;
        for numbers in [0..20, 0..20, 5..20, 99..100] {
            site.write("t", numbers).await;
            site.sim.sleep(Duration::from_secs(1)).await;
        }
        site.until_compacted("t", 21).await;
        site.set(Resource::Topic("t".into()), "cleanup.policy", "delete").await;
        site.sim.sleep(Duration::from_secs(1)).await;
        let mut writer = site.writer_on(&site.env, options());
        let fault = writer.create().await.unwrap().fault.unwrap();
        assert!(fault.starts_with("t-0 is not compacted, but lacks records"), "{fault}");
        assert_eq!(writer.create().await.unwrap().fault, None);
        let full = ottla_backup::BackupOptions { is_full: true, ..options() };
        assert_eq!(site.writer_on(&site.env, full).create().await.unwrap().fault, None);
    });
}

async fn commit_both_kinds(site: &Site<'_>, offset: i64) {
    let offsets = BTreeMap::from([(TopicPartition::new("t", 0), offset)]);
    site.admin().set_group_offsets(&"readers".into(), &offsets).await.unwrap();
    site.admin().set_share_group_offsets(&"workers".into(), &offsets).await.unwrap();
}

async fn both_kinds(site: &Site<'_>, topic: &'static str) -> (i64, Option<i64>) {
    let partition = TopicPartition::new(topic, 0);
    let readers = site.admin().group_offsets(&"readers".into()).await.unwrap();
    let workers = site.admin().share_group_offsets(&"workers".into()).await.unwrap();
    (readers[&partition].offset, workers[&partition].start)
}

#[test]
fn one_restore_brings_the_groups_back_too() {
    run(5, 1, async |site| {
        site.create("t", 1, &[]).await;
        site.write("t", 0..30).await;
        site.admin().delete_records(&TopicPartition::new("t", 0), 4).await.unwrap();
        commit_both_kinds(site, 17).await;
        site.back_up().await;
        assert_eq!(
            both_kinds(&site.restored("r", 1, PointChoice::Newest).await, "t").await,
            (17, Some(17))
        );
        assert_eq!(site.restore_topic("t", "again", PointChoice::Newest).await.unwrap().groups, 2);
        assert_eq!(both_kinds(site, "again").await, (13, Some(13)));
        assert_eq!(site.numbers("again").await[13], 17);
    });
}

#[test]
fn a_point_taken_while_the_coordinators_load_has_the_groups() {
    run(6, 1, async |site| {
        site.create("t", 1, &[]).await;
        site.write("t", 0..10).await;
        commit_both_kinds(site, 7).await;
        site.back_up().await;
        site.sim.kill("s0");
        tokio::join!(biased; site.restart(0), site.back_up());
        assert_eq!(
            both_kinds(&site.restored("r", 1, PointChoice::Number(2)).await, "t").await,
            (7, Some(7))
        );
    });
}

#[test]
fn new_topics_and_empty_partitions_are_in_the_next_point() {
    run(7, 1, async |site| {
        site.create("t", 1, &[]).await;
        site.write("t", 0..10).await;
        let mut writer = site.writer_on(&site.env, options());
        writer.create().await.unwrap();
        site.create("new", 2, &[]).await;
        site.write("new", 0..1).await;
        site.admin().create_partitions(&"t".into(), 3, false).await.unwrap();
        site.admin().delete_records(&TopicPartition::new("t", 0), 10).await.unwrap();
        assert_eq!(writer.create().await.unwrap().head.topics, 2);
        let copy = site.restored("r", 1, PointChoice::Newest).await;
        for (topic, spec) in
            [("t", OffsetSpec::Earliest), ("t", OffsetSpec::Latest), ("new", OffsetSpec::Latest)]
        {
            assert_eq!(copy.offsets(topic, spec).await, site.offsets(topic, spec).await);
        }
    });
}

#[test]
fn a_misspelled_topic_fails_and_an_existing_one_stays() {
    run(8, 1, async |site| {
        site.create("orders", 1, &[]).await;
        site.back_up().await;
        let misspelled = site.restore_topic("ordres", "ordres", PointChoice::Newest).await;
        assert!(
            matches!(misspelled, Err(BackupError::NotFound(text)) if text.contains("\"ordres\""))
        );
        let existing = site.restore_topic("orders", "orders", PointChoice::Newest).await;
        assert!(matches!(existing, Err(BackupError::Refused(text)) if text.contains("--as")));
        assert_eq!(site.admin().list_topics().await.unwrap().topics.len(), 1);
    });
}

#[test]
fn a_topic_can_be_deleted_and_restored_twice() {
    run(9, 1, async |site| {
        site.create("t", 2, &[]).await;
        site.write("t", 0..40).await;
        let numbers = site.numbers("t").await;
        site.back_up().await;
        for _ in 0..2 {
            site.admin().delete_topic(&"t".into()).await.unwrap();
            site.back_up().await;
            let restored = site.restore_topic("t", "t", PointChoice::Newest).await.unwrap();
            assert_eq!((restored.head.number, restored.records), (1, 40));
            assert_eq!(site.numbers("t").await, numbers);
        }
    });
}

#[test]
fn the_last_retention_comes_back_and_waits_for_the_operator() {
    run(10, 1, async |site| {
        site.create("t", 1, &[("retention.ms", "30000")]).await;
        site.write("t", 0..10).await;
        site.back_up().await;
        site.set(Resource::Topic("t".into()), "retention.ms", "40000").await;
        site.back_up().await;
        site.sim.sleep(Duration::from_secs(60)).await;
        let copy = site.restored("r", 1, PointChoice::Newest).await;
        site.sim.sleep(Duration::from_secs(60)).await;
        assert_eq!(
            (copy.setting("t", "retention.ms").await, copy.numbers("t").await.len()),
            ("40000".to_owned(), 10)
        );
        let problems = copy.admin().cluster_status().await.unwrap().problems();
        assert!(
            matches!(&problems[..], [one] if one.problem.starts_with("retention is paused")),
            "{problems:?}"
        );
        copy.set(Resource::Broker(None), "ottla.retention.paused", "false").await;
        site.sim.sleep(Duration::from_secs(60)).await;
        assert_eq!(copy.offsets("t", OffsetSpec::Earliest).await[&TopicPartition::new("t", 0)], 10);
    });
}

#[test]
fn both_lives_of_a_topic_restore() {
    run(11, 1, async |site| {
        let mut writer = site.writer_on(&site.env, options());
        site.create("t", 1, &[]).await;
        site.write("t", 0..20).await;
        let first = writer.create().await.unwrap().head;
        site.admin().delete_topic(&"t".into()).await.unwrap();
        site.create("t", 1, &[]).await;
        site.write("t", 100..105).await;
        let second = writer.create().await.unwrap().head;
        let earlier = site.restored("a", 1, PointChoice::At(second.time_ms - 1)).await;
        assert_eq!(earlier.numbers("t").await, Vec::from_iter(0..20));
        let later = site.restored("b", 1, PointChoice::At(second.time_ms)).await;
        assert_eq!(later.numbers("t").await, Vec::from_iter(100..105));
        let too_early = site.restore_topic("t", "u", PointChoice::At(first.time_ms - 1)).await;
        assert!(matches!(too_early, Err(BackupError::NotFound(_))));
    });
}
