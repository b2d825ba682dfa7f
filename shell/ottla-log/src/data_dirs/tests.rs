//! Tests of a node with several data directories: placing partitions, conflicts between directories, and clean or unclean restarts.

use std::path::Path;
use std::time::Duration;

use ottla_env::sim::{Call, DiskFault, Errno, Sim, SimEnv};
use ottla_env::{Disk, Env, File, OpenOptions};
use ottla_protocol::records::{BatchBuilder, BatchOptions};
use ottla_protocol::{Str, Uuid};

use super::{DataDirs, IntactRun, RunStage, WalPositions};
use crate::config::LogConfig;
use crate::fault::OpenError;
use crate::options::{AppendOptions, DataDirOptions, DirIndex, FlushMode, TopicIdPartition};
use crate::repair::aside::AsideReason;
use crate::repair::removal_log::RemovalReason;

fn options(folder: &str) -> DataDirOptions {
    DataDirOptions {
        wal_file_bytes: 1 << 16,
        wal_cap_bytes: 1 << 20,
        cluster_id: Some("MkU3OEVBNTcwNTJENDM2Qg".to_owned()),
        ..DataDirOptions::new(folder)
    }
}

fn open(env: &SimEnv, folders: &[&str], is_first_apart: bool) -> DataDirs<SimEnv> {
    let options = folders.iter().map(|folder| options(folder)).collect();
    DataDirs::open(env, options, is_first_apart).unwrap()
}

fn partition(index: i32) -> TopicIdPartition {
    TopicIdPartition { topic: Str::from("t"), topic_id: Uuid([7; 16]), partition: index }
}

/// Creates a partition; returns the index of its directory.
fn create(dirs: &DataDirs<SimEnv>, index: i32) -> usize {
    let log = dirs.create_partition(&partition(index), LogConfig::default()).unwrap();
    log.dir_index().as_usize()
}

#[test]
fn a_mark_keeps_the_highest_position_of_each_directory() {
    let mut mark = WalPositions::default();
    for (dir, lsn) in [(0, 5), (2, 9), (0, 3), (1, 1), (2, 11)] {
        mark.raise(DirIndex::new(dir), lsn);
    }
    let positions: Vec<(usize, u64)> =
        mark.positions().map(|(dir, lsn)| (dir.as_usize(), lsn)).collect();
    assert_eq!(positions, [(0, 5), (2, 11), (1, 1)]);
}

/// Goal: new partitions are spread over the directories. They stay there after a restart, even if the directories are
/// listed in another order.
#[test]
fn partitions_are_spread_and_stay_in_their_directories() {
    let sim = Sim::new(1);
    let env = sim.node("n");
    sim.block_on(async {
        let dirs = open(&env, &["/a", "/b", "/c"], false);
        let found: Vec<usize> = (0..6).map(|index| create(&dirs, index)).collect();
        for dir in 0..3 {
            assert_eq!(found.iter().filter(|found| **found == dir).count(), 2, "{found:?}");
        }
        let ids = |dirs: &DataDirs<SimEnv>| -> Vec<Uuid> {
            let all = (0..6).map(|index| dirs.partition(Uuid([7; 16]), index).unwrap());
            all.map(|partition| partition.directory_id()).collect()
        };
        let before = ids(&dirs);
        assert_eq!(dirs.online().len(), 3);
        dirs.close().await;
        let again = open(&env, &["/a", "/c", "/b"], false);
        assert_eq!(ids(&again), before);
        again.close().await;
    });
}

/// Goal: a directory without room gets no new partition. Method: the simulated directories share one disk, which is 60 % full, and
/// the first may use another quarter of it for its write-ahead log.
#[test]
fn new_partitions_avoid_a_directory_without_room() {
    let sim = Sim::new(1);
    let env = sim.node("n");
    sim.block_on(async {
        let large =
            DataDirOptions { wal_cap_bytes: 1 << 30, is_wal_cap_fixed: true, ..options("/a") };
        let both = [large, options("/b")].map(|one| DataDirOptions { reserve_bytes: 4096, ..one });
        let dirs = DataDirs::open(&env, both.into(), false).unwrap();
        let filler = env.disk().open(Path::new("/filler"), &OpenOptions::read_write_create());
        filler.unwrap().allocate(30 << 20).unwrap();
        env.disk().set_capacity(50 << 20);
        env.sleep(Duration::from_secs(2)).await;
        assert!(dirs.iter().all(|dir| !dir.takes_no_records()));
        assert_eq!([0, 1, 2, 3].map(|index| create(&dirs, index)), [1; 4]);
        dirs.close().await;
    });
}

