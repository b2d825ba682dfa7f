//! Goal: if an operator puts back or moves a partition's folder, no missing record goes unreported and no deleted record comes
//! back. A later truncation sets its records aside instead of deleting them.
//!
//! A *gap* is a range of a log's offsets whose segment files are missing. To *set aside* records is to move them to a `-stray`
//! folder instead of deleting them. An *export* converts a data directory to Apache Kafka's format, and an *adoption* converts it
//! to Ottla's.

use ottla_env::sim::{DiskFault, Errno};
use ottla_log::{AppendError, FlushMode, RemovalReason};

use super::*;

pub(super) fn move_by_hand(disk: &SimDisk) {
    disk.rename(Path::new("/a/t-0"), Path::new("/b/t-0")).unwrap();
}

pub(super) fn move_by_copy(node: &Node) {
    let old = node.log();
    let new = copied(node);
    let b = node.dirs.iter().nth(1).unwrap();
    node.sim.block_on(b.wait_durable(new.become_replica(&old).unwrap())).unwrap();
    node.dirs.delete_replaced(&old).unwrap();
}

/// Copies the log to a future replica in `/b`, with the calls that a follower makes.
pub(super) fn copied(node: &Node) -> Log {
    let old = node.log();
    let b = node.dirs.iter().nth(1).unwrap();
    let new = node.dirs.begin_copy(&old, b.directory_id()).unwrap();
    let offsets = old.offsets();
    let copy = AppendOptions { origin: BatchOrigin::Replica, ..AppendOptions::client(1, 0) };
    let read = ReadOptions { max_bytes: 1, min_one_batch: true, upper: offsets.log_end };
    new.set_replicated(old.is_replicated()).unwrap();
    if offsets.local_log_start_offset.get() > 0 {
        new.restart_at(offsets.local_log_start_offset.get()).unwrap();
    }
    while new.offsets().log_end < offsets.log_end {
        let batch = old.read_blocking(new.offsets().log_end, &read).unwrap().into_bytes();
        match new.append(batch, &copy) {
            Err(AppendError::Busy) => node.sim.block_on(b.wait_for_space()),
            appended => node.sim.block_on(b.wait_durable(appended.unwrap().lsn)).unwrap(),
        }
    }
    new
}

/// A stopped node that has lost the records 3 to 5.
fn with_gap() -> SimDisk {
    let disk = Node::filled().stop(Stop::InOrder);
    disk.remove_file(&segment(3)).unwrap();
    disk
}

/// A node whose compacted log has the keys `keys`, in records of 300 bytes.
pub(super) fn with_keys(keys: impl Iterator<Item = u8>) -> Node {
    let node = Node::start(&SimDisk::new(1));
    node.dirs.main().create_partition(&id("t", 1, 0), compacted()).unwrap();
    keys.for_each(|key| put(&node, key));
    node
}

fn put(node: &Node, key: u8) {
    let epoch = node.log().leader_epoch().unwrap_or(0);
    let record = keyed(BatchOptions::default(), &[(key, Some(&[key; 300]))]);
    let appended = loop {
        match node.log().append(record.clone(), &AppendOptions::client(epoch, 1)) {
            Err(AppendError::Busy) => node.sim.block_on(node.dirs.main().wait_for_space()),
            appended => break appended.unwrap(),
        }
    };
    node.sim.block_on(node.dirs.main().wait_durable(appended.lsn)).unwrap();
}

/// Checks that a replica with the records 0 to 11 from an imported folder sets them all aside when it follows an empty leader.
fn check_follower_keeps_all(disk: &SimDisk) {
    let node = Node::start(&Node::start(disk).stop(Stop::InOrder));
    assert_eq!((numbers(&node.log()), node.dirs.aside()), (all_but(12, &[]), vec![]));
    node.log().follow(1);
    node.log().truncate_following(1, 0).unwrap();
    let aside: Vec<_> =
        node.dirs.aside().iter().map(|log| numbers_aside(&node.disk, log)).collect();
    assert_eq!(aside, [all_but(12, &[])]);
}

#[test]
fn a_follower_sets_a_folder_aside_that_it_has_imported() {
    let disk = Node::filled().stop(Stop::InOrder);
    move_by_hand(&disk);
    check_follower_keeps_all(&disk);
}

