//! The contents of a backup over time: expiry, damage and compaction.

use std::time::Duration;

use ottla_archive::expiry::RetentionWish;
use ottla_backup::{BackupError, BackupOptions, BackupProgress, PointChoice, verify};
use ottla_client::{ProducerRecord, TopicPartition};
use ottla_env::store::Store;

use crate::site::{Site, options, record, run};

pub(crate) async fn verified(site: &Site<'_>) -> (Vec<u64>, Vec<u64>) {
    let report = verify(&site.vault_on(&site.env), &BackupProgress::default()).await.unwrap();
    (report.whole, report.broken)
}

#[test]
fn old_points_expire_with_their_packs_and_the_newest_stays() {
    run(1, 1, async |site| {
        let options = BackupOptions { keep: RetentionWish::Exactly(25_000), ..options() };
        site.create("t", 1, &[]).await;
        site.create("gone", 1, &[]).await;
        site.write("gone", 0..10).await;
        for round in 0..6 {
            site.write("t", round * 50..round * 50 + 50).await;
            site.admin().delete_records(&TopicPartition::new("t", 0), round * 50).await.unwrap();
            assert_eq!(
                site.writer_on(&site.env, options.clone()).create().await.unwrap().fault,
                None
            );
            if round == 0 {
                site.admin().delete_topic(&"gone".into()).await.unwrap();
            }
            site.sim.sleep(Duration::from_secs(10)).await;
        }
        assert_eq!(verified(site).await, (vec![4, 5, 6], vec![]));
        assert_eq!(
            site.restored("r", 1, PointChoice::Number(4)).await.numbers("t").await,
            Vec::from_iter(150..200)
        );
        site.sim.sleep(Duration::from_secs(30)).await;
        site.writer_on(&site.env, options.clone()).create().await.unwrap();
        assert_eq!(
            verified(site).await,
            (vec![5, 6, 7], vec![]),
            "one long pause counts only in part"
        );
        site.sim.sleep(Duration::from_secs(40)).await;
        let head = site.writer_on(&site.env, options).create().await.unwrap().head;
        assert_eq!(verified(site).await, (vec![7, 8], vec![]));
        let objects = site.store.objects();
        assert_eq!(
            site.packs().iter().map(|name| objects[name].len() as u64).sum::<u64>(),
            head.bytes
        );
        assert!(head.bytes < 20_000 && head.added_bytes == 0, "{head:?}");
    });
}

#[test]
fn an_idle_cluster_costs_the_same_requests_with_many_partitions() {
    run(2, 1, async |site| {
        let mut calls = Vec::new();
        for (topic, partitions) in [("few", 1), ("many", 60)] {
            site.create(topic, partitions, &[]).await;
            site.write(topic, 0..200).await;
            site.back_up().await;
            let before = site.store.calls();
            assert_eq!(site.back_up().await.added_bytes, 0);
            calls.push(site.store.calls() - before);
        }
        assert_eq!(calls, [8, 8]);
    });
}

#[test]
fn damage_fails_verify_and_restore_until_a_full_point_follows() {
    run(3, 1, async |site| {
        site.create("t", 1, &[]).await;
        site.write("t", 0..40).await;
        site.back_up().await;
        let first_packs = site.packs().len();
        site.write("t", 40..80).await;
        site.back_up().await;
        let objects = site.store.objects();
        let name = site.packs().remove(first_packs);
        let mut flipped = objects[&name].to_vec();
        flipped[3] ^= 1;
        let cut = objects[&name].slice(..100);
        let whole_but_other = objects[&site.packs()[0]].clone();
        for (turn, bytes) in
            [Some(flipped.into()), Some(cut), Some(whole_but_other), None].into_iter().enumerate()
        {
            match bytes {
                Some(bytes) => site.store.put(&name, bytes).await.unwrap(),
                None => site.store.delete(std::slice::from_ref(&name)).await.unwrap(),
            }
            assert_eq!(verified(site).await, (vec![1], vec![2]));
            let other = site.sibling(&format!("r{turn}-"), 1);
            let failed =
                other.restore_node(0, PointChoice::Newest, &BackupProgress::default()).await;
            assert!(matches!(failed, Err(BackupError::Damaged(text)) if text.contains(&name)));
            let refusal =
                ottla_on_sim::start(site.sim.node(&other.machine(0)), other.layers(0)).await;
            assert!(
                refusal.err().unwrap().to_string().contains("a restore into it has not finished")
            );
        }
        site.writer_on(&site.env, BackupOptions { is_full: true, ..options() })
            .create()
            .await
            .unwrap();
        assert_eq!(verified(site).await, (vec![1, 3], vec![2]));
    });
}

#[test]
fn a_running_writer_copies_everything_again_into_a_store_that_was_emptied() {
    run(6, 1, async |site| {
        site.create("t", 1, &[]).await;
        site.write("t", 0..40).await;
        let mut writer = site.writer_on(&site.env, options());
        writer.create().await.unwrap();
        let all = Vec::from_iter(site.store.objects().into_keys());
        site.store.delete(&all).await.unwrap();
        site.write("t", 40..80).await;
        let fault = writer.create().await.unwrap().fault.unwrap();
        assert!(fault.starts_with("the store has lost its newest points"), "{fault}");
        assert_eq!(verified(site).await, (vec![1], vec![]));
        let copy = site.restored("r", 1, PointChoice::Newest).await;
        assert_eq!(copy.numbers("t").await, Vec::from_iter(0..80));
    });
}

#[test]
fn a_writer_copies_a_topic_again_that_has_lost_a_pack_and_says_so() {
    run(7, 1, async |site| {
        site.create("t", 1, &[]).await;
        site.write("t", 0..40).await;
        let mut writer = site.writer_on(&site.env, options());
        writer.create().await.unwrap();
        site.store.delete(&site.packs()[..1]).await.unwrap();
        let fault = writer.create().await.unwrap().fault.unwrap();
        assert!(fault.starts_with("the store has lost packs of \"t\""), "{fault}");
        assert_eq!(writer.create().await.unwrap().fault, None);
        assert_eq!(verified(site).await, (vec![2, 3], vec![1]));
        let copy = site.restored("r", 1, PointChoice::Newest).await;
        assert_eq!(copy.numbers("t").await, Vec::from_iter(0..40));
    });
}

#[test]
fn a_key_whose_tombstone_came_and_went_between_two_points_stays_deleted() {
    run(4, 1, async |site| {
        let settings = [
            ("cleanup.policy", "compact"),
            ("segment.ms", "100"),
            ("min.cleanable.dirty.ratio", "0"),
            ("delete.retention.ms", "2000"),
        ];
        site.create("t", 1, &settings).await;
        site.write("t", 0..3).await;
        site.back_up().await;
        site.send(vec![ProducerRecord { value: None, ..record("t", 1) }]).await;
        let mut next = 3;
        while site.numbers("t").await.contains(&1) {
            site.sim.sleep(Duration::from_secs(10)).await;
            site.write("t", next..next + 1).await;
            next += 1;
        }
        let numbers = site.numbers("t").await;
        site.back_up().await;
        assert_eq!(site.restored("r", 1, PointChoice::Newest).await.numbers("t").await, numbers);
    });
}
