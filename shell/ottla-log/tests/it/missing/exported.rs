//! Goal: after an export for Kafka, no failed disk call, damaged file or manual change brings back a deleted record or hides
//! missing records.
//!
//! An *export* converts a data directory to Apache Kafka's format, and an *adoption* converts it to Ottla's.

use ottla_env::sim::{DiskFault, Errno};
use ottla_log::{OpenError, RemovalReason};

use super::put_back::{adopt, export, forget_checkpoints, move_by_hand};
use super::*;

const STARTS: &str = "/a/log-start-offset-checkpoint";

/// A stopped node whose log in `/a` has the records 4 to 11. Its first segment also has record 3.
fn trimmed() -> SimDisk {
    let node = Node::filled();
    node.log().delete_records_before(4).unwrap();
    node.stop(Stop::InOrder)
}

/// Like [`trimmed`], after an export that Kafka has not used. It has a metadata log.
fn unused() -> SimDisk {
    let disk = trimmed();
    export(&disk);
    let disk = adopt(&disk).stop(Stop::InOrder);
    disk.replace_file(Path::new("/a/ottla.run"), b"7").unwrap();
    disk
}

/// Like [`unused`], with only Kafka's files and without Ottla's exported checkpoint.
fn exported() -> SimDisk {
    without_checkpoints(unused())
}

fn without_checkpoints(disk: SimDisk) -> SimDisk {
    forget_checkpoints(&disk);
    disk
}

/// An unused export that has the log in `/b`. Its folder was then moved to `/a` by hand.
fn moved_back() -> SimDisk {
    let disk = unused();
    move_by_hand(&disk);
    let disk = adopt(&disk).stop(Stop::InOrder);
    disk.rename(Path::new("/b/t-0"), Path::new("/a/t-0")).unwrap();
    disk
}

/// The offsets that the node serves after starting on this disk. `lost` is the value of `ottla.log.dirs.lost`.
fn served(disk: &SimDisk, lost: &[&str]) -> Result<Option<Vec<i64>>, OpenError> {
    let lost_directories: Vec<String> = lost.iter().map(|id| (*id).to_owned()).collect();
    let with = |one| DataDirOptions {
        expects_kafka: true,
        lost_directories: lost_directories.clone(),
        ..one
    };
    let sim = Sim::new(1);
    let options = options().into_iter().map(with).collect();
    let dirs = DataDirs::open(&sim.node_on("n", disk.clone()), options, false)?;
    let offsets = dirs.partition(id("t", 1, 0).topic_id, 0).map(|log| log.offsets());
    Ok(offsets.map(|offsets| (offsets.local_log_start_offset.get()..offsets.log_end).collect()))
}

fn refusal(disk: &SimDisk) -> String {
    served(disk, &[]).unwrap_err().to_string()
}

fn kept() -> Option<Vec<i64>> {
    Some((4..12).collect())
}

#[test]
fn no_failed_call_revives_a_record_of_a_moved_folder() {
    let forth = unused();
    move_by_hand(&forth);
    for (case, disk) in [("forth", forth), ("back", moved_back())] {
        for call in 0.. {
            let disk = disk.after(&LossPlan::kill());
            disk.plan(DiskFault::new(Errno::InputOutput).after(call));
            let first = served(&disk, &[]).unwrap_or_default();
            assert!(first.is_none() || first == kept(), "{case}, call {call}: {first:?}");
            if disk.struck_calls() == 0 {
                break;
            }
            let second = served(&disk.after(&LossPlan::kill()), &[]).unwrap();
            assert_eq!(second, kept(), "{case}, call {call}");
        }
    }
}

#[test]
fn a_folder_from_a_directory_that_cannot_be_read_waits_for_it() {
    for disk in [moved_back(), without_checkpoints(moved_back())] {
        disk.plan(DiskFault::new(Errno::InputOutput).at("/b/").times(u64::MAX));
        assert!(refusal(&disk).contains("ottla.log.dirs.lost=*"));
        assert_eq!(served(&disk, &["*"]).unwrap(), Some((3..12).collect()));
    }
}

