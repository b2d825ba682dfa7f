//! Goal: a follower knows how it differs from its leader, and removes no record that the leader may lack.

use ottla_log::{LogDoubt, LogGap};

use super::*;

fn gap(offsets: Range<i64>, is_accepted: bool) -> Vec<LogGap> {
    vec![LogGap { offsets, is_accepted }]
}

/// A follower with the records 0 to 11, except those of the segments `removed`.
fn follower(removed: &[i64]) -> Node {
    let node = Node::filled();
    node.log().set_replicated(true).unwrap();
    let disk = node.stop(Stop::InOrder);
    removed.iter().for_each(|base| disk.remove_file(&segment(*base)).unwrap());
    let node = Node::start(&disk);
    node.log().follow(0);
    node
}

fn aside(node: &Node) -> Vec<(i64, i64)> {
    node.dirs.aside().iter().map(|log| (log.offsets.start, log.offsets.end)).collect()
}

#[test]
fn a_follower_is_cut_back_only_if_its_leader_has_more() {
    for (leaders, missing, gaps) in [
        (gap(3..6, false), None, gap(3..6, false)),
        (gap(3..9, true), None, gap(3..6, true)),
        (gap(4..6, false), Some(3..6), gap(3..6, false)),
        (gap(3..20, false), Some(3..6), gap(3..6, false)),
    ] {
        let node = follower(&[3]);
        node.log().note_leaders_gaps(0, &leaders).unwrap();
        assert!(node.log().knows_leaders_gaps(&leaders), "{leaders:?}");
        assert_eq!((node.log().missing(), node.log().gaps()), (missing, gaps), "{leaders:?}");
    }
}

#[test]
fn a_truncation_leaves_no_part_of_a_gap() {
    let node = follower(&[3]);
    node.log().note_leaders_gaps(0, &gap(3..6, false)).unwrap();
    node.log().truncate_following(0, 5).unwrap();
    assert_eq!(node.log().offsets().log_end, 3);
}

#[test]
fn a_part_of_a_gap_is_fetched_anew_from_the_next_leader() {
    let (node, leaders) = (follower(&[]), gap(12..20, true));
    let part = BatchOptions { base_offset: 18, leader_epoch: 0, ..BatchOptions::default() };
    let part = ottla_protocol::records::BatchBuilder::new(part).build();
    let copy = AppendOptions { origin: BatchOrigin::Replica, ..AppendOptions::client(0, 0) };
    node.log().append(part, &copy).unwrap();
    node.log().note_leaders_gaps(0, &leaders).unwrap();
    assert_eq!((node.log().rewind_for(&leaders), node.log().missing()), (None, None));
    node.log().follow(1);
    assert_eq!(node.log().missing(), Some(12..19));
}

#[test]
fn unshared_records_outlast_a_crash_and_are_set_aside_before_any_removal() {
    type Removal = fn(&Log) -> bool;
    let cases: [(Removal, (i64, i64)); 3] = [
        (|log| log.truncate_following(0, 4).is_ok(), (4, 12)),
        (|log| log.restart_following(0, 20).is_ok(), (3, 12)),
        (|log| log.delete_following(9).is_ok(), (3, 6)),
    ];
    for (remove, expected) in cases {
        let node = follower(&[]);
        node.log().note_leaders_gaps(0, &gap(3..6, true)).unwrap();
        let node = Node::start(&node.stop(Stop::Killed));
        node.log().follow(0);
        assert!(remove(&node.log()));
        assert_eq!(aside(&node), [expected]);
    }
}

#[test]
fn files_that_are_back_are_unshared_until_the_operator_confirms() {
    let bytes = follower(&[]).disk.read_file(&segment(3), 1 << 20).unwrap();
    let disk = follower(&[3]).stop(Stop::InOrder);
    disk.replace_file(&segment(3), &bytes).unwrap();
    let disk = Node::start(&disk).stop(Stop::Killed);
    let node = Node::start(&disk);
    assert_eq!((node.log().unshared().pop(), node.lost()), (Some(3..6), vec![]));
    let disk = node.stop(Stop::InOrder);
    inspect::accept(&disk, Path::new("/a"), None).unwrap();
    assert_eq!(Node::start(&disk).dirs.unshared(), []);
}

