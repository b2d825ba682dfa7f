//! A backup keeps the last good copy, and goes on after a full store, a failed full restore point and a damaged one.

use std::time::Duration;

use ottla_archive::expiry::RetentionWish;
use ottla_archive::names;
use ottla_archive::pins::PointPin;
use ottla_backup::{
    BackupError, BackupOptions, BackupProgress, BackupSchedule, CreatedPoint, PointChoice,
    accept_loss,
};
use ottla_client::TopicPartition;
use ottla_client::admin::Resource;
use ottla_env::Env;
use ottla_env::sim::{LossPlan, StoreTrouble};
use ottla_env::store::Store;

use crate::keeping::verified;
use crate::ordinary::COMPACTED;
use crate::site::{Site, options, run};
use crate::writers::interrupt;

fn keeping(keep_ms: i64) -> BackupOptions {
    BackupOptions { keep: RetentionWish::Exactly(keep_ms), ..options() }
}

async fn create(site: &Site<'_>, options: BackupOptions) -> Result<CreatedPoint, BackupError> {
    BackupSchedule::new(site.writer_on(&site.env, options)).once().await
}

/// Adds restore points until all earlier ones are due to expire.
async fn outlast_retention(site: &Site<'_>) {
    for _ in 0..6 {
        site.sim.sleep(Duration::from_secs(2)).await;
        assert_eq!(create(site, keeping(1_000)).await.unwrap().fault, None);
    }
}

/// Writes the records of a turn, and deletes all earlier ones.
async fn replace_records(site: &Site<'_>, turn: i64) {
    site.write("t", turn * 200..turn * 200 + 200).await;
    site.admin().delete_records(&TopicPartition::new("t", 0), turn * 200).await.unwrap();
}

fn leave_room(site: &Site<'_>, bytes: usize) {
    site.store
        .set_capacity(site.store.objects().values().map(|one| one.len()).sum::<usize>() + bytes);
}

/// Waits for a checkpoint, kills the node, and starts a copy of it that lacks this segment of `t-0`.
async fn start_without_segment<'a>(site: &Site<'a>, base_offset: i64) -> Site<'a> {
    site.sim.sleep(Duration::from_secs(120)).await;
    site.sim.kill("s0");
    let segment = format!("/data/t-0/{base_offset:020}.log");
    let disk = site.sim.disk("s0").after(&LossPlan::kill());
    ottla_env::Disk::remove_file(&disk, std::path::Path::new(&segment)).unwrap();
    site.sim.node_on("back0", disk);
    let back = site.sibling("back", 1);
    back.start().await;
    back
}

/// Goal: the backup notices a node that goes back to an earlier disk, and so reuses offsets in the same leader epoch. The log may be
/// shorter or longer afterwards, and the next restore point may be a full one.
#[test]
fn the_point_before_a_loss_is_kept_and_named_until_the_loss_is_accepted() {
    for (later, is_full) in [(100..105, false), (100..150, false), (100..150, true)] {
        run(5, 1, async |site| {
            site.write("t", 0..10).await;
            site.write("whole", 0..10).await;
            let earlier = site.sim.disk("s0").after(&LossPlan::kill());
            site.write("t", 10..30).await;
            site.back_up().await;
            site.sim.kill("s0");
            site.sim.node_on("back0", earlier);
            let back = site.sibling("back", 1);
            back.start().await;
            back.write("t", later.clone()).await;
            back.write("whole", 10..20).await;
            // The restarted node registers later in the metadata log than the restore point was taken, so only the records show the
            // rollback.
            site.sim.sleep(Duration::from_secs(30)).await;
            site.sim.kill("back0");
            back.restart(0).await;
            let loss =
                "the cluster has lost records of \"t\", and point 1 is the last that has them";
            let created = create(&back, BackupOptions { is_full, ..keeping(1_000) }).await.unwrap();
            assert!(created.fault.unwrap().starts_with(loss));
            outlast_retention(&back).await;
            assert_eq!(verified(site).await, (vec![1, 7, 8], vec![]));
            let problems = async || back.admin().cluster_status().await.unwrap().problems();
            assert!(problems().await[0].places[0].contains(loss));

            let refusal = back.restore_topic("t", "u", PointChoice::Newest).await.unwrap_err();
            assert!(refusal.to_string().starts_with(loss), "{refusal}");
            let progress = BackupProgress::default();
            let of_cluster =
                site.sibling("none", 1).restore_node(0, PointChoice::Newest, &progress).await;
            assert_eq!(of_cluster, Err(refusal));
            back.restore_topic("whole", "other", PointChoice::Newest).await.unwrap();
            let after = back.restore_topic("t", "after", PointChoice::Number(8)).await.unwrap();
            assert_eq!(after.differences, [loss]);
            assert_eq!(back.numbers("after").await, Vec::from_iter((0..10).chain(later)));
            let before = site.restored("r", 1, PointChoice::Number(1)).await;
            assert_eq!(before.numbers("t").await, Vec::from_iter(0..30));

            let vault = site.vault_on(&site.env);
            assert!(matches!(accept_loss(&vault, 8).await, Err(BackupError::NotFound(_))));
            accept_loss(&vault, 1).await.unwrap();
            outlast_retention(&back).await;
            assert_eq!((verified(site).await.0, problems().await), (vec![13, 14], vec![]));
        });
    }
}