/// Goal: only a failure of its disk takes a directory offline at startup. Method: a file cannot be opened, either while the
/// directories are checked or while they are opened.
#[test]
fn a_lack_of_descriptors_or_memory_fails_the_start() {
    for path in ["/b/meta.properties", "/b/.lock"] {
        let online_after = |errno| {
            let sim = Sim::new(1);
            let env = sim.node("n");
            sim.block_on(async {
                open(&env, &["/a", "/b"], false).close().await;
                sim.disk("n").plan(DiskFault::new(errno).on(&[Call::Open, Call::Lock]).at(path));
                let dirs = DataDirs::open(&env, vec![options("/a"), options("/b")], false);
                dirs.ok().map(|dirs| dirs.online().len())
            })
        };
        assert_eq!(online_after(Errno::InputOutput), Some(1), "{path}");
        assert_eq!(online_after(Errno::ProcessFiles), None, "{path}");
        assert_eq!(online_after(Errno::NoMemory), None, "{path}");
    }
}

#[test]
fn a_separate_metadata_directory_gets_no_partitions() {
    let sim = Sim::new(2);
    let env = sim.node("n");
    sim.block_on(async {
        let dirs = open(&env, &["/meta", "/b"], true);
        assert!((0..3).all(|index| create(&dirs, index) == 1));
        assert_eq!(dirs.online(), [dirs.iter().nth(1).unwrap().directory_id()]);
        dirs.close().await;
    });
}

/// Goal: the node refuses to start if a directory belongs to another node.
#[test]
fn a_directory_of_another_node_is_refused() {
    let sim = Sim::new(3);
    let env = sim.node("n");
    sim.block_on(async {
        let foreign = vec![DataDirOptions { node_id: 9, ..options("/other") }];
        DataDirs::open(&env, foreign, false).unwrap().close().await;
        open(&env, &["/a"], false).close().await;
        let error = refusal(&env, &["/a", "/other"]);
        assert!(error.contains("it belongs to node 9"), "{error}");
    });
}

fn refusal(env: &SimEnv, folders: &[&str]) -> String {
    let options = folders.iter().map(|folder| options(folder)).collect();
    let error = DataDirs::open(env, options, false).err().expect("the start is refused");
    assert!(matches!(error, OpenError::Foreign { .. }), "{error}");
    error.to_string()
}

fn append(dirs: &DataDirs<SimEnv>, count: usize) {
    let log = dirs.partition(Uuid([7; 16]), 1).unwrap();
    for _ in 0..count {
        let mut batch = BatchBuilder::new(BatchOptions::default());
        batch.push(1, None, Some(b"value"), &[]);
        log.append(batch.build(), &AppendOptions::client(0, 0)).unwrap();
    }
}

/// Goal: if a disk that was declared lost comes back, the longer of the two logs stays, and the other is set aside.
#[test]
fn a_partition_in_two_directories_keeps_its_longer_log() {
    let sim = Sim::new(4);
    let env = sim.node("n");
    sim.block_on(async {
        let dirs = open(&env, &["/a", "/b"], false);
        assert_eq!([create(&dirs, 0), create(&dirs, 1)], [0, 1]);
        append(&dirs, 1);
        dirs.close().await;
        assert!(refusal(&env, &["/a"]).contains("List it again"));
        let lost = DataDirOptions { lost_directories: vec!["*".into()], ..options("/a") };
        let dirs = DataDirs::open(&env, vec![lost], false).unwrap();
        create(&dirs, 1);
        append(&dirs, 2);
        dirs.note_run(5, RunStage::Running);
        dirs.close().await;

        let dirs = open(&env, &["/a", "/b"], false);
        assert_eq!(dirs.partition(Uuid([7; 16]), 1).unwrap().offsets().log_end, 2);
        let aside: Vec<_> = dirs.aside().into_iter().map(|log| (log.reason, log.offsets)).collect();
        assert_eq!((aside, dirs.intact_run()), (vec![(AsideReason::Duplicate, 0..1)], None));
        dirs.close().await;
    });
}

