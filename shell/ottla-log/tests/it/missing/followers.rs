//! Goal: a follower with missing segment files refetches those records, and removes no record that the leader may lack.
//!
//! A *gap* is a range of a log's offsets whose segment files are missing. A *damage mark* records that a range of offsets cannot be
//! read and needs a repair.

use ottla_log::{LogDoubt, LogGap};

use super::*;

fn gap(offsets: Range<i64>, is_accepted: bool) -> Vec<LogGap> {
    vec![LogGap { offsets, is_accepted }]
}

/// A follower with the records 0 to 11. It lost the segments `removed` while it was the only replica, so they are recorded as gaps.
fn follower(removed: &[i64]) -> Node {
    let disk = Node::filled().stop(Stop::InOrder);
    removed.iter().for_each(|base| disk.remove_file(&segment(*base)).unwrap());
    let node = Node::start(&disk);
    node.log().set_replicated(true).unwrap();
    node.log().follow(0);
    node
}

fn aside(node: &Node) -> Vec<(i64, i64)> {
    node.dirs.aside().iter().map(|log| (log.offsets.start, log.offsets.end)).collect()
}

#[test]
fn a_follower_is_truncated_only_if_its_leader_has_more() {
    for (leaders, missing, gaps) in [
        (gap(3..6, false), None, gap(3..6, false)),
        (gap(3..9, true), None, gap(3..6, true)),
        (gap(4..6, false), Some(3..6), gap(3..6, false)),
        (gap(3..20, false), Some(3..6), gap(3..6, false)),
    ] {
        let node = follower(&[3]);
        node.log().compare_gaps(0, &leaders);
        assert_eq!((node.log().missing(), node.log().gaps()), (missing, gaps), "{leaders:?}");
    }
}

#[test]
fn a_former_leader_is_truncated_only_if_it_cannot_be_elected() {
    for (may_lead, missing) in [(true, None), (false, Some(3..6))] {
        let node = follower(&[3]);
        node.log().lead(1).unwrap();
        node.log().note_may_lead(may_lead);
        node.log().follow(2);
        assert_eq!(node.log().missing(), missing);
    }
}

#[test]
fn a_start_marks_the_missing_segments_of_a_replicated_log_and_a_repair_fills_them() {
    let whole = Node::filled();
    let cases = [(3, Stop::InOrder), (3, Stop::Killed), (6, Stop::Killed), (9, Stop::InOrder)];
    for ((base, stop), left) in
        cases.into_iter().flat_map(|case| [(case, None), (case, Some(1500))])
    {
        let node = Node::start(&follower(&[]).stop(Stop::InOrder));
        node.write(12..13);
        let node = if base == 9 { follower(&[]) } else { node };
        let end = node.log().offsets().log_end;
        let disk = node.stop(stop);
        let bytes = disk.read_file(&segment(base), 1 << 20).unwrap();
        match left {
            Some(len) => disk.replace_file(&segment(base), &bytes[..len]).unwrap(),
            None => disk.remove_file(&segment(base)).unwrap(),
        }
        // The damage mark survives appends and another restart.
        let node = Node::start(&disk);
        node.write(end as u8..end as u8 + 1);
        node.dirs.main().save_marks().unwrap();
        let node = Node::start(&node.stop(stop));
        let marks: Vec<_> = node.log().damage().into_iter().map(|one| one.offsets.end).collect();
        assert_eq!((marks, node.lost()), (vec![base + 3], vec![]), "{base}, {stop:?}, {left:?}");
        while let Some(damage) = node.log().damage().pop() {
            let Some(mut patch) = node.log().begin_patch(&damage.offsets).unwrap() else {
                continue;
            };
            let read = ReadOptions { max_bytes: 1 << 20, min_one_batch: true, upper: base + 3 };
            let records = whole.log().read_blocking(patch.wanted().start, &read).unwrap();
            assert!(patch.take(&records.into_bytes()).unwrap());
        }
        assert_eq!(node.disk.read_file(&segment(base), 1 << 20).unwrap(), bytes);
        assert_eq!(
            numbers(&Node::start(&node.stop(Stop::Killed)).log()),
            all_but(end as u8 + 1, &[])
        );
    }
}

#[test]
fn a_start_reads_the_retired_stages_and_sets_unshared_records_aside_once() {
    let disk = follower(&[]).stop(Stop::InOrder);
    let head = "# topic, partition, topic id, first missing offset, offset after the last, stage";
    let line = |rest: &str| format!("t 0 {} {rest}\n", id("t", 1, 0).topic_id);
    let lines = ["3 6 unshared", "3 6 named", "12 15 fetching"].map(line).concat();
    let path = Path::new("/a/ottla.losses");
    disk.replace_file(path, format!("{head}\nversion 2\n{lines}").as_bytes()).unwrap();
    let node = Node::start(&Node::start(&disk).stop(Stop::Killed));
    assert_eq!(
        (numbers(&node.log()), node.lost(), aside(&node)),
        (all_but(12, &[]), vec![], vec![(3, 6)])
    );
    assert!(!node.disk.try_exists(path).unwrap());
}

#[test]
fn a_truncation_leaves_no_part_of_a_gap() {
    let node = follower(&[3]);
    node.log().truncate_following(0, 5).unwrap();
    assert_eq!(node.log().offsets().log_end, 3);
}

/// Without a batch of the new epoch in the missing range, a follower would not learn of that epoch, and would keep a deposed
/// leader's records there.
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
fn a_restart_does_not_make_the_first_records_of_a_log_count_as_committed() {
    let node = follower(&[]);
    node.log().restart_at(30).unwrap();
    node.log().lead(0).unwrap();
    node.write(30..32);
    let node = Node::start(&node.stop(Stop::InOrder));
    assert_eq!((node.log().offsets().high_watermark, node.log().offsets().log_end), (30, 32));
    node.log().follow(1);
    node.log().truncate_following(1, 30).unwrap();
    assert_eq!(aside(&node), []);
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
            from = copy.truncate_to_common_prefix(&node.log(), offset, 2500).unwrap();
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

/// A deposed leader may have other records at the offsets 12 to 19, and must be told to truncate them.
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

/// Goal: a follower keeps a missing range below the leader's log start offset on record until a deletion covers it. The leader may
/// only start later because it lacks those files too.
#[test]
fn a_gap_below_the_start_of_the_leader_ends_only_by_a_deletion() {
    let node = follower(&[3, 9]);
    node.log().keep_gaps_below(6);
    assert_eq!((node.log().missing(), node.lost()), (Some(9..12), vec![(3, 6), (9, 12)]));
    node.log().advance_high_watermark(12);
    node.log().delete_records_before(6).unwrap();
    assert_eq!(node.lost(), [(9, 12)]);
}