/// Without a batch of the new epoch in the gap, a copy would take a deposed leader's records there for its own.
#[test]
fn a_leader_epoch_that_begins_in_a_gap_has_a_batch_there() {
    let node = Node::filled();
    node.log().truncate_to(4).unwrap();
    for _ in 4..12 {
        let record = keyed(BatchOptions::default(), &[(0, Some(&[0; 1000]))]);
        let lsn = node.log().append(record, &AppendOptions::client(1, 0)).unwrap().lsn;
        node.sim.block_on(node.dirs.main().wait_durable(lsn)).unwrap();
    }
    let disk = node.stop(Stop::InOrder);
    disk.remove_file(&segment(3)).unwrap();
    let node = Node::start(&disk);
    let read = ReadOptions { max_bytes: 1, min_one_batch: true, upper: 12 };
    let first = node.log().read_blocking(3, &read).unwrap().into_bytes();
    let first = ottla_protocol::records::BatchHeader::parse(&first).unwrap();
    assert_eq!((first.base_offset + 1, first.partition_leader_epoch), (node.lost()[0].1, 1));
}

#[test]
fn records_stay_unshared_in_a_folder_that_is_moved_by_hand() {
    let bytes = follower(&[]).disk.read_file(&segment(3), 1 << 20).unwrap();
    for is_back_before in [true, false] {
        let mut disk = follower(&[3, 6]).stop(Stop::InOrder);
        disk.replace_file(&segment(3), &bytes).unwrap();
        if is_back_before {
            disk = Node::start(&disk).stop(Stop::InOrder);
        }
        put_back::move_by_hand(&disk);
        let node = Node::start(&disk);
        assert!(node.log().unshared()[0].contains(&5));
        let node = Node::start(&node.stop(Stop::InOrder));
        assert_eq!((node.log().unshared().pop(), node.lost()), (Some(3..6), vec![(6, 9)]));
    }
}

#[test]
fn no_stop_hides_a_gap_that_was_just_copied() {
    for (leaders, is_copied, lost) in
        [(12..20, false, None), (12..20, true, Some((12, 20))), (0..20, true, Some((0, 20)))]
    {
        let node = follower(&[]);
        node.log().note_leaders_gaps(0, &gap(leaders.clone(), false)).unwrap();
        if leaders.start == 0 {
            node.log().restart_following(0, 20).unwrap();
        }
        if is_copied {
            let options =
                BatchOptions { base_offset: 20, leader_epoch: 0, ..BatchOptions::default() };
            let copy =
                AppendOptions { origin: BatchOrigin::Replica, ..AppendOptions::client(0, 0) };
            let lsn = node.log().append(keyed(options, &[(0, Some(&[20]))]), &copy).unwrap().lsn;
            node.sim.block_on(node.dirs.main().wait_durable(lsn)).unwrap();
        }
        let killed = node.disk.after(&LossPlan::kill());
        for disk in [killed, node.stop(Stop::InOrder)] {
            let node = Node::start(&Node::start(&disk).stop(Stop::Killed));
            assert_eq!(node.lost(), Vec::from_iter(lost), "{leaders:?}");
        }
    }
}

#[test]
fn records_in_a_gap_are_kept_only_if_a_later_one_matches() {
    for (offsets, rewind) in [(0..11, None), (0..12, Some(0)), (3..12, Some(3))] {
        let (node, leaders) = (follower(&[]), gap(offsets, true));
        node.log().note_leaders_gaps(0, &leaders).unwrap();
        assert_eq!(node.log().rewind_for(&leaders), rewind);
    }
}

#[test]
fn oldest_files_come_back_with_their_leader_epochs() {
    let node = Node::filled();
    node.log().truncate_to(1).unwrap();
    for epoch in [1, 3, 3, 3, 4, 4] {
        let record = keyed(BatchOptions::default(), &[(0, Some(&[0; 1000]))]);
        let lsn = node.log().append(record, &AppendOptions::client(epoch, 0)).unwrap().lsn;
        node.sim.block_on(node.dirs.main().wait_durable(lsn)).unwrap();
    }
    let epochs = node.log().epochs();
    let disk = node.stop(Stop::InOrder);
    let bytes = disk.read_file(&segment(0), 1 << 20).unwrap();
    disk.remove_file(&segment(0)).unwrap();
    let disk = Node::start(&disk).stop(Stop::InOrder);
    disk.replace_file(&segment(0), &bytes).unwrap();
    assert_eq!((epochs.len(), Node::start(&disk).log().epochs()), (4, epochs));
}