/// Goal: a node reports its previous broker epoch only if it cannot have lost records.
#[test]
fn a_run_is_intact_after_a_stop_or_a_durable_crash() {
    let rows = [
        (FlushMode::Wal, true, Some(RunStage::Stopped)),
        (FlushMode::Wal, false, Some(RunStage::Running)),
        (FlushMode::None, true, Some(RunStage::Stopped)),
        (FlushMode::None, false, None),
    ];
    for (flush, is_orderly, expected) in rows {
        let sim = Sim::new(5);
        let env = sim.node("n");
        sim.block_on(async {
            let both = ["/a", "/b"].map(|folder| DataDirOptions { flush, ..options(folder) });
            let dirs = DataDirs::open(&env, both.into(), false).unwrap();
            assert_eq!(dirs.intact_run(), None);
            dirs.note_run(5, RunStage::Running);
            assert_eq!([create(&dirs, 0), create(&dirs, 1)], [0, 1]);
            append(&dirs, 1);
            if is_orderly {
                dirs.close().await;
            }
            sim.power_cut("n");
            drop(dirs);
            // The flush mode of the previous run decides, not the mode of this run.
            let found = open(&sim.restart("n"), &["/a", "/b"], false).intact_run();
            assert_eq!(
                found,
                expected.map(|stage| IntactRun { broker_epoch: 5, stage }),
                "{flush:?}"
            );
        });
    }
}

/// Goal: if one directory is restored from an older backup, the whole node counts as restarted uncleanly.
#[test]
fn directories_of_different_runs_are_not_intact() {
    let sim = Sim::new(6);
    let env = sim.node("n");
    sim.block_on(async {
        let dirs = open(&env, &["/a", "/b"], false);
        let file = Path::new("/b/ottla.run");
        dirs.note_run(5, RunStage::Running);
        let old = env.disk().read_file(file, 1000).unwrap();
        dirs.note_run(6, RunStage::Running);
        dirs.close().await;
        env.disk().replace_file(file, &old).unwrap();
        assert_eq!(open(&env, &["/a", "/b"], false).intact_run(), None);
    });
}

/// Goal: after losing a directory, the node keeps reporting an unclean restart, even if the first start without the directory ended
/// before the broker registered.
#[test]
fn a_lost_directory_is_not_forgotten_before_a_registration() {
    let sim = Sim::new(7);
    let env = sim.node("n");
    sim.block_on(async {
        let dirs = open(&env, &["/a", "/b"], false);
        assert_eq!([create(&dirs, 0), create(&dirs, 1)], [0, 1]);
        dirs.note_run(5, RunStage::Running);
        dirs.close().await;
        for start in 0..2 {
            let lost = DataDirOptions { lost_directories: vec!["*".into()], ..options("/a") };
            let dirs = DataDirs::open(&env, vec![lost], false).unwrap();
            assert_eq!(dirs.intact_run(), None, "start {start}");
            dirs.close().await;
        }
    });
}

/// Goal: the node notices that a directory was emptied, even if the operator has kept its `meta.properties`.
#[test]
fn an_emptied_directory_is_detected() {
    for kept in [&["meta.properties"][..], &["meta.properties", "ottla.manifest", "ottla.run"]] {
        let sim = Sim::new(10);
        let env = sim.node("n");
        sim.block_on(async {
            let dirs = open(&env, &["/a", "/b"], false);
            assert_eq!([create(&dirs, 0), create(&dirs, 1)], [0, 1]);
            dirs.note_run(5, RunStage::Running);
            dirs.close().await;
            env.disk().rename(Path::new("/b"), Path::new("/old")).unwrap();
            env.disk().create_dir_all(Path::new("/b")).unwrap();
            for file in kept {
                let bytes = env.disk().read_file(&Path::new("/old").join(file), 1000).unwrap();
                env.disk().replace_file(&Path::new("/b").join(file), &bytes).unwrap();
            }
            assert!(refusal(&env, &["/a", "/b"]).contains("Mount its disk"));
            let lost = DataDirOptions { lost_directories: vec!["*".into()], ..options("/a") };
            for first in [lost, options("/a")] {
                let dirs = DataDirs::open(&env, vec![first, options("/b")], false).unwrap();
                assert_eq!(dirs.intact_run(), None, "{kept:?}");
                dirs.close().await;
            }
        });
    }
}