#[test]
fn a_file_that_cannot_be_read_costs_only_its_directory() {
    for file in ["/b/ottla.manifest", "/b/log-start-offset-checkpoint", "/b/ottla.exported"] {
        let disk = unused();
        disk.plan(DiskFault::new(Errno::InputOutput).at(file).times(u64::MAX));
        assert_eq!(served(&disk, &[]).unwrap(), kept(), "{file}");
        assert!(disk.struck_calls() > 0, "{file}");
    }
}

#[test]
fn a_failed_read_of_the_losses_ends_the_start() {
    let disk = trimmed();
    disk.plan(DiskFault::new(Errno::InputOutput).at("/b/ottla.losses").after(1));
    assert!(matches!(served(&disk, &[]), Err(OpenError::Disk { .. })));
}

#[test]
fn a_copy_of_an_exported_folder_is_refused() {
    let disk = exported();
    copy_folder((&disk, "/a/t-0"), (&disk, "/b/t-0"));
    assert!(refusal(&disk).contains("also has a folder in /a"));
    assert!(ottla_log::data_dirs::check_log_dirs(&disk, options()).is_err());
    disk.remove_dir_all(Path::new("/a/t-0")).unwrap();
    assert_eq!(served(&disk, &[]).unwrap(), kept());
}

#[test]
fn a_move_out_of_the_only_exported_directory_is_refused() {
    let disk = exported();
    move_by_hand(&disk);
    let node = adopt(&disk);
    node.disk.plan(DiskFault::new(Errno::InputOutput).at("/a/ottla.manifest"));
    let disk = node.stop(Stop::InOrder);
    disk.rename(Path::new("/b/t-0"), Path::new("/a/t-0")).unwrap();
    assert!(refusal(&disk).contains("Move it back"));
    assert!(crate::migration::export(&disk, options()).is_err());
    move_by_hand(&disk);
    assert_eq!(served(&disk, &[]).unwrap(), kept());
}

#[test]
fn damaged_log_starts_are_refused() {
    let disk = exported();
    disk.replace_file(Path::new(STARTS), b"0\n2\nt 0 4\n").unwrap();
    assert!(refusal(&disk).contains("which records are deleted"));
    disk.remove_file(Path::new(STARTS)).unwrap();
    assert_eq!(served(&disk, &[]).unwrap(), Some((3..12).collect()));
}

#[test]
fn a_node_that_has_lost_files_since_the_export_says_so() {
    for removed in [&[][..], &[3], &[9], &[3, 6, 9]] {
        let disk = exported();
        removed.iter().for_each(|base| disk.remove_file(&segment(*base)).unwrap());
        assert_eq!(adopt(&disk).reports_unclean_shutdown(), !removed.is_empty(), "{removed:?}");
    }
    let disk = exported();
    disk.remove_dir_all(Path::new("/a/t-0")).unwrap();
    assert!(adopt(&disk).reports_unclean_shutdown());
}

/// Each directory has its own write-ahead log. Without a sync, the deletion of the old log could become durable before the new
/// log's start offset.
#[test]
fn a_moved_folder_has_its_log_start_on_the_disk_when_the_start_returns() {
    let disk = trimmed();
    move_by_hand(&disk);
    let node = Node::start(&disk);
    assert!(node.dirs.iter().skip(1).all(|to| to.stable() == to.staged()));
}

#[test]
fn a_disk_that_comes_back_revives_no_deleted_record() {
    let old = Node::filled().stop(Stop::InOrder);
    move_by_hand(&old);
    let old = Node::start(&old).stop(Stop::InOrder);
    let disk = old.after(&LossPlan::kill());
    disk.rename(Path::new("/b"), Path::new("/away")).unwrap();
    copy_folder((&old, "/b/t-0"), (&disk, "/a/t-0"));
    let lost = |one| DataDirOptions { lost_directories: vec!["*".into()], ..one };
    let node = Node::start_with(&disk, lost);
    node.dirs.clear_pending_imports(&|_| true);
    node.log().advance_high_watermark(12);
    node.log().delete_records_before(4).unwrap();
    let disk = node.stop(Stop::InOrder);
    disk.remove_dir_all(Path::new("/b")).unwrap();
    disk.rename(Path::new("/away"), Path::new("/b")).unwrap();
    assert_eq!(numbers(&Node::start_with(&disk, lost).log()), (4..12).collect::<Vec<_>>());
}

