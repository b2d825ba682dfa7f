//! Kills of a backup and of a restore, second writers, and restores to other nodes.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use ottla_backup::{
    BackupError, BackupProgress, BackupSchedule, PointChoice, RestoreNodes, restore_directories,
    verify,
};
use ottla_client::{OffsetSpec, TopicPartition, TransactionOptions, TransactionWriter};
use ottla_env::sim::StoreTrouble;
use ottla_env::{Disk, Env};
use ottla_log::data_dir::read_identity;
use parking_lot::Mutex;

use crate::ordinary::limit_clients;
use crate::site::{Site, options, record, run};

/// Runs `work` until `is_due`, and then drops it. It must not end before.
pub(crate) async fn interrupt<T>(
    site: &Site<'_>,
    work: impl Future<Output = T>,
    is_due: impl AsyncFn() -> bool,
) {
    let waiting = async {
        while !is_due().await {
            site.sim.sleep(Duration::from_millis(1)).await;
        }
    };
    tokio::select! {
        biased;
        () = waiting => {}
        _ = work => panic!("the work has ended before its kill"),
    }
}

/// Restores a part of topic `t` as `u`. A quota keeps the restore from ending first.
pub(crate) async fn interrupt_restore(site: &Site<'_>) {
    let has_records = async || {
        site.admin().describe_topic(&"u".into()).await.is_ok()
            && site.offsets("u", OffsetSpec::Latest).await[&TopicPartition::new("u", 0)] > 0
    };
    limit_clients(site, "producer_byte_rate", 5_000.0).await;
    interrupt(site, site.restore_topic("t", "u", PointChoice::Newest), has_records).await;
    limit_clients(site, "producer_byte_rate", 1e9).await;
}

#[test]
fn a_killed_backup_goes_on_with_its_packs() {
    run(1, 1, async |site| {
        site.create("t", 2, &[]).await;
        site.write("t", 0..600).await;
        let mut killed = site.writer_on(&site.sim.node("b"), options());
        interrupt(site, killed.create(), async || site.packs().len() >= 20).await;
        site.sim.kill("b");
        let mut writer = site.writer_on(&site.env, options());
        let head = writer.create().await.unwrap().head;
        assert!(
            writer.progress().bytes() < head.bytes * 2 / 3,
            "{} of {head:?}",
            writer.progress().bytes()
        );
        assert_eq!(
            site.restored("r", 1, PointChoice::Newest).await.read("t").await,
            site.read("t").await
        );
    });
}

#[test]
fn a_restore_goes_on_after_a_power_cut_and_never_touches_other_files() {
    run(2, 1, async |site| {
        site.create("t", 2, &[]).await;
        site.write("t", 0..600).await;
        let head = site.back_up().await;
        let records = site.read("t").await;
        let copy = site.sibling("r", 1);
        let progress = BackupProgress::default();
        let restoring = copy.restore_node(0, PointChoice::Newest, &progress);
        interrupt(site, restoring, async || progress.percent() > 60).await;
        site.sim.power_cut("r0");
        let machine = site.sim.restart("r0");
        let identity = read_identity(machine.disk(), Path::new("/data"));
        let refusal = identity.unwrap_err().to_string();
        assert!(refusal.starts_with("/data: a restore into it has not finished"), "{refusal}");
        site.write("t", 600..610).await;
        site.back_up().await;
        let rest = BackupProgress::default();
        let other = copy.restore_node(0, PointChoice::Number(2), &rest).await.unwrap_err();
        assert!(other.to_string().contains("an unfinished restore of point 1"), "{other}");
        copy.restore_node(0, PointChoice::At(site.env.wall_ms()), &rest).await.unwrap();
        assert!(rest.bytes() < head.bytes / 2);
        copy.start().await;
        assert_eq!(copy.read("t").await, records);
        for used in [site, &copy] {
            let refusal = used.restore_node(0, PointChoice::Newest, &rest).await.unwrap_err();
            assert!(refusal.to_string().contains("neither empty"), "{refusal}");
        }
    });
}

#[test]
fn a_restore_refuses_a_name_that_a_node_reads_as_another_directory() {
    run(2, 1, async |site| {
        site.create("t", 1, &[]).await;
        site.back_up().await;
        let machine = site.sim.node("r0");
        let vault = site.vault_on(&machine);
        let progress = BackupProgress::default();
        for name in ["/a,b", "/a "] {
            let directories = vec![(1, name.into())];
            let nodes = RestoreNodes {
                brokers: [1].into(),
                directories,
                step_bytes: 10_000,
                skips_damage: false,
                without_tier: false,
            };
            let restoring = restore_directories(&vault, PointChoice::Newest, &nodes, &progress);
            let refusal = restoring.await.unwrap_err();
            assert!(refusal.to_string().contains("no node can use the name"), "{refusal}");
            for path in ["/a", name] {
                assert!(!machine.disk().try_exists(Path::new(path)).unwrap(), "{path}");
            }
        }
    });
}

#[test]
fn a_killed_restore_of_a_topic_goes_on_unless_another_producer_has_written() {
    for is_disturbed in [false, true] {
        run(3, 1, async |site| {
            site.create("t", 1, &[("cleanup.policy", "compact")]).await;
            site.write("t", 0..600).await;
            site.back_up().await;
            interrupt_restore(site).await;
            if is_disturbed {
                site.sim.sleep(Duration::from_secs(1)).await;
                site.write("u", 999..1000).await;
                let refusal = site.restore_topic("t", "u", PointChoice::Newest).await.unwrap_err();
                return assert!(refusal.to_string().starts_with("another producer"), "{refusal}");
            }
            site.write("t", 600..610).await;
            site.back_up().await;
            let restored =
                site.restore_topic("t", "u", PointChoice::At(site.env.wall_ms())).await.unwrap();
            assert_eq!((restored.head.number, restored.faults), (1, vec![]));
            assert_eq!(site.numbers("u").await, Vec::from_iter(0..600));
            assert_eq!(site.setting("u", "cleanup.policy").await, "compact");
            assert_eq!(site.admin().list_groups().await.unwrap(), []);
        });
    }
}