/// Goal: a controller-only node starts without its earlier `log.dirs`, which are often on an ephemeral disk.
#[test]
fn a_controller_misses_only_its_metadata() {
    let sim = Sim::new(8);
    let env = sim.node("n");
    sim.block_on(async {
        let start = |folders: [&str; 2]| {
            let of = |folder| DataDirOptions { is_broker: false, ..options(folder) };
            DataDirs::open(&env, folders.map(of).into(), true)
        };
        start(["/meta", "/first"]).unwrap().close().await;
        start(["/meta", "/second"]).unwrap().close().await;
        let error = start(["/empty", "/second"]).err().unwrap().to_string();
        assert!(error.contains("had the metadata log"), "{error}");
    });
}

/// Goal: starting with a wrong `node.id` formats no directory for that id.
#[test]
fn a_refused_start_formats_nothing() {
    let sim = Sim::new(9);
    let env = sim.node("n");
    sim.block_on(async {
        open(&env, &["/meta", "/b"], true).close().await;
        let start = |node_id| {
            let of = |folder| DataDirOptions { node_id, is_controller: false, ..options(folder) };
            DataDirs::open(&env, ["/new", "/b"].map(of).into(), true)
        };
        assert!(start(9).is_err());
        start(1).unwrap().close().await;
    });
}

/// Goal: restarting a log at a new offset invalidates each `CleaningHold` on it, with which a move pauses the cleaner. The move
/// must then copy the log again, because the refetched log may lack tombstones that the future replica needs.
#[test]
fn a_restart_of_a_log_ends_the_holds_on_it() {
    let sim = Sim::new(7);
    let env = sim.node("n");
    sim.block_on(async {
        let dirs = open(&env, &["/a"], false);
        let log = dirs.create_partition(&partition(1), LogConfig::default()).unwrap();
        append(&dirs, 2);
        let hold = log.hold_cleaning();
        assert!(hold.is_of(&log));
        log.restart_at(0).unwrap();
        assert!(!hold.is_of(&log) && log.hold_cleaning().is_of(&log));
    });
}

/// Goal: recovery replays the deletion of an earlier log of the partition, and must not delete the folder that an operator has
/// moved here since.
#[test]
fn a_moved_folder_outlives_the_deletion_of_an_earlier_log() {
    let sim = Sim::new(8);
    let env = sim.node("n");
    sim.block_on(async {
        let dirs = open(&env, &["/a", "/b"], false);
        let [a, b] = [0, 1].map(|at| dirs.iter().nth(at).unwrap());
        a.create_partition(&partition(1), LogConfig::default()).unwrap();
        let deleted = a.delete_partition(Uuid([7; 16]), 1, RemovalReason::Moved).unwrap();
        a.wait_durable(deleted.unwrap()).await.unwrap();
        a.abandon().await;
        b.create_partition(&partition(1), LogConfig::default()).unwrap();
        append(&dirs, 2);
        b.close().await;
        env.disk().rename(Path::new("/b/t-1"), Path::new("/a/t-1")).unwrap();

        let dirs = open(&env, &["/a", "/b"], false);
        let offsets = dirs.partition(Uuid([7; 16]), 1).unwrap().offsets();
        assert_eq!(
            (offsets.local_log_start_offset.get(), offsets.log_end, dirs.losses()),
            (0, 2, Vec::new())
        );
        assert!(env.disk().try_exists(Path::new("/a/t-1/00000000000000000000.log")).unwrap());
    });
}