#[test]
fn a_log_that_was_truncated_completely_can_be_restored() {
    let node = Node::filled();
    node.log().set_replicated(true).unwrap();
    node.log().follow(1);
    node.log().truncate_following(1, 0).unwrap();
    let aside = node.dirs.aside().remove(0);
    let disk = node.stop(Stop::InOrder);
    inspect::restore_aside(&disk, &aside).unwrap();
    let recording = disk.record();
    drop(Node::start(&disk));
    for effects in 0..=recording.len() {
        check_follower_keeps_all(&recording.state_at(effects, &LossPlan::kill()));
    }
}

#[test]
fn an_older_folder_shows_although_the_last_segment_is_empty() {
    let backup = with_keys(0..1).stop(Stop::InOrder);
    let node = Node::start(&backup.after(&LossPlan::kill()));
    (1..3).for_each(|key| put(&node, key));
    node.sim.advance(Duration::from_secs(3));
    node.log().set_config(ottla_log::LogConfig {
        max_compaction_lag_ms: 1,
        min_compaction_lag_ms: 0,
        ..compacted()
    });
    clean(&node.log(), &CleaningLimits { map_bytes: 1 << 20, map_load: 0.9 });
    let disk = node.stop(Stop::InOrder);
    assert!(disk.try_exists(&segment(3)).unwrap(), "the clock has ended the segment");
    disk.remove_dir_all(Path::new("/a/t-0")).unwrap();
    copy_folder((&backup, "/a/t-0"), (&disk, "/a/t-0"));
    let node = Node::start(&disk);
    assert_eq!(node.lost(), [(1, 3)]);
}

#[test]
fn a_folder_that_is_imported_shows_its_missing_segments() {
    let disk = with_gap();
    move_by_hand(&disk);
    let node = Node::start(&Node::start(&disk).stop(Stop::InOrder));
    assert_eq!((numbers(&node.log()), node.lost()), (all_but(12, &[(3, 6)]), vec![(3, 6)]));
}

#[test]
fn the_holes_of_compaction_are_no_loss() {
    let key = |number| if number % 4 == 0 { number } else { 255 };
    let node = with_keys((0..18).map(key));
    // This leader epoch begins in the hole from 17 to 19.
    node.log().lead(1).unwrap();
    (18..40).for_each(|number| put(&node, key(number)));
    node.sim.advance(Duration::from_secs(3));
    clean(&node.log(), &CleaningLimits { map_bytes: 1 << 20, map_load: 0.9 }).unwrap();
    node.sim.advance(Duration::from_secs(5));
    let before = numbers(&node.log());
    let disk = node.stop(Stop::InOrder);
    move_by_hand(&disk);
    let node = Node::start(&disk);
    assert!(before.len() < 40);
    assert_eq!((numbers(&node.log()), node.lost()), (before, vec![]));
    assert_eq!(node.log().epochs(), [(0, 0), (1, 17)]);
}

/// Recovery cannot detect that a moved, compacted folder lacks a segment, so it has no record of that gap.
#[test]
fn a_segment_that_comes_back_into_an_unknown_gap_is_set_aside() {
    let node = with_keys((0..40).map(|number| if number % 4 == 0 { number } else { 255 }));
    node.sim.advance(Duration::from_secs(3));
    clean(&node.log(), &CleaningLimits { map_bytes: 1 << 20, map_load: 0.9 }).unwrap();
    node.sim.advance(Duration::from_secs(5));
    let disk = node.stop(Stop::InOrder);
    let bytes = disk.read_file(&segment(8), 1 << 20).unwrap();
    disk.remove_file(&segment(8)).unwrap();
    move_by_hand(&disk);
    let disk = Node::start(&disk).stop(Stop::InOrder);
    let path = PathBuf::from("/b/t-0/00000000000000000008.log");
    disk.replace_file(&path, &bytes).unwrap();
    assert_eq!(inspect::check(&disk, Path::new("/b")).unwrap().unknown, [path]);
    let node = Node::start(&disk);
    assert_eq!(numbers_aside(&disk, &node.dirs.aside()[0]), [8]);
}

