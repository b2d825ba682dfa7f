//! A restored topic equals its original, or the restore says how it differs.

use std::time::Duration;

use ottla_backup::{BackupProgress, PointChoice, RestoreTopic};
use ottla_client::admin::Resource;
use ottla_client::copying::queues::finish_jobs;
use ottla_client::{
    Consumer, ConsumerOptions, Producer, ProducerOptions, ProducerRecord, ShareConsumer,
    ShareConsumerOptions, TopicPartition, TransactionOptions, TransactionWriter,
};
use ottla_env::Env;
use ottla_env::store::Store;
use ottla_protocol::records::{Compression, batches};

use crate::site::{Site, number, record, run, wanted};

#[test]
fn a_topic_gets_all_replicas_while_a_broker_is_away() {
    run(1, 3, async |site| {
        site.create("t", 2, &[]).await;
        site.write("t", 0..10).await;
        site.admin()
            .set_group_offsets(&"g".into(), &[(TopicPartition::new("t", 0), 1)].into())
            .await
            .unwrap();
        site.back_up().await;
        site.sim.kill("s2");
        while site.admin().describe_cluster().await.unwrap().brokers.len() > 2 {
            site.sim.sleep(Duration::from_secs(1)).await;
        }
        let restored = site.restore(&wanted("t", "u")).await.unwrap();
        assert_eq!((restored.replicas, restored.differences, restored.faults), (3, vec![], vec![]));
        let single = site.sibling("single", 1);
        single.start().await;
        let differences = single.restore(&wanted("t", "u")).await.unwrap().differences;
        assert_eq!(differences, ["its replication factor is 1 instead of 3"]);
    });
}

#[test]
fn a_topic_that_its_broker_compacts_returns_compacted() {
    run(2, 1, async |site| {
        let mut source = site.sibling("compacting", 1);
        source.settings.push(("log.cleanup.policy", "compact"));
        source.start().await;
        source.write("t", 0..10).await;
        source.back_up().await;
        assert_eq!(site.restore(&wanted("t", "t")).await.unwrap().faults, [""; 0]);
        assert_eq!(site.setting("t", "cleanup.policy").await, "compact");
        let cluster = site.restored("r", 1, PointChoice::Newest).await;
        assert_eq!(cluster.setting("t", "cleanup.policy").await, "compact");
    });
}

#[test]
fn a_default_in_another_unit_and_the_default_compression_come_back() {
    run(9, 1, async |site| {
        let mut source = site.sibling("monthly", 1);
        source.settings.extend([("log.retention.hours", "720"), ("compression.type", "zstd")]);
        source.start().await;
        source.write("t", 0..10).await;
        source.set(Resource::Broker(None), "log.retention.bytes", "5000000000").await;
        source.back_up().await;
        site.restore(&wanted("t", "t")).await.unwrap();
        assert_eq!(site.setting("t", "compression.type").await, "zstd");
        let cluster = site.sibling("r", 1);
        let progress = BackupProgress::default();
        let restored =
            cluster.restore_node_with(0, (PointChoice::Newest, false), &progress).await.unwrap();
        let expected = "the topics have these defaults of the source's nodes as their own: compression.type=zstd, \
                        retention.ms=2592000000";
        assert_eq!(restored.differences, [expected]);
        cluster.start().await;
        assert_eq!(cluster.setting("t", "retention.ms").await, "2592000000");
        assert_eq!(cluster.setting("t", "retention.bytes").await, "5000000000");
    });
}

#[test]
fn a_change_of_codec_costs_no_wait() {
    run(10, 1, async |site| {
        let producers = [Compression::None, Compression::Lz4].map(|compression| {
            Producer::new(site.client(), ProducerOptions { compression, ..Default::default() })
                .unwrap()
        });
        for (number, producer) in (0..400).zip(producers.iter().cycle()) {
            producer.send_and_wait(record("t", number)).await.unwrap();
        }
        site.back_up().await;
        let began = site.env.now();
        assert_eq!(site.restore(&wanted("t", "u")).await.unwrap().faults, [""; 0]);
        let took = site.env.now().since(began);
        assert!(took < Duration::from_secs(1), "{took:?}");
        assert_eq!(batches(&site.bytes("u").await).count(), 400);
    });
}

