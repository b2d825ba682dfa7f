//! Goal: recovery after a kill restores every entry of the write-ahead log, or refuses to start.
//!
//! A *gap* is a range of a log's offsets whose segment files are missing. A *gap filler* is a small segment that recovery writes at
//! the end of a gap, with replacements for the transaction markers that were lost in it.

use ottla_env::{Env, File, OpenOptions};
use ottla_log::{FlushMode, LogConfig, RunStage};
use ottla_protocol::records::BatchBuilder;

use super::put_back::{delete_before, move_by_hand};
use super::*;

#[test]
fn a_log_start_within_a_batch_survives_a_kill() {
    for flush in [FlushMode::Wal, FlushMode::None] {
        let start = |disk: &SimDisk| Node::start_with(disk, |one| DataDirOptions { flush, ..one });
        let node = start(&Node::filled().stop(Stop::InOrder));
        let records = batch(&[&[12; 600], &[13; 600], &[14; 600]], 1000);
        let lsn = node.log().append(records, &AppendOptions::client(0, 1000)).unwrap().lsn;
        node.sim.block_on(node.dirs.main().wait_durable(lsn)).unwrap();
        delete_before(&node, 14);
        let offsets = start(&node.stop(Stop::Killed)).log().offsets();
        assert_eq!((offsets.local_log_start_offset.get(), offsets.log_end), (14, 15), "{flush:?}");
    }
}

/// Only the segments have the leader epochs of a follower's large batches, so the files matter even if their records are deleted.
#[test]
fn a_replica_reports_an_unclean_shutdown_if_its_replay_misses_the_files_of_removed_records() {
    for is_removed in [false, true] {
        let node = Node::filled();
        node.write(12..18);
        node.log().set_replicated(true).unwrap();
        delete_before(&node, 18);
        let disk = node.stop(Stop::Killed);
        if is_removed {
            disk.remove_dir_all(Path::new("/a/t-0")).unwrap();
        }
        let node = Node::start(&disk);
        assert_eq!((node.lost(), node.reports_unclean_shutdown()), (vec![], is_removed));
    }
}

#[test]
fn a_missing_write_ahead_log_refuses_the_start_only_after_a_kill() {
    for (stop, stage) in [(Stop::InOrder, RunStage::Stopped), (Stop::Killed, RunStage::Running)] {
        let node = Node::filled();
        let dirs = node.dirs.clone();
        dirs.note_run(7, RunStage::Running);
        node.write(12..13);
        let live = node.disk.clone();
        drop(node.stop(stop));
        dirs.note_run(7, stage);
        let disk = live.after(&LossPlan::kill());
        disk.remove_dir_all(Path::new("/a/wal")).unwrap();
        assert_eq!(inspect::check(&disk, Path::new("/a")).is_ok(), stop == Stop::InOrder);
        let sim = Sim::new(1);
        let opened = DataDirs::open(&sim.node_on("n", disk), options(), false);
        assert_eq!(opened.is_ok(), stop == Stop::InOrder);
    }
}

#[test]
fn a_replica_without_the_folder_of_its_write_ahead_log_starts_and_says_so() {
    let node = Node::start(&Node::filled().stop(Stop::InOrder));
    node.dirs.note_run(7, RunStage::Running);
    node.write(12..13);
    let disk = node.disk.after(&LossPlan::kill());
    disk.remove_dir_all(Path::new("/a/wal")).unwrap();
    let mount_point = disk.after(&LossPlan::kill());
    mount_point.create_dir_all(Path::new("/a/wal")).unwrap();
    let with_peers = options().into_iter().map(|one| DataDirOptions { has_peers: true, ..one });
    let with_peers = Vec::from_iter(with_peers);
    let sim = Sim::new(1);
    assert!(DataDirs::open(&sim.node_on("m", mount_point), with_peers.clone(), false).is_err());
    let dirs = DataDirs::open(&sim.node_on("n", disk), with_peers, false).unwrap();
    assert_eq!(dirs.intact_run(), None);
    assert_eq!(dirs.main().aside()[0].reason, ottla_log::AsideReason::LostWrites);
}

/// A folder from Apache Kafka has no log number in `partition.metadata`, just like one that an earlier release has flushed.
/// Recovery must still tell them apart.
#[test]
fn a_folder_that_comes_back_after_a_kill_is_no_leftover_of_the_new_log() {
    let old = Node::filled().stop(Stop::InOrder);
    let in_memory = |one| DataDirOptions { direct_append_bytes_min: Some(usize::MAX), ..one };
    let node = Node::start_with(&SimDisk::new(2), in_memory);
    node.dirs.main().create_partition(&id("t", 1, 0), config()).unwrap();
    node.write(100..101);
    let disk = node.stop(Stop::Killed);
    copy_folder((&old, "/a/t-0"), (&disk, "/a/t-0"));
    let kafkas = format!("version: 0\ntopic_id: {}", id("t", 1, 0).topic_id);
    disk.replace_file(Path::new("/a/t-0/partition.metadata"), kafkas.as_bytes()).unwrap();
    let node = Node::start(&disk);
    let aside: Vec<_> = node.dirs.aside().iter().map(|log| numbers_aside(&disk, log)).collect();
    assert_eq!((numbers(&node.log()), aside), (vec![100], vec![Vec::from_iter(0..12)]));
}