/// Goal: health names the restore point that has the last copy, whatever else happens to the backup.
#[test]
fn neither_a_failed_point_nor_a_new_writer_hides_a_loss() {
    run(9, 1, async |site| {
        site.write("t", 0..10).await;
        site.back_up().await;
        site.store.put(&PointPin::Loss(1).name(), "".into()).await.unwrap();
        site.start_schedule(Duration::from_secs(1));
        site.until_points(3).await;
        let shown = async || {
            let problems = site.admin().cluster_status().await.unwrap().problems();
            String::from_iter(problems.into_iter().flat_map(|problem| problem.places))
        };
        site.store.set_trouble(StoreTrouble { hangs: 100, ..StoreTrouble::default() });
        site.sim.sleep(Duration::from_secs(80)).await;
        let text = shown().await;
        assert!(text.contains("no answer within") && text.contains("--point 1"), "{text}");

        site.sim.kill("regular");
        site.sim.sleep(Duration::from_secs(20)).await;
        let env = site.sim.node("next");
        let mut schedule = BackupSchedule::new(site.writer_on(&env, options()));
        let every = Duration::from_secs(1);
        drop(env.spawn("backup", async move { match schedule.run(every, 2, &|_| {}).await {} }));
        site.sim.sleep(Duration::from_secs(2)).await;
        assert_eq!(shown().await, text);
    });
}

#[test]
fn health_still_names_a_loss_after_the_writer_has_stopped() {
    run(9, 1, async |site| {
        site.back_up().await;
        site.store.put(&PointPin::Loss(1).name(), "".into()).await.unwrap();
        let mut schedule = BackupSchedule::new(site.writer_on(&site.env, options()));
        let running = schedule.run(Duration::from_secs(1), 1, &|_| {});
        interrupt(site, running, async || site.store.objects().contains_key(&names::point(3)))
            .await;
        schedule.stop().await;
        let problems = site.admin().cluster_status().await.unwrap().problems();
        assert!(problems[0].places[0].contains("--point 1"), "{problems:?}");
    });
}

#[test]
fn the_packs_of_a_pinned_point_stay_while_it_cannot_be_read() {
    run(9, 1, async |site| {
        replace_records(site, 0).await;
        site.back_up().await;
        replace_records(site, 1).await;
        site.back_up().await;
        site.store.put(&PointPin::Loss(1).name(), "".into()).await.unwrap();
        let name = names::point(1);
        let intact = site.store.objects()[&name].clone();
        site.store.put(&name, "damage".into()).await.unwrap();
        site.sim.sleep(Duration::from_secs(2)).await;
        let fault = create(site, keeping(1_000)).await.unwrap().fault.unwrap();
        assert!(fault.contains(&name), "{fault}");
        site.store.put(&name, intact).await.unwrap();
        assert_eq!(verified(site).await, (vec![1, 3], vec![]));
    });
}

#[test]
fn a_full_point_over_a_gap_keeps_the_point_before_it() {
    run(9, 1, async |site| {
        site.create("t", 1, &[("internal.segment.bytes", "2000")]).await;
        for number in 0..15 {
            site.write("t", number..number + 1).await;
            site.sim.sleep(Duration::from_secs(1)).await;
        }
        site.back_up().await;
        // The restart writes the segments and a checkpoint.
        site.sim.kill("s0");
        site.restart(0).await;
        let back = start_without_segment(site, 5).await;
        let created = create(&back, BackupOptions { is_full: true, ..options() }).await.unwrap();
        assert!(created.fault.unwrap().contains("point 1 is the last that has them"));
        let again = create(&back, BackupOptions { is_full: true, ..options() }).await.unwrap();
        assert!(!again.fault.unwrap().contains("point 2 is the last"));
    });
}