#[test]
fn an_exported_metadata_log_without_its_end_is_refused() {
    for disk in [exported(), unused()] {
        let end = "/a/__cluster_metadata-0/00000000000000000007.snapshot";
        disk.replace_file(Path::new(end), b"").unwrap();
        assert!(refusal(&disk).contains("segments of the metadata log are missing"));
    }
}

#[test]
fn an_export_keeps_the_batches_after_the_damage_in_a_returned_file() {
    let disk = Node::filled().stop(Stop::InOrder);
    let mut bytes = disk.read_file(&segment(3), 1 << 20).unwrap();
    disk.remove_file(&segment(3)).unwrap();
    let disk = Node::start(&disk).stop(Stop::InOrder);
    let middle = bytes.len() / 2;
    bytes[middle] ^= 1;
    disk.replace_file(&segment(3), &bytes).unwrap();
    let disk = Node::start(&disk).stop(Stop::InOrder);
    export(&disk);
    let node = adopt(&disk);
    let aside = node.dirs.aside().remove(0).path.join(format!("{:020}.log", 4));
    assert_eq!(node.disk.read_file(&aside, 1 << 20).unwrap(), bytes[bytes.len() / 3..]);
    assert_eq!(numbers(&node.log()), all_but(12, &[(4, 6)]));
}

/// Everything that an operator can observe after starting a node on this disk.
fn outcome(disk: &SimDisk) -> String {
    let checked = inspect::check(disk, Path::new("/a")).unwrap();
    let node = adopt(disk);
    let aside: Vec<_> = node.dirs.aside().iter().map(|log| (log.reason, log.bytes)).collect();
    let log = node.log();
    let found = (numbers(&log), log.offsets(), node.lost(), aside, node.reports_unclean_shutdown());
    format!("{found:?} {:?} {:?}", checked.losses, checked.unknown)
}

#[test]
fn work_by_hand_has_the_same_outcome_after_an_unused_export() {
    let older = Node::filled().stop(Stop::InOrder);
    let foreign = Node::start(&SimDisk::new(3));
    let log = foreign.dirs.main().create_partition(&id("t", 2, 0), config()).unwrap();
    foreign.sim.block_on(write(foreign.dirs.main(), &log, 0..2));
    let foreign = foreign.stop(Stop::InOrder);
    let replace = |disk: &SimDisk, by: &SimDisk| {
        disk.remove_dir_all(Path::new("/a/t-0")).unwrap();
        copy_folder((by, "/a/t-0"), (disk, "/a/t-0"));
    };
    let works: [&dyn Fn(&SimDisk); 7] = [
        &|_| {},
        &|disk| disk.remove_file(&segment(3)).unwrap(),
        &|disk| disk.remove_file(&segment(6)).unwrap(),
        &|disk| disk.remove_file(&segment(12)).unwrap(),
        &|disk| disk.remove_dir_all(Path::new("/a/t-0")).unwrap(),
        &|disk| replace(disk, &older),
        &|disk| replace(disk, &foreign),
    ];
    let node = Node::start(&older.after(&LossPlan::kill()));
    node.write(12..15);
    node.log().delete_records_before(4).unwrap();
    let stopped = node.stop(Stop::InOrder);
    for (case, work) in works.iter().enumerate() {
        let [own, exported] = [false, true].map(|exports| {
            let disk = stopped.after(&LossPlan::kill());
            if exports {
                export(&disk);
            }
            disk.replace_file(Path::new("/a/ottla.run"), b"7").unwrap();
            work(&disk);
            outcome(&disk)
        });
        assert_eq!(exported, own, "{case}");
    }
}

