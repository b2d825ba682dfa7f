//! Backups identify topics and clusters by id, not by name: recreated topics, and clusters that have lost their disks.

use std::time::Duration;

use ottla_archive::expiry::RetentionWish;
use ottla_archive::point::BackupPoint;
use ottla_backup::{BackupError, BackupOptions, BackupSchedule, PointChoice, RestoreTopic};
use ottla_client::TopicPartition;
use ottla_env::Env;
use ottla_env::sim::LossPlan;
use ottla_env::store::Store;

use crate::site::{Site, options, run, wanted};

/// Removes the fields that a restore point of release 0.4.0 lacks, as far as a restore looks at them.
async fn forget_deleted_topics(site: &Site<'_>) {
    for (name, bytes) in
        site.store.objects().into_iter().filter(|(name, _)| name.starts_with("points/"))
    {
        let point = BackupPoint {
            deleted: Vec::new(),
            deleted_since: None,
            ..BackupPoint::decode(&bytes).unwrap()
        };
        site.store.put(&name, point.encode().unwrap()).await.unwrap();
    }
}

#[test]
fn a_name_with_two_topics_needs_a_choice() {
    for lists_deleted_topics in [true, false] {
        run(1, 1, async |site| {
            site.back_up().await;
            site.create("t", 1, &[]).await;
            site.write("t", 0..20).await;
            site.back_up().await;
            site.admin().delete_topic(&"t".into()).await.unwrap();
            site.back_up().await;
            site.write("t", 100..101).await;
            site.back_up().await;
            site.back_up().await;
            if !lists_deleted_topics {
                forget_deleted_topics(site).await;
            }
            let Err(BackupError::Ambiguous(topics)) = site.restore(&wanted("t", "old")).await
            else {
                panic!("the restore must not guess");
            };
            let found = Vec::from_iter(topics.iter().map(|one| (one.last_point, one.offsets)));
            assert_eq!(found, [(2, 20), (5, 1)]);
            let by_id = RestoreTopic { topic_id: Some(topics[0].id), ..wanted("t", "old") };
            assert_eq!(site.restore(&by_id).await.unwrap().namesakes, topics[1..]);
            assert_eq!(site.numbers("old").await, Vec::from_iter(0..20));
            let by_point = site.restore_topic("t", "new", PointChoice::Number(4)).await.unwrap();
            assert_eq!((by_point.records, &by_point.namesakes[..]), (1, &topics[..1]));
        });
    }
}

#[test]
fn a_cluster_that_has_lost_its_disks_adds_no_point_even_if_its_settings_name_its_id() {
    run(2, 1, async |site| {
        let [mut lost, mut empty] = ["lost", "empty"].map(|name| site.sibling(name, 1));
        for cluster in [&mut lost, &mut empty] {
            cluster.settings.push(("ottla.cluster.id", "4L6g3nShT-eMCtK--X86sw"));
            cluster.start().await;
            cluster.write("t", 0..5).await;
        }
        lost.back_up().await;
        let refusal = empty.writer_on(&site.env, options()).create().await.unwrap_err();
        assert!(refusal.to_string().contains("another cluster with the id"), "{refusal}");
        lost.admin().delete_topic(&"t".into()).await.unwrap();
        assert_eq!(lost.back_up().await.number, 2);
    });
}

#[test]
fn health_stays_red_after_the_store_was_emptied_until_a_full_point() {
    run(3, 1, async |site| {
        site.write("t", 0..5).await;
        site.start_schedule(Duration::from_secs(2));
        let full_point = async || {
            let writer = site.writer_on(&site.env, BackupOptions { is_full: true, ..options() });
            BackupSchedule::new(writer).delegate_full_point().await.unwrap().unwrap();
        };
        site.until_points(20).await;
        full_point().await;
        site.sim.sleep(Duration::from_secs(20)).await;
        site.sim.sleep(Duration::from_secs(1)).await;
        site.store.delete(&Vec::from_iter(site.store.objects().into_keys())).await.unwrap();
        site.until_points(5).await;
        let problems = site.admin().cluster_status().await.unwrap().problems();
        assert!(problems[0].places[0].contains("the store has lost"), "{problems:?}");
        let began = site.env.now();
        full_point().await;
        assert!(site.env.now().since(began) < Duration::from_secs(10));
        assert_eq!(site.admin().cluster_status().await.unwrap().problems(), []);
    });
}