/// Goal: a file that was put back is read, even if the operator accepts another loss before the next start.
#[test]
fn accepting_one_loss_does_not_hide_a_file_that_is_back() {
    for (back, lost) in [(0, 6), (3, 9), (9, 3), (3, 6)] {
        for topic in [None, Some("other")] {
            let disk = Node::filled().stop(Stop::InOrder);
            let bytes = disk.read_file(&segment(back), 1 << 20).unwrap();
            [back, lost].iter().for_each(|base| disk.remove_file(&segment(*base)).unwrap());
            let mut disk = Node::start(&disk).stop(Stop::InOrder);
            disk.replace_file(&segment(back), &bytes).unwrap();
            inspect::accept(&disk, Path::new("/a"), topic).unwrap();
            let awaited = Vec::from_iter(topic.map(|_| (lost, lost + 3)));
            for _ in 0..2 {
                let node = Node::start(&disk);
                let found = (numbers(&node.log()), node.lost(), node.dirs.aside());
                let right = (all_but(12, &[(lost, lost + 3)]), awaited.clone(), vec![]);
                assert_eq!(found, right, "{back} {lost} {topic:?}");
                disk = node.stop(Stop::InOrder);
            }
        }
    }
}

/// Goal: the manifest records the extent of a missing segment, even if the operator accepts the loss before any start has seen it.
#[test]
fn accepting_a_new_loss_notes_its_segment() {
    let noted = |disk: &SimDisk| {
        let disk = Node::start(disk).stop(Stop::InOrder);
        let absent = noted_in_manifest(&disk, "absent=");
        assert_eq!(absent.len(), 1);
        absent
    };
    for topic in [None, Some("other")] {
        let disk = with_gap();
        inspect::accept(&disk, Path::new("/a"), topic).unwrap();
        assert_eq!(noted(&disk), noted(&with_gap()), "{topic:?}");
    }
}

#[test]
fn an_accepted_gap_follows_a_move() {
    for is_by_hand in [true, false] {
        let mut disk = with_gap();
        inspect::accept(&disk, Path::new("/a"), None).unwrap();
        let node = Node::start(&disk);
        if !is_by_hand {
            move_by_copy(&node);
        }
        disk = node.stop(Stop::InOrder);
        if is_by_hand {
            move_by_hand(&disk);
        }
        for _ in 0..2 {
            let node = Node::start(&disk);
            let found = (numbers(&node.log()), node.log().gap_starts(), node.lost());
            assert_eq!(found, (all_but(12, &[(3, 6)]), vec![3], vec![]), "{is_by_hand}");
            disk = node.stop(Stop::InOrder);
        }
    }
}

#[test]
fn a_file_that_is_back_revives_no_deleted_record() {
    let backup = Node::filled().stop(Stop::InOrder);
    let disk = backup.after(&LossPlan::kill());
    disk.remove_file(&segment(3)).unwrap();
    let node = Node::start(&disk);
    node.log().delete_records_before(5).unwrap();
    let disk = Node::start(&node.stop(Stop::InOrder)).stop(Stop::InOrder);
    disk.replace_file(&segment(3), &backup.read_file(&segment(3), 1 << 20).unwrap()).unwrap();
    let node = Node::start(&disk);
    assert_eq!((numbers(&node.log()), node.lost()), ((5..12).collect(), vec![]));
}

/// A stopped node whose only log, with the records 4 to 11, is set aside.
pub(super) fn with_log_aside() -> (SimDisk, ottla_log::AsideLog) {
    let node = Node::filled();
    node.log().delete_records_before(4).unwrap();
    node.dirs.main().set_aside(id("t", 1, 0).topic_id, 0, AsideReason::NotAssigned).unwrap();
    let aside = node.dirs.aside().remove(0);
    (node.stop(Stop::InOrder), aside)
}

pub(super) fn export(disk: &SimDisk) {
    crate::migration::export(disk, options()).unwrap();
}

/// Removes Ottla's exported checkpoints, so that only Kafka's files remain, as after Kafka or an earlier release.
pub(super) fn forget_checkpoints(disk: &SimDisk) {
    for path in ["/a/ottla.exported", "/b/ottla.exported"].map(Path::new) {
        if disk.try_exists(path).unwrap() {
            disk.remove_file(path).unwrap();
        }
    }
}

pub(super) fn export_without_checkpoints(disk: &SimDisk) {
    export(disk);
    forget_checkpoints(disk);
}

pub(super) fn adopt(disk: &SimDisk) -> Node {
    // An adoption needs a metadata log in the first directory.
    disk.create_dir_all(Path::new("/a/__cluster_metadata-0")).unwrap();
    disk.replace_file(Path::new("/a/__cluster_metadata-0/00000000000000000000.log"), b"").unwrap();
    Node::start_with(disk, |one| DataDirOptions { expects_kafka: true, ..one })
}