#[test]
fn a_folder_that_comes_back_in_another_directory_is_unshared() {
    let whole = follower(&[]).stop(Stop::InOrder);
    let disk = follower(&[0, 3, 6, 9]).stop(Stop::InOrder);
    disk.remove_dir_all(Path::new("/a/t-0")).unwrap();
    copy_folder((&whole, "/a/t-0"), (&disk, "/b/t-0"));
    assert_eq!(Node::start(&disk).log().unshared().pop(), Some(0..12));
}

#[test]
fn a_gap_that_replaces_unshared_records_is_found_without_a_current_list() {
    let (node, leaders) = (follower(&[]), gap(9..12, false));
    node.log().note_leaders_gaps(0, &leaders).unwrap();
    let stale = node.disk.read_file(Path::new("/a/ottla.losses"), 1 << 20).unwrap();
    let stale = String::from_utf8(stale).unwrap().replace("9 12 unshared", "6 12 unshared");
    node.log().truncate_following(0, 9).unwrap();
    let options = BatchOptions { base_offset: 12, leader_epoch: 0, ..BatchOptions::default() };
    let copy = AppendOptions { origin: BatchOrigin::Replica, ..AppendOptions::client(0, 0) };
    let lsn = node.log().append(keyed(options, &[(0, Some(&[12]))]), &copy).unwrap().lsn;
    node.sim.block_on(node.dirs.main().wait_durable(lsn)).unwrap();
    let disk = node.stop(Stop::Killed);
    disk.replace_file(Path::new("/a/ottla.losses"), stale.as_bytes()).unwrap();
    let node = Node::start(&disk);
    assert_eq!((node.lost(), node.log().unshared().pop()), (vec![(9, 12)], Some(6..9)));
}

#[test]
fn a_replica_in_doubt_sets_its_tail_aside_after_a_move() {
    let node = follower(&[]);
    node.log().presume_committed(LogDoubt::Unknown);
    put_back::move_by_copy(&node);
    assert!(node.log().offsets().high_watermark <= 10);
    node.log().follow(1);
    node.log().truncate_following(1, 10).unwrap();
    assert_eq!(aside(&node), [(10, 12)]);
}

#[test]
fn a_copy_keeps_what_its_original_has_and_sets_the_rest_aside() {
    type Change = fn(&Node);
    let replace: Change = |node| {
        node.log().truncate_to(7).unwrap();
        node.write(107..112);
    };
    let shorten: Change = |node| assert!(node.log().truncate_to(10).is_ok());
    for (change, end) in [((|_| {}) as Change, 12), (replace, 7), (shorten, 10)] {
        let node = Node::filled();
        let copy = put_back::copied(&node);
        change(&node);
        let mut from = Some(0);
        while let Some(offset) = from {
            from = copy.keep_shared(&node.log(), offset, 2500).unwrap();
        }
        assert_eq!(copy.offsets().log_end, end);
        assert_eq!(aside(&node), Vec::from_iter((end < 12).then_some((end, 12))));
    }
}

#[test]
fn a_log_in_doubt_begins_anew_unless_its_leader_has_some_of_its_offsets() {
    for (doubt, leaders_start, expected) in [
        (LogDoubt::PassedOver, 11, None),
        (LogDoubt::PassedOver, 12, Some(vec![(0, 12)])),
        (LogDoubt::PassedOver, 30, Some(vec![(0, 12)])),
        (LogDoubt::Unknown, 12, Some(vec![])),
    ] {
        let node = follower(&[]);
        node.log().presume_committed(doubt);
        let restarted = (!node.log().settle_doubt(leaders_start)).then(|| {
            node.log().restart_following(0, leaders_start).unwrap();
            aside(&node)
        });
        assert_eq!(restarted, expected, "{doubt:?}, {leaders_start}");
        assert!(node.log().settle_doubt(40));
    }
}