#[test]
fn each_batch_keeps_its_compression() {
    run(3, 1, async |site| {
        let codecs = [Compression::None, Compression::Zstd, Compression::Gzip, Compression::Zstd];
        for (number, compression) in (0..).zip(codecs) {
            let producer =
                Producer::new(site.client(), ProducerOptions { compression, ..Default::default() });
            producer.unwrap().send_and_wait(record("t", number)).await.unwrap();
        }
        site.back_up().await;
        site.restore(&wanted("t", "u")).await.unwrap();
        let bytes = site.bytes("u").await;
        let found = batches(&bytes).map(|batch| batch.unwrap().0.compression().unwrap());
        assert_eq!(Vec::from_iter(found), codecs);
    });
}

#[test]
fn finished_jobs_stay_finished_and_the_queue_gets_its_settings() {
    run(4, 1, async |site| {
        let group = || Resource::Group("workers".into());
        site.write("t", 0..10).await;
        site.admin().delete_records(&TopicPartition::new("t", 0), 1).await.unwrap();
        site.set(group(), "share.auto.offset.reset", "earliest").await;
        work(site, "t", |job| ![4, 7].contains(&job)).await;
        site.set(group(), "errors.deadletterqueue.topic.name", "dlq.t").await;
        site.back_up().await;
        let other = site.sibling("other", 1);
        other.start().await;
        let restored = other.restore(&wanted("t", "t")).await.unwrap();
        assert_eq!(restored.faults, [""; 0]);
        assert!(restored.differences[0].starts_with("the cluster lacks \"dlq.t\""), "{restored:?}");
        assert_eq!(work(&other, "t", |_| true).await, [4, 7]);
    });
}

#[test]
fn more_ranges_of_finished_jobs_than_one_write_takes_stay_finished() {
    run(4, 1, async |site| {
        let group = "workers".into();
        site.write("t", 0..6).await;
        let start = [(TopicPartition::new("t", 0), 0)].into();
        site.admin().set_share_group_offsets(&group, &start).await.unwrap();
        let topic = site.admin().describe_topic(&"t".into()).await.unwrap();
        let odd = Vec::from_iter((0..40_001).map(|at| 2 * at + 1..2 * at + 2));
        finish_jobs(&site.client(), &group, (&topic, 0), &odd).await.unwrap();
        assert_eq!(work(site, "t", |_| true).await, [0, 2, 4]);
    });
}

#[test]
fn a_running_consumer_stops_the_restore_before_the_topic_exists() {
    run(5, 1, async |site| {
        site.write("t", 0..10).await;
        site.admin()
            .set_group_offsets(&"g".into(), &[(TopicPartition::new("t", 0), 4)].into())
            .await
            .unwrap();
        site.back_up().await;
        let mut consumer = Consumer::new(
            site.client(),
            ConsumerOptions { group: Some("g".into()), ..Default::default() },
        );
        consumer.subscribe(["t".into()]).unwrap();
        while consumer.poll(Duration::from_secs(1)).await.unwrap().is_empty() {}
        let refusal = site.restore(&wanted("t", "u")).await.unwrap_err();
        assert!(refusal.to_string().contains("have members"), "{refusal}");
        assert!(site.admin().describe_topic(&"u".into()).await.is_err());
    });
}

