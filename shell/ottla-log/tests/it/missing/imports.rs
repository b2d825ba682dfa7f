//! Tests folders that an operator has moved or restored, and that recovery imports.
//!
//! Goal: no state of an earlier log applies to such a folder, and its log start offset counts as unconfirmed until a leader
//! confirms it. The folder may lack its oldest files.

use ottla_log::LogDoubt;

use super::put_back::{
    adopt, delete_before, export, export_without_checkpoints, move_by_hand, with_log_aside,
};
use super::*;

#[test]
fn a_restored_log_is_a_pending_import_until_a_leader_has_confirmed_its_start() {
    for (is_exported, leave) in
        [(false, (|_| {}) as fn(&SimDisk)), (true, export), (true, export_without_checkpoints)]
    {
        let (disk, aside) = with_log_aside();
        leave(&disk);
        inspect::restore_aside(&disk, &aside).unwrap();
        let first = if is_exported { adopt(&disk) } else { Node::start(&disk) };
        let node = Node::start(&first.stop(Stop::InOrder));
        for (leaders_start, is_open) in [(3, true), (4, false)] {
            node.log().settle_start(leaders_start);
            node.dirs.clear_pending_imports(&|_| true);
            let found = (node.log().has_unproven_start(), node.dirs.is_pending_import(&node.log()));
            assert_eq!(found, (is_open, is_open), "{is_exported}");
        }
    }
}

#[test]
fn a_folder_without_an_old_log_has_an_unproven_start() {
    let old = Node::filled().stop(Stop::InOrder);
    old.remove_file(&segment(0)).unwrap();
    let beside_empty = Node::start(&SimDisk::new(2));
    beside_empty.dirs.main().create_partition(&id("t", 1, 0), config()).unwrap();
    for disk in [SimDisk::new(2), beside_empty.stop(Stop::InOrder)] {
        copy_folder((&old, "/a/t-0"), (&disk, "/b/t-0"));
        let node = Node::start(&disk);
        assert!(node.log().has_unproven_start());
        assert!(node.dirs.begin_copy(&node.log(), node.dirs.main().directory_id()).is_err());
    }
}

#[test]
fn a_blank_log_and_a_trimmed_export_have_unproven_starts() {
    let node = Node::filled();
    node.log().restart_at(30).unwrap();
    assert!(Node::start(&node.stop(Stop::InOrder)).log().has_unproven_start());
    let node = Node::filled();
    node.log().delete_records_before(3).unwrap();
    let disk = node.stop(Stop::InOrder);
    export_without_checkpoints(&disk);
    assert!(!adopt(&disk.after(&LossPlan::kill())).log().has_unproven_start());
    disk.remove_file(&segment(3)).unwrap();
    assert!(adopt(&disk).log().has_unproven_start());
}

#[test]
fn a_later_log_in_another_directory_rules_a_restore_out() {
    for (end, is_exported) in [(0, false), (5, false), (0, true), (5, true)] {
        let (disk, aside) = with_log_aside();
        let node = Node::start(&disk);
        let other = node.dirs.iter().nth(1).unwrap();
        other.create_partition(&id("t", 1, 0), config()).unwrap().restart_at(end).unwrap();
        let disk = node.stop(Stop::InOrder);
        if is_exported {
            export(&disk);
        }
        let checked = inspect::check_no_newer_log(&disk, Path::new("/b"), &aside);
        assert_eq!(checked.is_ok(), end == 0, "{is_exported}");
    }
}

#[test]
fn a_log_in_doubt_has_an_unproven_start_without_its_first_segment() {
    for (removed, is_unproven) in [(3, true), (6, false)] {
        let node = Node::filled();
        node.log().delete_records_before(3).unwrap();
        let disk = node.stop(Stop::InOrder);
        disk.remove_file(&segment(removed)).unwrap();
        let node = Node::start(&disk);
        assert!(!node.log().has_unproven_start());
        // This is the epoch that a leader compares before it trusts the records below the missing range.
        assert_eq!(node.log().epoch_before(removed), (removed == 6).then_some(0));
        node.log().presume_committed(LogDoubt::PassedOver);
        assert_eq!(node.log().has_unproven_start(), is_unproven);
    }
}

#[test]
fn only_an_unclean_election_makes_the_start_of_an_empty_log_void() {
    for (doubt, is_void) in [(LogDoubt::PassedOver, true), (LogDoubt::Unknown, false)] {
        let node = Node::filled();
        node.log().restart_at(30).unwrap();
        node.log().presume_committed(doubt);
        assert_eq!((node.log().is_void(), node.log().has_unproven_start()), (is_void, true));
        // A replica that may be elected must not discard its log to refetch it.
        node.log().note_may_lead(true);
        assert!(!node.log().has_unproven_start() && node.log().settle_doubt(0));
    }
}