/// The next start may be killed between its adoption and its first write to `wal`. A stale `ottla.run` would then make it look as
/// if `wal` was lost.
#[test]
fn an_export_leaves_no_note_of_a_killed_run() {
    let node = Node::filled();
    node.dirs.note_run(7, RunStage::Running);
    let disk = node.stop(Stop::Killed);
    let has_note = || disk.try_exists(Path::new("/a/ottla.run")).unwrap();
    assert!(has_note());
    crate::migration::export(&disk, options()).unwrap();
    assert!(!has_note());
}

/// Goal: a record without a timestamp ages from its write, not from the last checkpoint before it.
#[test]
fn a_kill_does_not_age_records_without_a_timestamp() {
    let minutes = |count: u64| std::time::Duration::from_secs(60 * count);
    for flush in [FlushMode::Wal, FlushMode::None] {
        let sim = Sim::new(1);
        let options = || options().into_iter().map(|one| DataDirOptions { flush, ..one }).collect();
        let config = || LogConfig { retention_ms: 3_600_000, ..config() };
        let write = |dirs: &DataDirs<SimEnv>| {
            let log = dirs.partition(id("t", 1, 0).topic_id, 0).unwrap();
            let appended = log.append(batch(&[&[0; 1000]], -1), &AppendOptions::client(0, 0));
            sim.block_on(dirs.main().wait_durable(appended.unwrap().lsn)).unwrap();
        };
        let dirs = DataDirs::open(&sim.node("n"), options(), false).unwrap();
        dirs.main().create_partition(&id("t", 1, 0), config()).unwrap();
        write(&dirs);
        sim.block_on(dirs.close());
        sim.kill("n");
        let dirs = DataDirs::open(&sim.restart("n"), options(), false).unwrap();
        sim.advance(minutes(50));
        write(&dirs);
        sim.kill("n");
        let dirs = DataDirs::open(&sim.restart("n"), options(), false).unwrap();
        let log = dirs.partition(id("t", 1, 0).topic_id, 0).unwrap();
        log.set_config(config());
        log.lead(0).unwrap();
        for (later, local_log_start) in [(30, 0), (45, 2)] {
            sim.advance(minutes(later));
            assert_eq!(log.offsets().local_log_start_offset.get(), local_log_start, "{flush:?}");
        }
    }
}

/// Goal: a producer's retry is recognized as a duplicate, even if recovery first sees the batch when its file is put back.
#[test]
fn the_retry_of_a_batch_in_a_returned_file_is_stored_once() {
    let send = |node: &Node, base_sequence: i32| {
        let options = BatchOptions {
            producer_id: 7,
            producer_epoch: 0,
            base_sequence,
            ..BatchOptions::default()
        };
        let records = keyed(options, &[(0, Some(&[0; 1000]))]);
        let appended = node.log().append(records, &AppendOptions::client(0, 5)).unwrap();
        node.sim.block_on(node.dirs.main().wait_durable(appended.lsn)).unwrap();
        appended.base_offset
    };
    let node = Node::filled();
    assert_eq!([0, 1].map(|sequence| send(&node, sequence)), [12, 13]);
    let disk = node.stop(Stop::Killed);
    let bytes = disk.read_file(&segment(12), 1 << 20).unwrap();
    disk.remove_file(&segment(12)).unwrap();
    let disk = Node::start(&disk).stop(Stop::InOrder);
    disk.replace_file(&segment(12), &bytes).unwrap();
    let node = Node::start(&disk);
    assert_eq!([1, 0, 2].map(|sequence| send(&node, sequence)), [13, 12, 14]);
}

/// Goal: a follower does not count as recently caught up just because recovery has rewritten its old records.
#[test]
fn a_compacted_log_without_timestamps_may_always_miss_tombstones() {
    for (is_dated, may_miss) in [(true, false), (false, true)] {
        let node = Node::start(&SimDisk::new(1));
        let config = || LogConfig { delete_retention_ms: 3_600_000, ..compacted() };
        let log = node.dirs.main().create_partition(&id("t", 1, 0), config()).unwrap();
        let mut records = BatchBuilder::new(BatchOptions::default());
        let now_ms = node.sim.node("clock").wall_ms();
        records.push(if is_dated { now_ms } else { -1 }, Some(b"k"), Some(b"v"), &[]);
        let appended = log.append(records.build(), &AppendOptions::client(0, now_ms)).unwrap();
        node.sim.block_on(node.dirs.main().wait_durable(appended.lsn)).unwrap();
        let node = Node::start(&node.stop(Stop::Killed));
        node.log().set_config(config());
        assert_eq!(node.log().may_miss_tombstones(), may_miss);
    }
}