#[test]
fn a_compacted_topic_gets_no_record_of_a_snapshot() {
    run(10, 1, async |site| {
        site.create("t", 1, &COMPACTED).await;
        site.write("t", 0..1).await;
        site.back_up().await;
        site.sim.node_on("copy0", site.sim.disk("s0").after(&LossPlan::kill()));
        let copy = site.sibling("copy", 1);
        copy.start().await;
        copy.write("t", 99..100).await;
        copy.back_up().await;
        for number in [7, 7, 8] {
            site.sim.sleep(Duration::from_secs(1)).await;
            site.write("t", number..number + 1).await;
        }
        site.until_compacted("t", 3).await;
        site.back_up().await;
        assert_eq!(
            site.restored("back", 1, PointChoice::Newest).await.numbers("t").await,
            [0, 7, 8]
        );
    });
}

#[test]
fn a_compaction_between_two_points_is_no_loss_although_the_policy_has_changed_back() {
    run(10, 1, async |site| {
        site.create("t", 1, &COMPACTED).await;
        let topic = || Resource::Topic("t".into());
        site.set(topic(), "cleanup.policy", "delete").await;
        for number in [7, 7, 7, 7, 7, 8] {
            site.sim.sleep(Duration::from_secs(1)).await;
            site.write("t", number..number + 1).await;
        }
        site.back_up().await;
        site.set(topic(), "cleanup.policy", "compact").await;
        site.until_compacted("t", 2).await;
        site.set(topic(), "cleanup.policy", "delete").await;
        site.sim.sleep(Duration::from_secs(60)).await;
        site.write("t", 9..10).await;
        site.back_up().await;
        let created = create(site, BackupOptions { is_full: true, ..options() }).await.unwrap();
        assert_eq!(created.fault, None);
    });
}

#[test]
fn an_earlier_compaction_hides_no_later_loss() {
    run(11, 1, async |site| {
        site.create("t", 1, &COMPACTED).await;
        for number in [7, 7, 7, 7, 7, 8] {
            site.sim.sleep(Duration::from_secs(1)).await;
            site.write("t", number..number + 1).await;
        }
        site.until_compacted("t", 2).await;
        site.set(Resource::Topic("t".into()), "cleanup.policy", "delete").await;
        for number in 10..20 {
            site.sim.sleep(Duration::from_secs(2)).await;
            site.write("t", number..number + 1).await;
        }
        create(site, BackupOptions { is_full: true, ..options() }).await.unwrap();
        let back = start_without_segment(site, 10).await;
        let lost = back.admin().accept_loss(1, &TopicPartition::new("t", 0)).await.unwrap();
        assert_eq!(lost.len(), 1);
        let created = create(&back, BackupOptions { is_full: true, ..options() }).await.unwrap();
        assert!(created.fault.unwrap().contains("point 1 is the last that has them"));
    });
}

#[test]
fn a_short_compaction_hides_no_accepted_loss() {
    run(12, 1, async |site| {
        site.create("t", 1, &COMPACTED).await;
        let topic = || Resource::Topic("t".into());
        site.set(topic(), "cleanup.policy", "delete").await;
        for number in [7, 7, 7, 7, 7, 8, 9, 10, 11, 12] {
            site.sim.sleep(Duration::from_secs(2)).await;
            site.write("t", number..number + 1).await;
        }
        site.back_up().await;
        let back = start_without_segment(site, 6).await;
        let lost = back.admin().accept_loss(1, &TopicPartition::new("t", 0)).await.unwrap();
        assert_eq!(lost.len(), 1);
        back.set(topic(), "cleanup.policy", "compact").await;
        back.until_compacted("t", 5).await;
        back.set(topic(), "cleanup.policy", "delete").await;
        let created = create(&back, BackupOptions { is_full: true, ..options() }).await.unwrap();
        assert!(created.fault.unwrap().contains("point 1 is the last that has them"));
    });
}

#[test]
fn compaction_does_not_hide_a_loss() {
    run(8, 1, async |site| {
        site.create("t", 1, &COMPACTED).await;
        let empty = site.sim.disk("s0").after(&LossPlan::kill());
        site.write("t", 0..3).await;
        site.back_up().await;
        site.sim.kill("s0");
        site.sim.node_on("back0", empty);
        let back = site.sibling("back", 1);
        back.start().await;
        for number in [7, 7, 7, 7, 7, 8] {
            site.sim.sleep(Duration::from_secs(1)).await;
            back.write("t", number..number + 1).await;
        }
        back.until_compacted("t", 2).await;
        let created = create(&back, BackupOptions { is_full: true, ..options() }).await.unwrap();
        assert!(created.fault.unwrap().starts_with("the cluster has lost records"));
    });
}