pub(super) fn delete_before(node: &Node, offset: i64) {
    let deleted = node.log().delete_records_before(offset).unwrap();
    node.sim.block_on(node.dirs.main().wait_durable(deleted.lsn)).unwrap();
}

#[test]
fn a_deletion_of_missing_records_outlasts_a_kill_and_a_failed_write() {
    for (deleted_to, stop) in [(2, Stop::Killed), (3, Stop::Killed), (3, Stop::InOrder)] {
        let disk = Node::filled().stop(Stop::InOrder);
        let bytes = disk.read_file(&segment(0), 1 << 20).unwrap();
        disk.remove_file(&segment(0)).unwrap();
        let node = Node::start(&disk);
        node.disk.plan(DiskFault::new(Errno::InputOutput).at("ottla.manifest").times(u64::MAX));
        delete_before(&node, deleted_to.into());
        let disk = node.stop(stop);
        disk.clear_faults();
        disk.replace_file(&segment(0), &bytes).unwrap();
        assert_eq!(numbers(&Node::start(&disk).log()), (deleted_to..12).collect::<Vec<_>>());
    }
}

#[test]
fn a_folder_that_is_moved_after_an_export_revives_no_deleted_record() {
    let node = Node::filled();
    delete_before(&node, 4);
    let disk = node.stop(Stop::InOrder);
    export(&disk);
    move_by_hand(&disk);
    assert_eq!(numbers(&adopt(&disk).log()), (4..12).collect::<Vec<_>>());
}

/// Only the segments have the records, and only the write-ahead log has their deletion.
#[test]
fn a_folder_that_is_moved_after_a_kill_revives_no_deleted_record() {
    for flush in [FlushMode::Wal, FlushMode::None] {
        let start = |disk: &SimDisk| Node::start_with(disk, |one| DataDirOptions { flush, ..one });
        let node = start(&SimDisk::new(1));
        node.dirs.main().create_partition(&id("t", 1, 0), config()).unwrap();
        node.write(0..1);
        node.sim.advance(Duration::from_secs(3));
        node.write(1..9);
        delete_before(&node, 7);
        let disk = node.stop(Stop::Killed);
        move_by_hand(&disk);
        let losses = inspect::check(&disk, Path::new("/a")).unwrap().losses;
        assert!(losses.iter().all(|loss| loss.offsets.start == 7), "{losses:?}");
        let node = start(&disk);
        let seen = numbers(&node.log());
        assert!(seen.iter().all(|number| *number >= 7), "{flush:?}: {seen:?}");
        assert!(flush == FlushMode::None || seen == [7, 8] && node.lost().is_empty());
    }
}

/// The files still have the records from `cut` on. Only the write-ahead log has their truncation, and the records that replace
/// them.
#[test]
fn a_folder_that_is_moved_after_a_kill_revives_no_truncated_record() {
    for (cut, end) in [(10, 11), (10, 14), (7, 12), (6, 9)] {
        let node = Node::filled();
        let files = node.disk.after(&LossPlan::kill());
        node.log().truncate_to(cut.into()).unwrap();
        for offset in cut..end {
            let record = batch(&[&[100 + offset]], 1000);
            let lsn = node.log().append(record, &AppendOptions::client(1, 0)).unwrap().lsn;
            node.sim.block_on(node.dirs.main().wait_durable(lsn)).unwrap();
        }
        let disk = node.stop(Stop::Killed);
        disk.remove_dir_all(Path::new("/a/t-0")).unwrap();
        copy_folder((&files, "/a/t-0"), (&disk, "/b/t-0"));
        let expected: Vec<u8> = (0..cut).chain(100 + cut..100 + end).collect();
        let recording = disk.record();
        let node = Node::start(&disk);
        assert_eq!(numbers(&node.log()), expected, "cut at {cut}");
        assert_eq!(node.log().epochs(), [(0, 0), (1, cut.into())]);
        // If recovery is interrupted, the next one may set the folder aside, but must not lose a record.
        for effects in 0..=recording.len() {
            let node = Node::start(&recording.state_at(effects, &LossPlan::kill()));
            let mut seen = numbers(&node.log());
            let case = format!("cut {cut}, effect {effects}");
            assert!(expected.ends_with(&seen), "{case}: {seen:?}");
            seen.extend(node.dirs.aside().iter().flat_map(|log| numbers_aside(&node.disk, log)));
            assert!(expected.iter().all(|number| seen.contains(number)), "{case}: {seen:?}");
        }
    }
}