#[test]
fn a_recovery_keeps_the_batches_after_the_damage_in_the_last_file() {
    let disk = Node::filled().stop(Stop::Killed);
    let mut bytes = disk.read_file(&segment(9), 1 << 20).unwrap();
    let second = bytes.len() / 3;
    let middle = bytes.len() / 2;
    bytes[middle] ^= 1;
    bytes.pop();
    disk.replace_file(&segment(9), &bytes).unwrap();
    let node = Node::start(&disk);
    assert_eq!(node.lost(), [(10, 12)]);
    let aside = node.dirs.aside().remove(0).path.join(format!("{:020}.log.damaged", 9));
    assert_eq!(node.disk.read_file(&aside, 1 << 20).unwrap(), bytes);
    assert_eq!(node.disk.read_file(&segment(9), 1 << 20).unwrap(), bytes[..second]);
}

/// Goal: the record that follows a truncation in the middle of a batch does not count as a damaged copy of that batch.
#[test]
fn a_record_after_a_truncation_within_a_batch_is_recovered_once() {
    let node = Node::start(&Node::filled().stop(Stop::InOrder));
    let append = |values: &[&[u8]]| {
        let appended = node.log().append(batch(values, 5), &AppendOptions::client(0, 5)).unwrap();
        node.sim.block_on(node.dirs.main().wait_durable(appended.lsn)).unwrap();
    };
    append(&[&[12; 1000], &[13; 1000]]);
    node.log().truncate_to(13).unwrap();
    append(&[&[99; 100]]);
    node.sim.advance(Duration::from_millis(1500));
    assert!(node.disk.read_file(&segment(12), 1 << 20).unwrap().len() < 1000, "it is flushed");
    let node = Node::start(&node.stop(Stop::Killed));
    assert_eq!(numbers(&node.log()), Vec::from_iter((0..12).chain([99])));
}

fn start_without_flush(disk: &SimDisk) -> Node {
    Node::start_with(disk, |one| DataDirOptions { flush: FlushMode::None, ..one })
}

/// Goal: a folder that is moved after a kill keeps all records. Only the write-ahead log has the last record, and only the folder
/// has those before it.
#[test]
fn a_folder_may_be_moved_by_hand_after_a_kill_without_flush() {
    for start in [1, 13] {
        let node = start_without_flush(&Node::filled().stop(Stop::InOrder));
        node.write(12..15);
        node.log().delete_records_before(start.into()).unwrap();
        node.write(15..16);
        let disk = node.disk.after(&LossPlan::kill());
        move_by_hand(&disk);
        let node = start_without_flush(&disk);
        assert_eq!((numbers(&node.log()), node.lost()), (Vec::from_iter(start..16), vec![]));
    }
}

fn cut_power_but_keep_the_write_ahead_log(node: &Node) -> SimDisk {
    for entry in node.disk.read_dir(Path::new("/a/wal")).unwrap() {
        let path = Path::new("/a/wal").join(entry.name);
        node.disk.open(&path, &OpenOptions::read_write()).unwrap().sync_data().unwrap();
    }
    node.disk.after(&LossPlan::lose_all())
}

/// Goal: after a power cut, no leader epoch begins after the log end offset. Otherwise a follower would reject the lost records,
/// which have an earlier epoch, when it refetches them.
#[test]
fn a_power_cut_without_flush_leaves_no_epoch_after_the_end() {
    let node = start_without_flush(&Node::filled().stop(Stop::InOrder));
    node.write(12..15);
    let before = node.log().leader_epoch();
    node.log().lead(7).unwrap();
    node.sim.block_on(node.dirs.main().wait_durable(node.dirs.main().staged())).unwrap();
    let log = start_without_flush(&cut_power_but_keep_the_write_ahead_log(&node)).log();
    assert_eq!((log.offsets().log_end, log.leader_epoch()), (12, before));
}

