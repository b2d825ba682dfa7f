//! Backups work in ordinary conditions: with quotas, with many compacted topics, beside a scheduled backup, and over a long time.

use std::time::Duration;

use ottla_archive::expiry::RetentionWish;
use ottla_backup::{BackupOptions, BackupProgress, BackupSchedule, PointChoice};
use ottla_client::admin::{ConfigChange, Resource};
use ottla_client::{Lane, NewTopic, OffsetSpec, ProducerRecord, Target, TopicPartition};
use ottla_env::Env;
use ottla_env::store::Store;
use ottla_protocol::messages::AlterClientQuotasRequest;
use ottla_protocol::messages::alter_client_quotas_request::{EntityData, EntryData, OpData};

use crate::keeping::verified;
use crate::site::{Site, options, record, run};

pub(crate) const COMPACTED: [(&str, &str); 3] =
    [("cleanup.policy", "compact"), ("segment.ms", "100"), ("min.cleanable.dirty.ratio", "0")];

pub(crate) async fn limit_clients(site: &Site<'_>, key: &'static str, bytes_per_second: f64) {
    let entity = vec![EntityData {
        entity_type: "client-id".into(),
        entity_name: None,
        ..Default::default()
    }];
    let ops = vec![OpData { key: key.into(), value: bytes_per_second, ..Default::default() }];
    let entries = vec![EntryData { entity, ops, ..Default::default() }];
    let request = AlterClientQuotasRequest { entries, ..Default::default() };
    let answer = site.client().call(Target::Any, Lane::default(), &request, Duration::ZERO).await;
    assert_eq!(answer.unwrap().entries[0].error_code, 0);
}

#[test]
fn a_quota_only_slows_the_backup() {
    run(1, 1, async |site| {
        site.write("t", 0..600).await;
        limit_clients(site, "consumer_byte_rate", 1_000.0).await;
        let began = site.env.now();
        let patience = Duration::from_secs(5);
        let mut writer = site.writer_on(&site.env, BackupOptions { patience, ..options() });
        assert_eq!(writer.create().await.unwrap().fault, None);
        assert!(site.env.now().since(began) > 10 * patience);
        limit_clients(site, "consumer_byte_rate", 1e9).await;
        assert_eq!(site.restore_topic("t", "u", PointChoice::Newest).await.unwrap().records, 600);
    });
}

#[test]
fn any_number_of_cleaned_topics_is_copied_again_in_one_point() {
    run(2, 1, async |site| {
        let names = Vec::from_iter((0..30).map(|at| format!("state-{at}")));
        let configs = COMPACTED.iter().chain(&[("delete.retention.ms", "1")]);
        let configs = Vec::from_iter(configs.map(|(key, value)| ((*key).into(), (*value).into())));
        for name in &names {
            let topic = NewTopic { configs: configs.clone(), ..NewTopic::new(name).partitions(1) };
            site.admin().create_topic(&topic, false).await.unwrap();
        }
        let update = async |number| {
            let records = names
                .iter()
                .map(|name| ProducerRecord { topic: name.into(), ..record("t", number) });
            site.send(records.collect()).await;
            site.sim.sleep(Duration::from_secs(1)).await;
        };
        update(0).await;
        site.back_up().await;
        for number in [0, 0, 1] {
            update(number).await;
        }
        site.until_compacted("state-0", 2).await;
        site.until_compacted("state-29", 2).await;
        // After a restart the leader cannot rule out that the cleaner has removed tombstones.
        site.sim.sleep(Duration::from_secs(70)).await;
        site.sim.kill("s0");
        site.restart(0).await;
        site.back_up().await;
        assert_eq!(
            site.restored("r", 1, PointChoice::Newest).await.numbers("state-29").await,
            [0, 1]
        );
    });
}

#[test]
fn a_table_whose_values_are_replaced_is_not_copied_again() {
    run(8, 1, async |site| {
        site.create("t", 1, &COMPACTED).await;
        site.write("t", 0..100).await;
        site.back_up().await;
        for number in [0, 0, 100] {
            site.sim.sleep(Duration::from_secs(1)).await;
            site.write("t", number..number + 1).await;
        }
        site.until_compacted("t", 101).await;
        let head = site.back_up().await;
        assert!(head.added_bytes < head.bytes / 10, "{head:?}");
        let copy = site.restored("r", 1, PointChoice::Newest).await;
        assert!(copy.read("t").await.ends_with(&site.read("t").await));
    });
}

#[test]
fn a_key_that_was_erased_under_settings_of_a_moment_stays_erased() {
    run(3, 1, async |site| {
        let topic = || Resource::Topic("t".into());
        site.create("t", 1, &COMPACTED).await;
        site.write("t", 0..3).await;
        site.back_up().await;
        site.set(topic(), "delete.retention.ms", "100").await;
        site.send(vec![ProducerRecord { value: None, ..record("t", 1) }]).await;
        for next in 3.. {
            if !site.numbers("t").await.contains(&1) {
                break;
            }
            site.sim.sleep(Duration::from_secs(5)).await;
            site.write("t", next..next + 1).await;
        }
        let reset = [ConfigChange::Delete("delete.retention.ms".into())];
        site.admin().alter_configs(&topic(), &reset, false).await.unwrap();
        site.back_up().await;
        assert_eq!(
            site.restored("r", 1, PointChoice::Newest).await.numbers("t").await,
            site.numbers("t").await
        );
    });
}