#[test]
fn the_start_of_a_later_log_deletes_no_restored_record() {
    for is_exported in [false, true] {
        let (disk, aside) = with_log_aside();
        let node = Node::start(&disk);
        let log = node.dirs.main().create_partition(&id("t", 1, 0), config()).unwrap();
        log.restart_at(7).unwrap();
        let mut disk = node.stop(Stop::InOrder);
        if is_exported {
            export(&disk);
        }
        assert_eq!(inspect::restore_aside(&disk, &aside).is_err(), is_exported);
        if !is_exported {
            disk = Node::start(&disk).stop(Stop::InOrder);
        }
        let kept = inspect::aside_logs(&disk, Path::new("/a")).unwrap().remove(0);
        assert_eq!(kept.offsets, 4..12);
    }
}

#[test]
fn a_moved_folder_takes_its_epochs_from_its_batches() {
    let disk = Node::filled().stop(Stop::InOrder);
    disk.replace_file(Path::new("/a/t-0/leader-epoch-checkpoint"), b"0\n1\n5 0\n").unwrap();
    move_by_hand(&disk);
    let node = Node::start(&disk);
    assert_eq!((node.log().epoch_of_last_record(), numbers(&node.log()).len()), (Some(0), 12));
}

#[test]
fn a_log_that_waits_for_the_records_does_not_rule_their_restore_out() {
    let (_, aside) = with_log_aside();
    let disk = Node::filled().stop(Stop::InOrder);
    disk.remove_dir_all(Path::new("/a/t-0")).unwrap();
    let disk = Node::start(&disk).stop(Stop::InOrder);
    inspect::check_no_newer_log(&disk, Path::new("/a"), &aside).unwrap();
}

#[test]
fn a_log_that_is_truncated_to_its_start_has_an_unproven_one() {
    for (offset, is_unproven) in [(4, false), (3, true)] {
        let node = Node::filled();
        node.log().delete_records_before(3).unwrap();
        node.log().follow(1);
        node.log().truncate_following(1, offset).unwrap();
        assert_eq!(node.log().has_unproven_start(), is_unproven);
    }
}

#[test]
fn a_restore_waits_for_the_end_of_an_export() {
    let (disk, aside) = with_log_aside();
    disk.replace_file(Path::new("/a/ottla.handover"), b"").unwrap();
    assert!(inspect::restore_aside(&disk, &aside).is_err());
}

#[test]
fn a_file_that_is_put_back_while_the_node_runs_stays_for_the_next_start() {
    for removed in [0, 3] {
        let node = Node::filled();
        node.log().delete_records_before(1).unwrap();
        let disk = node.stop(Stop::InOrder);
        let bytes = disk.read_file(&segment(removed), 1 << 20).unwrap();
        disk.remove_file(&segment(removed)).unwrap();
        let node = Node::start(&Node::start(&disk).stop(Stop::InOrder));
        node.disk.replace_file(&segment(removed), &bytes).unwrap();
        node.write(12..13);
        assert_eq!(numbers(&Node::start(&node.stop(Stop::InOrder)).log()), Vec::from_iter(1..13));
    }
}

#[test]
fn an_import_removes_the_run_file_in_every_directory() {
    let (disk, aside) = with_log_aside();
    let note = Path::new("/b/ottla.run");
    disk.replace_file(note, b"7").unwrap();
    inspect::restore_aside(&disk, &aside).unwrap();
    assert!(!Node::start(&disk).disk.try_exists(note).unwrap());
}

#[test]
fn a_moved_folder_replaces_a_copy_that_has_no_records_yet() {
    for stop in [Stop::InOrder, Stop::Killed] {
        let node = Node::filled();
        delete_before(&node, 4);
        node.dirs.begin_copy(&node.log(), node.dirs.iter().nth(1).unwrap().directory_id()).unwrap();
        let disk = Node::start(&node.stop(Stop::InOrder)).stop(stop);
        move_by_hand(&disk);
        let first = Node::start(&disk);
        let node = Node::start(&first.stop(stop));
        assert_eq!((numbers(&node.log()), node.lost()), (Vec::from_iter(4..12), vec![]));
        assert_eq!(node.dirs.iter().map(|dir| dir.copies().len()).sum::<usize>(), 0);
    }
}

