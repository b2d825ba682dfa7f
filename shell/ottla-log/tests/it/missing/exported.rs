//! Goal: no failed call, damaged file or work by hand after an export revives a deleted record or hides a loss.

use ottla_env::sim::{DiskFault, Errno};
use ottla_log::OpenError;

use super::put_back::{adopt, export, move_by_hand};
use super::*;

const STARTS: &str = "/a/log-start-offset-checkpoint";

/// A stopped node whose log in `/a` has the records 4 to 11. Its first segment also has record 3.
fn trimmed() -> SimDisk {
    let node = Node::filled();
    node.log().delete_records_before(4).unwrap();
    node.stop(Stop::InOrder)
}

/// The same after an export, with a metadata log.
fn exported() -> SimDisk {
    let disk = trimmed();
    export(&disk);
    let disk = adopt(&disk).stop(Stop::InOrder);
    disk.replace_file(Path::new("/a/ottla.run"), b"7").unwrap();
    disk
}

/// The same with the log in `/b`, from where it was moved to `/a` after the export.
fn moved_back() -> SimDisk {
    let disk = exported();
    move_by_hand(&disk);
    let disk = adopt(&disk).stop(Stop::InOrder);
    disk.rename(Path::new("/b/t-0"), Path::new("/a/t-0")).unwrap();
    disk
}

/// The offsets that a start serves.
fn served(disk: &SimDisk, lost: &[&str]) -> Result<Option<Vec<i64>>, OpenError> {
    let lost_directories: Vec<String> = lost.iter().map(|id| (*id).to_owned()).collect();
    let with = |one| DataDirOptions {
        expects_kafka: true,
        lost_directories: lost_directories.clone(),
        ..one
    };
    let (sim, options) = (Sim::new(1), options().into_iter().map(with).collect());
    let dirs = DataDirs::open(&sim.node_on("n", disk.clone()), options, false)?;
    let offsets = dirs.partition(id("t", 1, 0).topic_id, 0).map(|log| log.offsets());
    Ok(offsets.map(|offsets| (offsets.log_start..offsets.log_end).collect()))
}

fn refusal(disk: &SimDisk) -> String {
    served(disk, &[]).unwrap_err().to_string()
}

fn kept() -> Option<Vec<i64>> {
    Some((4..12).collect())
}

#[test]
fn no_failed_call_revives_a_record_of_a_moved_folder() {
    let forth = exported();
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
    let disk = moved_back();
    disk.plan(DiskFault::new(Errno::InputOutput).at("/b/").times(u64::MAX));
    assert!(refusal(&disk).contains("ottla.log.dirs.lost=*"));
    assert_eq!(served(&disk, &["*"]).unwrap(), Some((3..12).collect()));
}

#[test]
fn a_file_that_cannot_be_read_costs_only_its_directory() {
    for file in ["/b/ottla.losses", "/b/log-start-offset-checkpoint"] {
        let disk = exported();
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
    assert!(ottla_log::data_dirs::check_roll(&disk, options()).is_err());
    disk.remove_dir_all(Path::new("/a/t-0")).unwrap();
    assert_eq!(served(&disk, &[]).unwrap(), kept());
}

#[test]
fn a_move_out_of_the_only_exported_directory_is_refused() {
    let disk = exported();
    move_by_hand(&disk);
    let node = adopt(&disk);
    node.disk.plan(DiskFault::new(Errno::InputOutput).at("/a/ottla.handover"));
    let disk = node.stop(Stop::InOrder);
    disk.rename(Path::new("/b/t-0"), Path::new("/a/t-0")).unwrap();
    assert!(refusal(&disk).contains("Move it back"));
    assert!(crate::handover::export(&disk, options()).is_err());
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
        assert_eq!(adopt(&disk).has_confessed(), !removed.is_empty(), "{removed:?}");
    }
    let disk = exported();
    disk.remove_dir_all(Path::new("/a/t-0")).unwrap();
    assert!(adopt(&disk).has_confessed());
}

/// The two directories have a write-ahead log each, so the old log could end before the new one has its start.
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
    node.dirs.forget_arrivals(&|_| true);
    node.log().advance_high_watermark(12);
    node.log().delete_records_before(4).unwrap();
    let disk = node.stop(Stop::InOrder);
    disk.remove_dir_all(Path::new("/b")).unwrap();
    disk.rename(Path::new("/away"), Path::new("/b")).unwrap();
    assert_eq!(numbers(&Node::start_with(&disk, lost).log()), (4..12).collect::<Vec<_>>());
}

#[test]
fn an_exported_metadata_log_without_its_end_is_refused() {
    let disk = exported();
    let end = "/a/__cluster_metadata-0/00000000000000000007.snapshot";
    disk.replace_file(Path::new(end), b"").unwrap();
    assert!(refusal(&disk).contains("segments of the metadata log are missing"));
}

#[test]
fn an_export_keeps_the_batches_behind_the_damage_in_a_returned_file() {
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