/// Kafka removes the export's clean shutdown file before it opens a partition, but may write to the metadata log before that.
#[test]
fn an_export_hides_no_record_that_another_program_has_written_since() {
    let node = adopt(&unused());
    node.write(12..15);
    let metadata = node.dirs.partition(ottla_protocol::Uuid::ONE, 0).unwrap();
    node.sim.block_on(write(node.dirs.main(), &metadata, 0..2));
    let later = node.stop(Stop::InOrder);
    let old = unused().read_file(Path::new("/a/ottla.exported"), 1 << 20).unwrap();
    later.replace_file(Path::new("/a/ottla.exported"), &old).unwrap();
    let with = |one| DataDirOptions { expects_kafka: true, ..one };
    let node = Node::start_with(&later.after(&LossPlan::kill()), with);
    assert_eq!(node.dirs.partition(ottla_protocol::Uuid::ONE, 0).unwrap().offsets().log_end, 2);

    let mark = Path::new("/a/.kafka_cleanshutdown");
    for text in [None, Some(r#"{"version":0,"brokerEpoch":-1}"#)] {
        let disk = later.after(&LossPlan::kill());
        text.map_or_else(
            || disk.remove_file(mark),
            |text| disk.replace_file(mark, text.as_bytes()),
        )
        .unwrap();
        assert_eq!(served(&disk, &[]).unwrap(), Some((4..15).collect()), "{text:?}");
        assert!(!disk.try_exists(Path::new("/a/ottla.exported")).unwrap());
    }
}

#[test]
fn a_damaged_checkpoint_of_an_export_is_left_out() {
    let disk = unused();
    disk.flip_bit(Path::new("/a/ottla.exported"), 90, 0).unwrap();
    assert_eq!(served(&disk, &[]).unwrap(), kept());
}

#[test]
fn an_export_after_an_interrupted_start_revives_no_record_of_a_moved_folder() {
    let disk = moved_back();
    let recording = disk.record();
    assert_eq!(served(&disk, &[]).unwrap(), kept());
    for effects in 0..recording.len() {
        let disk = recording.state_at(effects, &LossPlan::kill());
        let with = |one| DataDirOptions { expects_kafka: true, ..one };
        crate::migration::export(&disk, options().into_iter().map(with).collect()).unwrap();
        assert_eq!(served(&disk, &[]).unwrap(), kept(), "effect {effects}");
    }
}

/// Kafka does not start if a partition has a folder in two directories.
#[test]
fn the_folder_that_an_export_makes_for_an_empty_log_does_not_outlive_it() {
    let node = adopt(&unused());
    node.dirs.main().create_partition(&id("u", 2, 0), config()).unwrap();
    let disk = node.stop(Stop::InOrder);
    assert!(disk.try_exists(Path::new("/a/u-0")).unwrap());
    let node = adopt(&disk);
    node.dirs.delete_partition(id("u", 2, 0).topic_id, 0, RemovalReason::TopicDeleted).unwrap();
    assert!(!node.stop(Stop::InOrder).try_exists(Path::new("/a/u-0")).unwrap());
}

#[test]
fn a_loss_at_the_end_of_an_exported_log_is_accepted_after_a_start() {
    let accept = |disk: &SimDisk| inspect::accept(disk, Path::new("/a"), None).map(|all| all.len());
    let disk = unused();
    disk.remove_file(&segment(3)).unwrap();
    assert_eq!(accept(&disk).unwrap(), 1);
    disk.remove_file(&segment(9)).unwrap();
    assert!(accept(&disk).unwrap_err().to_string().contains("Start the node"));
    let disk = adopt(&disk).stop(Stop::InOrder);
    assert_eq!(accept(&disk).unwrap(), 1);
    assert_eq!(adopt(&disk).lost(), []);
}

/// Only the directory with the missing file removes its `ottla.run`. The file in the other directory must not make the restart
/// count as clean.
#[test]
fn a_loss_after_an_export_costs_the_node_its_claim_to_all_records() {
    for is_removed in [false, true] {
        let node = adopt(&unused());
        node.dirs.note_run(5, ottla_log::RunStage::Running);
        let disk = node.stop(Stop::InOrder);
        if is_removed {
            disk.remove_file(&segment(6)).unwrap();
        }
        assert_eq!(adopt(&disk).dirs.intact_run().is_none(), is_removed);
    }
}