#[test]
fn a_topic_that_was_deleted_during_a_long_outage_can_still_be_restored() {
    run(1, 1, async |site| {
        site.write("t", 0..10).await;
        create(site, keeping(10_000)).await.unwrap();
        site.admin().delete_topic(&"t".into()).await.unwrap();
        site.sim.sleep(Duration::from_secs(100)).await;
        create(site, keeping(10_000)).await.unwrap();
        assert_eq!(site.restore_topic("t", "t", PointChoice::Newest).await.unwrap().records, 10);
    });
}

#[test]
fn a_full_store_recovers_with_time_or_with_a_shorter_retention() {
    for (pause_s, keep_ms) in [(60, 80_000), (0, 1_000)] {
        run(2, 1, async |site| {
            for turn in 0..7 {
                site.sim.sleep(Duration::from_secs(10)).await;
                replace_records(site, turn).await;
                create(site, keeping(80_000)).await.unwrap();
            }
            leave_room(site, 0);
            replace_records(site, 7).await;
            assert!(matches!(create(site, keeping(80_000)).await, Err(BackupError::Store(..))));
            site.sim.sleep(Duration::from_secs(pause_s)).await;
            assert_eq!(create(site, keeping(keep_ms)).await.unwrap().fault, None);
            let (whole, broken) = verified(site).await;
            assert_eq!((whole.last(), whole.contains(&5), broken), (Some(&8), pause_s > 0, vec![]));
        });
    }
}

#[test]
fn the_usual_points_go_on_after_a_full_point_that_does_not_fit() {
    run(3, 1, async |site| {
        site.write("t", 0..600).await;
        site.start_schedule(Duration::from_secs(5));
        site.until_points(1).await;
        leave_room(site, 60_000);
        let refusal = create(site, BackupOptions { is_full: true, ..options() }).await.unwrap_err();
        assert!(refusal.to_string().contains("cannot make the full point"), "{refusal}");
        site.write("t", 600..650).await;
        site.until_points(12).await;
        assert_eq!(site.admin().cluster_status().await.unwrap().problems(), []);
        assert_eq!(site.restore_topic("t", "u", PointChoice::Newest).await.unwrap().records, 650);
    });
}

#[test]
fn a_damaged_point_stops_neither_later_points_nor_expiry() {
    let damages: [fn(&mut Vec<u8>); 3] = [|bytes| bytes[5] ^= 2, |bytes| bytes.push(0), Vec::clear];
    for damage in damages {
        run(4, 1, async |site| {
            let mut heads = Vec::new();
            for turn in 0..3 {
                replace_records(site, turn).await;
                heads.push(site.back_up().await);
                if turn == 1 {
                    let name = names::point(2);
                    let mut bytes = site.store.objects()[&name].to_vec();
                    damage(&mut bytes);
                    site.store.put(&name, bytes.into()).await.unwrap();
                    // The next restore point cannot know these records, and would report them as missed once they are deleted.
                    site.back_up().await;
                }
            }
            assert_eq!(verified(site).await, (vec![1, 3, 4], vec![2]));
            let restored = site.restore_topic("t", "u", PointChoice::At(heads[2].time_ms)).await;
            assert_eq!(restored.unwrap().head.number, 4);
            outlast_retention(site).await;
            assert_eq!(verified(site).await, (vec![9, 10], vec![]));
        });
    }
}

#[test]
fn a_restore_that_has_begun_keeps_its_point() {
    run(6, 1, async |site| {
        replace_records(site, 0).await;
        site.back_up().await;
        let copy = site.sibling("r", 1);
        let progress = BackupProgress::default();
        let restoring = copy.restore_node(0, PointChoice::Newest, &progress);
        interrupt(site, restoring, async || progress.percent() > 0).await;
        replace_records(site, 1).await;
        outlast_retention(site).await;
        copy.restore_node(0, PointChoice::Newest, &progress).await.unwrap();
        copy.start().await;
        assert_eq!(copy.numbers("t").await, Vec::from_iter(0..200));
        outlast_retention(site).await;
        assert_eq!(verified(site).await, (vec![12, 13], vec![]));
    });
}

#[test]
fn the_retention_by_size_of_a_restored_topic_is_paused_too() {
    run(7, 1, async |site| {
        site.create("t", 1, &[("retention.bytes", "1000000")]).await;
        site.back_up().await;
        let restored = site.restore_topic("t", "u", PointChoice::Newest).await.unwrap();
        let paused = vec![("retention.ms", None), ("retention.bytes", Some("1000000".to_owned()))];
        assert_eq!((restored.paused, restored.faults), (paused, vec![]));
        assert_eq!(site.setting("u", "retention.bytes").await, "-1");
    });
}