/// A slow disk delays the deletion of the old log after a move. Meanwhile the replica leaves the node and comes back.
#[test]
fn the_late_end_of_a_move_spares_a_newer_log() {
    let node = Node::filled();
    let old = node.log();
    let id = id("t", 1, 0);
    node.dirs.delete_partition(id.topic_id, 0, RemovalReason::ReplicaRemoved).unwrap();
    node.dirs.main().create_partition(&id, config()).unwrap();
    node.write(0..2);
    node.dirs.delete_replaced(&old).unwrap();
    assert_eq!(numbers(&node.log()), [0, 1]);
}

#[test]
fn a_later_start_finishes_a_move_by_hand() {
    let node = Node::filled();
    delete_before(&node, 4);
    let disk = node.stop(Stop::InOrder);
    move_by_hand(&disk);
    let recording = disk.record();
    let _node = Node::start(&disk);
    for effects in 0..=recording.len() {
        let node = Node::start(&recording.state_at(effects, &LossPlan::kill()));
        let found = (numbers(&node.log()), node.lost());
        assert_eq!(found, ((4..12).collect(), vec![]), "effect {effects}");
    }
}

#[test]
fn records_that_are_deleted_while_they_are_missing_stay_deleted() {
    let backup = Node::filled().stop(Stop::InOrder);
    let disk = backup.after(&LossPlan::kill());
    disk.remove_file(&segment(0)).unwrap();
    let node = Node::start(&disk);
    delete_before(&node, 2);
    let disk = node.stop(Stop::InOrder);
    disk.replace_file(&segment(0), &backup.read_file(&segment(0), 1 << 20).unwrap()).unwrap();
    let node = Node::start(&disk);
    assert_eq!((numbers(&node.log()), node.lost()), ((2..12).collect(), vec![]));
}

#[test]
fn a_restored_log_replaces_an_empty_one_in_another_directory() {
    let (disk, aside) = with_log_aside();
    let node = Node::start(&disk);
    node.dirs.iter().nth(1).unwrap().create_partition(&id("t", 1, 0), config()).unwrap();
    let disk = node.stop(Stop::InOrder);
    inspect::restore_aside(&disk, &aside).unwrap();
    let node = Node::start(&Node::start(&disk).stop(Stop::InOrder));
    assert_eq!((numbers(&node.log()), node.dirs.aside()), ((4..12).collect(), vec![]));
    assert!(!node.disk.try_exists(Path::new("/a/t-0/ottla.aside")).unwrap());
}

#[test]
fn a_restore_after_an_export_replaces_no_log_that_has_gone_further() {
    for (topic_id, end) in [(1, 15), (2, 0)] {
        let (disk, aside) = with_log_aside();
        let node = Node::start(&disk);
        let log = node.dirs.main().create_partition(&id("t", topic_id, 0), config()).unwrap();
        log.follow(1);
        log.restart_following(1, end).unwrap();
        let disk = node.stop(Stop::InOrder);
        export(&disk);
        assert!(inspect::restore_aside(&disk, &aside).is_err(), "{end}");
        assert_eq!(numbers_aside(&disk, &aside).last(), Some(&11));
    }
}

#[test]
fn an_export_keeps_losses_in_view() {
    let disk = with_gap();
    let root = Path::new("/a");
    export(&disk);
    assert_eq!(inspect::accept(&disk, root, Some("other")).unwrap(), []);
    let losses = inspect::check(&disk, root).unwrap().losses;
    assert_eq!(losses.iter().map(|loss| loss.offsets.clone()).next(), Some(3..6));
    assert_eq!(inspect::accept(&disk, root, None).unwrap(), losses);
    assert_eq!(inspect::check(&disk, root).unwrap().losses, []);
}

#[test]
fn a_restore_after_an_export_revives_no_deleted_record() {
    let (disk, aside) = with_log_aside();
    export(&disk);
    inspect::restore_aside(&disk, &aside).unwrap();
    let node = adopt(&disk);
    assert_eq!(numbers(&node.log()), (4..12).collect::<Vec<_>>());
    assert!(!node.disk.try_exists(Path::new("/a/t-0/ottla.aside")).unwrap());
}