#[test]
fn a_copy_of_the_files_adds_no_point_until_a_full_point_chooses_it() {
    run(4, 1, async |site| {
        site.write("t", 0..5).await;
        site.sim.kill("s0");
        site.sim.node_on("copy0", site.sim.disk("s0").after(&LossPlan::kill()));
        site.restart(0).await;
        site.back_up().await;
        site.sim.kill("s0");
        let copy = site.sibling("copy", 1);
        copy.start().await;
        for _ in 0..3 {
            site.sim.kill("copy0");
            copy.restart(0).await;
        }
        copy.start_schedule(Duration::from_secs(2));
        site.sim.sleep(Duration::from_secs(10)).await;
        let problems = copy.admin().cluster_status().await.unwrap().problems();
        assert!(problems[0].places[0].contains("another copy of this cluster"), "{problems:?}");
        let writer = copy.writer_on(&site.env, BackupOptions { is_full: true, ..options() });
        assert_eq!(BackupSchedule::new(writer).once().await.unwrap().head.number, 2);
        site.until_points(4).await;
        assert_eq!(copy.admin().cluster_status().await.unwrap().problems(), []);
    });
}

#[test]
fn a_running_cluster_keeps_its_url_and_its_records_beside_a_snapshot() {
    run(7, 1, async |site| {
        let topics = ["deleted", "emptied", "extended"];
        for topic in topics {
            site.write(topic, 0..5).await;
        }
        site.back_up().await;
        site.sim.node_on("copy0", site.sim.disk("s0").after(&LossPlan::kill()));
        let copy = site.sibling("copy", 1);
        copy.start().await;
        copy.admin().delete_topic(&"deleted".into()).await.unwrap();
        copy.admin().delete_records(&TopicPartition::new("emptied", 0), -1).await.unwrap();
        copy.write("extended", 100..103).await;
        let brief = BackupOptions {
            keep: RetentionWish::Exactly(1),
            shortens_after: Duration::from_secs(3600),
            ..options()
        };
        copy.writer_on(&site.env, brief).create().await.unwrap();
        site.write("extended", 5..8).await;
        let created = site.writer_on(&site.env, options()).create().await.unwrap();
        assert_eq!((created.head.number, created.fault), (3, None));
        let refusal = copy.writer_on(&site.env, options()).create().await.unwrap_err();
        assert!(refusal.to_string().contains("another copy of this cluster"), "{refusal}");
        let full = BackupOptions { is_full: true, ..options() };
        assert!(copy.writer_on(&site.env, full).create().await.unwrap().fault.is_some());
        assert_eq!(site.writer_on(&site.env, options()).create().await.unwrap().fault, None);
        let back = site.restored("back", 1, PointChoice::Newest).await;
        for topic in topics {
            assert_eq!(back.numbers(topic).await, site.numbers(topic).await, "{topic}");
        }
    });
}

#[test]
fn two_restores_of_one_point_share_no_url_but_a_restart_goes_on() {
    run(5, 1, async |site| {
        site.write("t", 0..5).await;
        site.back_up().await;
        let test = site.restored("test", 1, PointChoice::Newest).await;
        let real = site.restored("real", 1, PointChoice::Newest).await;
        site.store.delete(&Vec::from_iter(site.store.objects().into_keys())).await.unwrap();
        test.back_up().await;
        let refusal = real.writer_on(&site.env, options()).create().await.unwrap_err();
        assert!(refusal.to_string().contains("another copy of this cluster"), "{refusal}");
        site.sim.power_cut("test0");
        test.restart(0).await;
        assert_eq!(test.back_up().await.number, 2);
    });
}

#[test]
fn a_loss_outlasts_the_process_that_has_noticed_it() {
    for lost in ["packs/", ""] {
        run(6, 1, async |site| {
            let once = async || {
                BackupSchedule::new(site.writer_on(&site.env, options())).once().await.unwrap()
            };
            let is_reported = async || {
                let problems = site.admin().cluster_status().await.unwrap().problems();
                problems.iter().any(|one| one.places[0].contains("the store has lost"))
            };
            site.write("t", 0..5).await;
            once().await;
            assert!(!is_reported().await);
            let names = site.store.objects().into_keys().filter(|name| name.starts_with(lost));
            site.store.delete(&Vec::from_iter(names)).await.unwrap();
            assert!(once().await.fault.is_some());
            once().await;
            assert!(is_reported().await);
            site.sim.kill("s0");
            site.restart(0).await;
            site.start_schedule(Duration::from_secs(3600));
            site.sim.sleep(Duration::from_secs(10)).await;
            assert!(is_reported().await);
        });
    }
}