/// A deposed leader may have other records at the offsets 12 to 19, and must be told to cut them off.
#[test]
fn a_copy_of_a_compacted_log_lets_an_epoch_begin_with_the_hole_before_it() {
    let node = follower(&[]);
    let options = BatchOptions { base_offset: 20, leader_epoch: 1, ..BatchOptions::default() };
    let copy = AppendOptions { origin: BatchOrigin::Replica, ..AppendOptions::client(1, 0) };
    node.log().follow(1);
    let lsn = node.log().append(keyed(options, &[(0, Some(&[20]))]), &copy).unwrap().lsn;
    node.sim.block_on(node.dirs.main().wait_durable(lsn)).unwrap();
    assert_eq!(node.log().end_offset_for_epoch(0), (0, 12));
    assert_eq!(Node::start(&node.stop(Stop::Killed)).log().end_offset_for_epoch(0), (0, 12));
}

/// Goal: only a replay finds the records around this gap, so `accept` must not take it for ended.
#[test]
fn accepting_other_losses_keeps_a_gap_that_was_copied_before_a_crash() {
    let node = Node::start(&SimDisk::new(1));
    let log = node.dirs.main().create_partition(&id("t", 1, 0), config()).unwrap();
    log.set_replicated(true).unwrap();
    log.follow(0);
    log.note_leaders_gaps(0, &gap(1..5, false)).unwrap();
    for base_offset in [0, 5] {
        let options = BatchOptions { base_offset, leader_epoch: 0, ..BatchOptions::default() };
        let copy = AppendOptions { origin: BatchOrigin::Replica, ..AppendOptions::client(0, 0) };
        let lsn = log.append(keyed(options, &[(0, Some(&[0]))]), &copy).unwrap().lsn;
        node.sim.block_on(node.dirs.main().wait_durable(lsn)).unwrap();
    }
    let disk = node.disk.after(&LossPlan::kill());
    let path = Path::new("/a/ottla.losses");
    // A replica that leads keeps the gap as its own.
    let named = String::from_utf8(disk.read_file(path, 1 << 20).unwrap().to_vec()).unwrap();
    disk.replace_file(path, named.replace(" named", " gap").as_bytes()).unwrap();
    assert_eq!(inspect::accept(&disk, Path::new("/a"), Some("other")).unwrap(), []);
    assert_eq!(Node::start(&disk).lost(), [(1, 5)]);
}

/// Goal: the log's start lies behind the gap, and no leader names the gap any longer.
#[test]
fn a_kill_hides_no_gap_that_was_copied_at_the_front() {
    for (deleted_to, lost) in [(0, Some((0, 20))), (5, Some((5, 20))), (20, None)] {
        let (node, leaders) = (follower(&[]), gap(0..20, false));
        node.log().restart_following(0, 20).unwrap();
        node.log().note_leaders_gaps(0, &leaders).unwrap();
        node.log().note_leaders_gaps(0, &gap(30..40, false)).unwrap();
        node.log().delete_following(deleted_to).unwrap();
        node.sim.block_on(node.dirs.main().wait_durable(node.dirs.main().staged())).unwrap();
        assert_eq!(Node::start(&node.stop(Stop::Killed)).lost(), Vec::from_iter(lost));
    }
}

/// Goal: the leader's start may only be behind a gap, so the follower keeps its own gap until a deletion ends it.
#[test]
fn a_gap_below_the_start_of_the_leader_ends_only_by_a_deletion() {
    let node = follower(&[3, 9]);
    node.log().share_missing_below(6);
    assert_eq!((node.log().missing(), node.lost()), (Some(9..12), vec![(3, 6), (9, 12)]));
    node.log().advance_high_watermark(12);
    node.log().delete_following(6).unwrap();
    assert_eq!(node.lost(), [(9, 12)]);
}

#[test]
fn only_the_current_leader_shares_a_gap() {
    let (node, leaders) = (follower(&[3]), gap(3..6, false));
    for epoch in 1..3 {
        node.log().follow(epoch);
        assert_eq!(
            (node.log().unnamed_end(), node.log().knows_leaders_gaps(&leaders)),
            (Some(6), false)
        );
        node.log().note_leaders_gaps(epoch, &leaders).unwrap();
        assert_eq!(node.log().unnamed_end(), Some(0));
    }
}