#[test]
fn a_schema_that_the_target_lacks_or_has_replaced_is_a_fault() {
    run(6, 1, async |site| {
        let register = async |cluster: &Site<'_>, subject: &str, schema: &str| {
            let key =
                format!(r#"{{"keytype":"SCHEMA","subject":"{subject}","version":1,"magic":1}}"#);
            let value =
                format!(r#"{{"subject":"{subject}","version":1,"id":1,"schema":"\"{schema}\""}}"#);
            cluster.send(vec![ProducerRecord::new("_schemas", value).with_key(key)]).await;
        };
        site.create("_schemas", 1, &[("cleanup.policy", "compact")]).await;
        register(site, "payments-value", "long").await;
        site.send(vec![ProducerRecord::new("t", vec![0, 0, 0, 0, 1, 2])]).await;
        site.back_up().await;
        assert_eq!(site.restore(&wanted("t", "same")).await.unwrap().faults, [""; 0]);
        let other = site.sibling("other", 1);
        other.start().await;
        let faults = other.restore(&wanted("t", "lacking")).await.unwrap().faults;
        assert!(faults[0].contains("\"payments-value\", which the target lacks"), "{faults:?}");
        let third = site.sibling("third", 1);
        third.start().await;
        for topic in ["_schemas", "t"] {
            assert_eq!(third.restore(&wanted(topic, topic)).await.unwrap().faults, [""; 0]);
        }
        register(&other, "users-value", "string").await;
        let faults = other.restore(&wanted("t", "replaced")).await.unwrap().faults;
        assert!(faults[0].contains("that id is a schema of \"users-value\""), "{faults:?}");
    });
}

/// Goal: damage to the first, a middle or the last pack loses only that pack's offsets, in both kinds of restore.
#[test]
fn a_damaged_pack_costs_its_own_records() {
    for victim in 0..3 {
        run(7, 1, async |site| {
            for point in 0..3 {
                site.write("t", point * 5..point * 5 + 5).await;
                site.back_up().await;
            }
            site.store.put(&site.packs()[victim as usize], "damage".into()).await.unwrap();
            let lost = format!("offsets {} to {} of t-0", victim * 5, victim * 5 + 4);
            let rest = Vec::from_iter((0..15).filter(|number| number / 5 != victim));
            let cluster = site.sibling("r", 1);
            let progress = BackupProgress::default();
            let refusal = cluster
                .restore_node(0, PointChoice::Newest, &progress)
                .await
                .unwrap_err()
                .to_string();
            assert!(
                refusal.contains(&format!("costs {lost}:")) && refusal.contains("--skip-damaged"),
                "{refusal}"
            );
            let restored =
                cluster.restore_node_with(0, (PointChoice::Newest, true), &progress).await;
            assert_eq!(restored.unwrap().losses, [lost.as_str()]);
            cluster.start().await;
            cluster.write("t", 15..16).await;
            let records = cluster.read("t").await;
            assert!(records.iter().all(|one| one.offset == number(one)));
            assert_eq!(Vec::from_iter(records.iter().map(number)), [&rest[..], &[15]].concat());
            let restored =
                site.restore(&RestoreTopic { skips_damage: true, ..wanted("t", "u") }).await;
            assert_eq!(restored.unwrap().losses, [lost]);
            assert_eq!(site.numbers("u").await, rest);
        });
    }
}

#[test]
fn a_transaction_whose_marker_is_lost_does_not_commit_with_the_next_one() {
    run(8, 1, async |site| {
        site.create("t", 1, &[]).await;
        let mut writer =
            TransactionWriter::open(site.client(), TransactionOptions::new("a")).await.unwrap();
        let transaction = writer.begin().await.unwrap();
        transaction.send(record("t", 1)).await.unwrap().await.unwrap();
        site.back_up().await;
        transaction.abort().await.unwrap();
        assert_eq!(site.numbers("t").await, [0; 0]);
        site.write("t", 2..3).await;
        site.back_up().await;
        let victim = site.packs().pop().unwrap();
        let transaction = writer.begin().await.unwrap();
        transaction.send(record("t", 3)).await.unwrap().await.unwrap();
        transaction.commit().await.unwrap();
        site.back_up().await;
        site.store.put(&victim, "damage".into()).await.unwrap();
        site.restore(&RestoreTopic { skips_damage: true, ..wanted("t", "u") }).await.unwrap();
        assert_eq!(site.numbers("u").await, [3]);
        let cluster = site.sibling("r", 1);
        cluster
            .restore_node_with(0, (PointChoice::Newest, true), &BackupProgress::default())
            .await
            .unwrap();
        cluster.start().await;
        assert_eq!(cluster.numbers("t").await, [3]);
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