/// The checkpoint's last segment has only deleted records, but the replay would append to its file.
#[test]
fn a_segment_with_only_deleted_records_may_be_missing_after_a_crash() {
    for removed in [&[9][..], &[6, 9], &[0, 3, 6, 9]] {
        let node = Node::filled();
        node.log().delete_records_before(12).unwrap();
        node.write(12..14);
        let disk = node.stop(Stop::Killed);
        removed.iter().for_each(|base_offset| disk.remove_file(&segment(*base_offset)).unwrap());
        let kept = vec![12, 13];
        let node = Node::start(&disk);
        assert_eq!((numbers(&node.log()), node.lost()), (kept.clone(), vec![]), "{removed:?}");
        let node = Node::start(&node.stop(Stop::InOrder));
        assert_eq!((numbers(&node.log()), node.lost()), (kept, vec![]), "{removed:?}");
    }
}

#[test]
fn a_folder_from_before_a_compaction_keeps_its_records() {
    let keys = || (0..40).map(|number| if number % 4 == 0 { number } else { 255 });
    let node = with_keys(keys());
    node.sim.advance(Duration::from_secs(3));
    let all = numbers(&node.log());
    let backup = node.disk.after(&LossPlan::kill());
    clean(&node.log(), &CleaningLimits { map_bytes: 1 << 20, map_load: 0.9 }).unwrap();
    node.sim.advance(Duration::from_secs(5));
    let cleaned = numbers(&node.log());
    let disk = node.stop(Stop::InOrder);
    disk.remove_dir_all(Path::new("/a/t-0")).unwrap();
    copy_folder((&backup, "/a/t-0"), (&disk, "/a/t-0"));
    let node = Node::start(&Node::start(&disk).stop(Stop::InOrder));
    assert_eq!((numbers(&node.log()), node.lost()), (all, vec![]));
    // The restored files count as dirty, so the cleaner removes their superseded values again.
    node.log().set_config(compacted());
    // The first call after a restart only requests a checkpoint.
    for _ in 0..2 {
        clean(&node.log(), &CleaningLimits { map_bytes: 1 << 20, map_load: 0.9 });
        node.sim.advance(Duration::from_secs(5));
    }
    assert_eq!(numbers(&node.log()), cleaned);
}

#[test]
fn a_cancelled_copy_does_not_replace_its_replica() {
    let node = Node::filled();
    let old = node.log();
    let b = node.dirs.iter().nth(1).unwrap();
    let copy = node.dirs.begin_copy(&old, b.directory_id()).unwrap();
    b.delete_partition(old.id().topic_id, 0, ottla_log::RemovalReason::CopyCancelled).unwrap();
    assert!(copy.become_replica(&old).is_err() && copy.is_copy());
}

/// Goal: a compacted segment that is put back fills exactly its own part of the missing range, although compaction has removed its
/// last offsets.
#[test]
fn a_cleaned_segment_that_is_back_leaves_no_gap() {
    let node = with_keys((0..40).map(|number| if number % 2 == 0 { number } else { 255 }));
    node.sim.advance(Duration::from_secs(3));
    clean(&node.log(), &CleaningLimits { map_bytes: 1 << 20, map_load: 0.9 }).unwrap();
    node.sim.advance(Duration::from_secs(5));
    let before = numbers(&node.log());
    let disk = node.stop(Stop::InOrder);
    let files = [2, 4].map(|base| disk.read_file(&segment(base), 1 << 20).unwrap());
    [2, 4].iter().for_each(|base| disk.remove_file(&segment(*base)).unwrap());
    let mut node = Node::start(&disk);
    assert_eq!(node.lost(), [(2, 6)]);
    for (base, bytes, lost) in [(2, &files[0], &[(4, 6)][..]), (4, &files[1], &[])] {
        let disk = node.stop(Stop::InOrder);
        disk.replace_file(&segment(base), bytes).unwrap();
        node = Node::start(&disk);
        assert_eq!(node.lost(), lost);
    }
    let node = Node::start(&node.stop(Stop::InOrder));
    assert_eq!((numbers(&node.log()), node.lost()), (before, vec![]));
    assert_eq!(noted_in_manifest(&node.disk, "absent="), [""; 0]);
}