/// Goal: recovery completes an append if the kill came while the flusher had written only some of its batches to the segment.
#[test]
fn a_start_completes_an_append_of_which_a_segment_has_a_part() {
    let node = start_without_flush(&Node::filled().stop(Stop::InOrder));
    node.write(12..13);
    node.log().delete_records_before(1).unwrap();
    let fetched = [13, 14].map(|number: u8| {
        let options =
            BatchOptions { base_offset: number.into(), leader_epoch: 0, ..Default::default() };
        let mut batch = BatchBuilder::new(options);
        batch.push(5, None, Some(&[number; 100]), &[]);
        batch.build()
    });
    let options = AppendOptions { origin: BatchOrigin::Replica, ..AppendOptions::client(0, 0) };
    let appended = node.log().append(fetched.concat().into(), &options).unwrap();
    node.sim.block_on(node.dirs.main().wait_durable(appended.lsn)).unwrap();
    let disk = node.disk.after(&LossPlan::kill());
    let stored = disk.read_file(&segment(12), 1 << 20).unwrap();
    disk.replace_file(&segment(12), &[&stored[..], &fetched[0]].concat()).unwrap();
    assert_eq!(numbers(&start_without_flush(&disk).log()), Vec::from_iter(1..15));
}

/// Goal: if a power cut keeps the write-ahead log and loses records that only a segment had, replaying later entries leaves no
/// hole.
#[test]
fn a_log_without_flush_ends_at_its_first_lost_record() {
    for (is_truncated, kept) in [(false, 1..12), (true, 0..16)] {
        let node = start_without_flush(&Node::filled().stop(Stop::InOrder));
        node.write(12..15);
        if is_truncated {
            node.log().truncate_to(14).unwrap();
            node.write(14..16);
        } else {
            node.log().delete_records_before(1).unwrap();
            node.write(15..16);
        }
        let node = start_without_flush(&cut_power_but_keep_the_write_ahead_log(&node));
        assert_eq!(node.log().offsets().log_end, i64::from(kept.end));
        assert_eq!(numbers(&node.log()), Vec::from_iter(kept));
    }
}

#[test]
fn the_loss_of_the_newest_write_ahead_file_of_a_single_node_is_refused_with_advice() {
    let node = Node::filled();
    node.write(12..14);
    let disk = node.stop(Stop::Killed);
    let wal = Path::new("/a/wal");
    let names = disk.read_dir(wal).unwrap().into_iter().map(|entry| entry.name);
    let newest = names.filter(|name| name.ends_with(".wal")).max().unwrap();
    disk.remove_file(&wal.join(&newest)).unwrap();
    assert!(inspect::check(&disk, Path::new("/a")).unwrap().has_damaged_wal);
    let Err(refusal) = crate::damage::open_at(disk.after(&LossPlan::kill()), "/a") else {
        panic!("the node starts")
    };
    assert!(refusal.to_string().contains("ottla storage accept"), "{refusal}");
    assert_eq!(inspect::accept_lost_wal(&disk, Path::new("/a")).unwrap(), Some(wal.join(newest)));
    let node = Node::start(&disk);
    assert_eq!(numbers(&node.log()), all_but(14, &[]));
    assert_eq!(node.dirs.aside()[0].reason, ottla_log::AsideReason::LostWrites);
}

/// Only the segments have the records 12 to 20. A follower truncates at 17, or at 21, which only removes an empty epoch. Then one
/// of the remaining records is damaged.
#[test]
fn a_replayed_truncation_names_the_damaged_records_before_it() {
    for flush in [FlushMode::Wal, FlushMode::None] {
        for (cut, damaged) in [(17, 13), (17, 16), (21, 13)] {
            let start =
                |disk: &SimDisk| Node::start_with(disk, |one| DataDirOptions { flush, ..one });
            let node = start(&Node::filled().stop(Stop::InOrder));
            node.write(12..21);
            node.log().assign_leader_epoch(1).unwrap();
            node.log().truncate_to(cut.into()).unwrap();
            node.write(cut..23);
            let disk = node.stop(Stop::Killed);
            disk.flip_bit(&segment(damaged - 1), 1500, 0).unwrap();
            let node = start(&disk);
            let lost = [(damaged, damaged + 1)];
            let found = (node.lost(), numbers(&node.log()));
            assert_eq!(found, (lost.to_vec(), all_but(23, &lost)), "{flush:?}, cut at {cut}");
        }
    }
}

#[test]
fn a_replayed_truncation_in_a_missing_file_leaves_the_file_before_it_alone() {
    let node = Node::filled();
    let lsn = node.log().truncate_to(8).unwrap();
    node.sim.block_on(node.dirs.main().wait_durable(lsn)).unwrap();
    let disk = node.stop(Stop::Killed);
    let before = disk.read_file(&segment(3), 1 << 20).unwrap();
    disk.remove_file(&segment(6)).unwrap();
    let node = Node::start(&disk);
    assert_eq!((numbers(&node.log()), node.log().damage()), (all_but(6, &[]), vec![]));
    assert!(matches!(node.lost()[..], [(6, _)]), "{:?}", node.lost());
    assert!(node.disk.read_file(&segment(3), 1 << 20).unwrap() == before);
}