#[test]
fn one_node_becomes_three_and_three_become_two_without_open_transactions() {
    run(4, 1, async |site| {
        site.create("t", 3, &[]).await;
        site.write("t", 0..60).await;
        let numbers = site.numbers("t").await;
        let mut writer =
            TransactionWriter::open(site.client(), TransactionOptions::new("open")).await.unwrap();
        for is_aborted in [true, false] {
            let transaction = writer.begin().await.unwrap();
            transaction.send(record("t", 777)).await.unwrap().await.unwrap();
            if is_aborted {
                transaction.abort().await.unwrap();
            }
        }
        site.back_up().await;
        site.restore_topic("t", "u", PointChoice::Newest).await.unwrap();
        assert_eq!(site.numbers("u").await, numbers);
        let three = site.restored("three", 3, PointChoice::Newest).await;
        assert_eq!(three.numbers("t").await, numbers);
        let refusal = three.writer_on(&site.env, options()).create().await.unwrap_err();
        assert!(refusal.to_string().contains("a URL of its own"), "{refusal}");
        three.write("t", 60..90).await;
        let partitions = three.admin().describe_topic(&"t".into()).await.unwrap().partitions;
        assert!(partitions.iter().all(|one| one.replicas.len() == 3), "{partitions:?}");
        let old = Vec::from_iter(site.store.objects().into_keys());
        ottla_env::store::Store::delete(&site.store, &old).await.unwrap();
        three.back_up().await;
        assert_eq!(
            three.restored("two", 2, PointChoice::Newest).await.read("t").await,
            three.read("t").await
        );
    });
}

#[test]
fn writers_that_race_leave_only_whole_points() {
    for seed in 0..3 {
        run(seed, 1, async |site| {
            site.create("t", 2, &[]).await;
            let mut one = site.writer_on(&site.env, options());
            let mut other = site.writer_on(&site.env, options());
            for round in 0..4 {
                site.write("t", round * 100..round * 100 + 70).await;
                let more = site.write("t", round * 100 + 70..round * 100 + 100);
                let (first, second, ()) = tokio::join!(biased; one.create(), other.create(), more);
                assert!(first.is_ok() || second.is_ok());
                assert!(
                    [first, second]
                        .iter()
                        .all(|one| matches!(one, Ok(_) | Err(BackupError::Overtaken)))
                );
            }
            site.back_up().await;
            let report =
                verify(&site.vault_on(&site.env), &BackupProgress::default()).await.unwrap();
            assert_eq!(report.faults, [""; 0]);
            assert_eq!(
                site.restored("r", 1, PointChoice::Newest).await.read("t").await,
                site.read("t").await
            );
        });
    }
}

#[test]
fn a_second_schedule_stands_by_and_health_shows_age_and_failures() {
    run(6, 1, async |site| {
        let makers = Arc::new(Mutex::new(Vec::new()));
        for (name, machine) in [(1, "b1"), (2, "b2")] {
            let env = site.sim.node(machine);
            let makers = Arc::clone(&makers);
            let mut schedule = BackupSchedule::new(site.writer_on(&env, options()));
            drop(env.spawn("backup", async move {
                let tell = |_: &ottla_backup::CreatedPoint| makers.lock().push(name);
                match schedule.run(Duration::from_secs(10), name, &tell).await {}
            }));
            site.sim.sleep(Duration::from_secs(12)).await;
        }
        let status = async || site.admin().cluster_status().await.unwrap();
        assert_eq!(status().await.notes(), ["the newest backup is 3 s old (1:sim://store)"]);
        site.sim.kill("b1");
        site.sim.sleep(Duration::from_secs(22)).await;
        assert_eq!(*makers.lock(), [1, 1, 1, 2]);
        assert_eq!(status().await.problems(), []);
        site.store.set_trouble(StoreTrouble { hangs: 100, ..StoreTrouble::default() });
        site.sim.sleep(Duration::from_secs(80)).await;
        let problems = status().await.problems();
        assert!(
            problems[0].problem == "a backup has failed"
                && problems[0].places[0].ends_with("no answer within 15 s"),
            "{problems:?}"
        );
        site.store.set_trouble(StoreTrouble::default());
        site.sim.sleep(Duration::from_secs(40)).await;
        assert_eq!(status().await.problems(), []);
    });
}

/// Goal: a broker that has restarted has forgotten the writer, and chooses the one that asks first. If both went on, they would
/// fail each other's restore points.
#[test]
fn a_schedule_stands_by_as_soon_as_the_broker_has_chosen_another() {
    run(6, 1, async |site| {
        let makers = Arc::new(Mutex::new(Vec::new()));
        let start = |name, machine, every| {
            let env = site.sim.node(machine);
            let makers = Arc::clone(&makers);
            let mut schedule = BackupSchedule::new(site.writer_on(&env, options()));
            drop(env.spawn("backup", async move {
                let tell = |_: &ottla_backup::CreatedPoint| makers.lock().push(name);
                match schedule.run(every, name, &tell).await {}
            }));
        };
        start(1, "b1", Duration::from_secs(1));
        site.until_points(1).await;
        site.sim.kill("s0");
        site.restart(0).await;
        start(2, "b2", Duration::from_secs(3600));
        site.sim.sleep(Duration::from_secs(30)).await;
        // The second restore point was due before the next report.
        assert_eq!(*makers.lock(), [1, 1]);
    });
}