#[test]
fn the_regular_writer_makes_the_full_point_of_a_command() {
    run(4, 1, async |site| {
        site.write("t", 0..300).await;
        site.start_schedule(Duration::from_secs(3600));
        site.until_points(1).await;
        site.store.put(&site.packs()[0], "damage".into()).await.unwrap();
        let mut command = BackupSchedule::new(
            site.writer_on(&site.env, BackupOptions { is_full: true, ..options() }),
        );
        let created = command.delegate_full_point().await.unwrap().unwrap();
        assert_eq!((created.head.number, created.head.added_bytes), (2, created.head.bytes));
        site.sim.sleep(Duration::from_secs(60)).await;
        assert_eq!(verified(site).await, (vec![2], vec![1]));
    });
}

#[test]
fn a_run_by_hand_keeps_the_longer_history() {
    run(5, 1, async |site| {
        site.write("t", 0..5).await;
        let wishes = [
            (RetentionWish::AtLeast(100_000), 100_000, vec![1]),
            (RetentionWish::AtLeast(1_000), 100_000, vec![1, 2]),
            (RetentionWish::Unchanged, 100_000, vec![1, 2, 3]),
            (RetentionWish::Exactly(1_000), 1_000, vec![4]),
        ];
        for (keep, keep_ms, points) in wishes {
            let mut writer = site.writer_on(&site.env, BackupOptions { keep, ..options() });
            assert_eq!(writer.create().await.unwrap().head.keep_ms, Some(keep_ms));
            assert_eq!(verified(site).await.0, points);
            site.sim.sleep(Duration::from_secs(10)).await;
        }
    });
}

/// Goal: after 150 restore points, a restore needs only a few requests, each restore point stays complete, and merged packs are
/// deleted.
#[test]
fn the_requests_of_a_restore_do_not_grow_with_the_points() {
    run(6, 1, async |site| {
        site.create("t", 3, &[]).await;
        let mut writer = site.writer_on(&site.env, BackupOptions::default());
        for point in 0..150 {
            site.write("t", point * 2..point * 2 + 2).await;
            assert_eq!(writer.create().await.unwrap().fault, None);
        }
        let before = site.store.calls();
        let copy = site.sibling("r", 1);
        copy.restore_node(0, PointChoice::Newest, &BackupProgress::default()).await.unwrap();
        assert!(site.store.calls() - before <= 19, "{} requests", site.store.calls() - before);
        copy.start().await;
        assert_eq!(copy.read("t").await, site.read("t").await);
        assert_eq!(verified(site).await, (Vec::from_iter(1..=150), vec![]));
        assert_eq!(
            site.restore_topic("t", "u", PointChoice::Number(77)).await.unwrap().records,
            154
        );
        site.sim.sleep(Duration::from_secs(10)).await;
        let keep = RetentionWish::Exactly(1_000);
        let head = site
            .writer_on(&site.env, BackupOptions { keep, ..options() })
            .create()
            .await
            .unwrap()
            .head;
        let objects = site.store.objects();
        assert_eq!(
            site.packs().iter().map(|name| objects[name].len() as u64).sum::<u64>(),
            head.bytes
        );
    });
}

#[test]
fn a_damaged_pack_that_a_merge_meets_begins_a_new_copy() {
    run(7, 1, async |site| {
        let mut writer = site.writer_on(&site.env, BackupOptions::default());
        for point in 0..7 {
            site.write("t", point..point + 1).await;
            writer.create().await.unwrap();
        }
        site.store.put(&site.packs()[6], "damage".into()).await.unwrap();
        site.write("t", 7..8).await;
        assert!(writer.create().await.unwrap().fault.is_some());
        assert_eq!(verified(site).await, (vec![1, 2, 3, 4, 5, 6, 8], vec![7]));
    });
}

/// Retention moves the log start offset of every tiered topic sooner or later. No bucket has objects of the restored cluster.
#[test]
fn a_restored_cluster_knows_the_start_of_a_tiered_topic() {
    run(11, 1, async |site| {
        let mut source = site.sibling("tiered", 1);
        source.settings.push(("ottla.tier.url", "/tier"));
        source.start().await;
        source.create("t", 1, &[("remote.storage.enable", "true")]).await;
        source.write("t", 0..20).await;
        let partition = TopicPartition::new("t", 0);
        assert_eq!(source.admin().delete_records(&partition, 7).await.unwrap(), 7);
        source.back_up().await;
        let restored = source.restored("r", 3, PointChoice::Newest).await;
        assert_eq!(restored.offsets("t", OffsetSpec::Earliest).await[&partition], 7);
        assert_eq!(restored.numbers("t").await, Vec::from_iter(7..20));
    });
}