#[test]
fn an_unknown_folder_may_be_restored_beside_a_log_that_waits_with_a_later_start() {
    let (_, mut aside) = with_log_aside();
    (aside.reason, aside.offsets.start) = (AsideReason::UnknownFolder, 0);
    let node = Node::filled();
    delete_before(&node, 4);
    let disk = node.stop(Stop::InOrder);
    disk.remove_dir_all(Path::new("/a/t-0")).unwrap();
    let disk = Node::start(&disk).stop(Stop::InOrder);
    inspect::check_no_newer_log(&disk, Path::new("/a"), &aside).unwrap();
}

/// Goal: an adopted folder is not mistaken for that of its cancelled future replica, whose deletion recovery replays.
#[test]
fn an_adopted_folder_may_be_moved_by_hand_to_the_place_of_its_copy() {
    let disk = Node::filled().stop(Stop::InOrder);
    export_without_checkpoints(&disk);
    let node = adopt(&disk);
    let b = node.dirs.iter().nth(1).unwrap();
    node.dirs.begin_copy(&node.log(), b.directory_id()).unwrap();
    node.dirs.give_up_copies(node.log().id()).unwrap();
    // This write makes the entries before it durable.
    let other = b.create_partition(&id("u", 2, 0), config()).unwrap();
    node.sim.block_on(write(b, &other, 0..1));
    let disk = node.stop(Stop::Killed);
    move_by_hand(&disk);
    let node = Node::start(&disk);
    assert_eq!((numbers(&node.log()), node.lost()), (Vec::from_iter(0..12), vec![]));
}

/// Goal: a segment file that an operator moves over that of a partial future replica keeps all its records. The file begins before
/// that replica's first offset, and continues after its end.
#[test]
fn a_file_that_replaces_that_of_a_partial_copy_keeps_its_later_records() {
    let node = Node::filled();
    delete_before(&node, 10);
    let b = node.dirs.iter().nth(1).unwrap();
    let copy = node.dirs.begin_copy(&node.log(), b.directory_id()).unwrap();
    copy.restart_at(10).unwrap();
    let read = ReadOptions { max_bytes: 1, min_one_batch: true, upper: 11 };
    let first = node.log().read_blocking(10, &read).unwrap().into_bytes();
    let options = AppendOptions { origin: BatchOrigin::Replica, ..AppendOptions::client(1, 0) };
    node.sim.block_on(b.wait_durable(copy.append(first, &options).unwrap().lsn)).unwrap();
    let disk = node.stop(Stop::InOrder);
    disk.remove_file(Path::new("/b/t-0/00000000000000000010.log")).unwrap();
    disk.rename(&segment(9), Path::new("/b/t-0/00000000000000000009.log")).unwrap();
    let node = Node::start(&Node::start(&disk).stop(Stop::InOrder));
    let aside = node.dirs.aside().into_iter().flat_map(|log| numbers_aside(&node.disk, &log));
    assert_eq!(aside.filter(|number| *number == 11).count(), 1);
}

/// Goal: in a moved folder, only the cleaner's swaps that have begun are finished. No checkpoint says which segments the others
/// would replace.
#[test]
fn a_moved_folder_keeps_the_segments_of_swaps_that_have_not_begun() {
    for (has_begun, cleaned) in [(false, (0, 0)), (true, (1, 3))] {
        let disk = Node::filled().stop(Stop::Killed);
        for base_offset in [0, 6] {
            let bytes = disk.read_file(&segment(base_offset), 1 << 20).unwrap();
            let swap = segment(base_offset).with_extension("log.swap");
            disk.replace_file(&swap, &bytes[..bytes.len() / 3]).unwrap();
        }
        if has_begun {
            disk.remove_file(&segment(0)).unwrap();
        }
        move_by_hand(&disk);
        assert_eq!(numbers(&Node::start(&disk).log()), all_but(12, &[cleaned]));
    }
}

#[test]
fn a_moved_folder_is_imported_if_a_swap_has_all_its_records() {
    let disk = Node::filled().stop(Stop::Killed);
    let mut cleaned = Vec::new();
    for base_offset in [0, 3, 6, 9] {
        cleaned.extend(disk.read_file(&segment(base_offset), 1 << 20).unwrap());
        disk.remove_file(&segment(base_offset)).unwrap();
    }
    disk.replace_file(&segment(0).with_extension("log.swap"), &cleaned).unwrap();
    disk.replace_file(&segment(12), b"").unwrap();
    move_by_hand(&disk);
    let node = Node::start(&disk);
    assert_eq!((numbers(&node.log()), node.lost()), (Vec::from_iter(0..12), vec![]));
}
