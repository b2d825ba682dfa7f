//! Goal: recovery copes with an operator who has removed, moved or put back files of a stopped node. It serves the records that are
//! there, reports the missing offsets, never reuses an offset, and deletes nothing.
//!
//! Records that fit no log are *set aside* in a `-stray` folder. An *effect* is one change to the simulated disk; tests record them
//! to simulate a crash after each.

use std::collections::BTreeSet;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::time::Duration;

use ottla_env::Disk;
use ottla_env::sim::{LossPlan, Sim, SimDisk, SimEnv};
use ottla_log::{
    AppendOptions, AsideReason, BatchOrigin, CleaningLimits, DataDirOptions, DataDirs, ReadOptions,
    inspect,
};
use ottla_protocol::records::BatchOptions;

mod imports;
mod compacted;
mod exported;
mod followers;
mod killed;
mod manifest;
mod mixed;
mod put_back;
mod seeded;
mod transactions;

use crate::aside::{Log, numbers, numbers_aside, write};
use crate::cleaner::{clean, compacted, keyed};
use crate::world::{batch, config, id, small};

/// A running node with the directories `/a` and `/b`. Its segments have three records each.
struct Node {
    sim: Sim,
    disk: SimDisk,
    dirs: DataDirs<SimEnv>,
}

#[derive(Debug, Clone, Copy, PartialEq)]
enum Stop {
    InOrder,
    Killed,
}

fn options() -> Vec<DataDirOptions> {
    let of = |folder: &str| DataDirOptions {
        cluster_id: Some("MkU3OEVBNTcwNTJENDM2Qg".to_owned()),
        direct_append_bytes_min: Some(900),
        checkpoint_bytes: 80 << 10,
        ..small(Path::new(folder))
    };
    vec![of("/a"), of("/b")]
}

impl Node {
    fn start(disk: &SimDisk) -> Node {
        Node::start_with(disk, |options| options)
    }

    fn start_with(disk: &SimDisk, change: impl Fn(DataDirOptions) -> DataDirOptions) -> Node {
        let options = options().into_iter().map(change).collect();
        // Use a new seed, so that this run does not pick the random folder name of a log that an earlier run has set aside.
        let seed = disk.read_dir(Path::new("/a")).map_or(1, |entries| entries.len() as u64);
        let sim = Sim::new(seed);
        let disk = disk.clone();
        let dirs = DataDirs::open(&sim.node_on("n", disk.clone()), options, false).unwrap();
        Node { sim, disk, dirs }
    }

    /// A node with the records 0 to 11 in its checkpoint.
    fn filled() -> Node {
        let node = Node::start(&SimDisk::new(1));
        node.dirs.main().create_partition(&id("t", 1, 0), config()).unwrap();
        node.write(0..12);
        let node = Node::start(&node.stop(Stop::InOrder));
        node.disk.replace_file(Path::new("/a/ottla.run"), b"7").unwrap();
        node
    }

    fn log(&self) -> Log {
        self.dirs.partition(id("t", 1, 0).topic_id, 0).unwrap()
    }

    fn write(&self, numbers: Range<u8>) {
        let log = self.log();
        let dir = self.dirs.iter().find(|dir| dir.directory_id() == log.directory_id()).unwrap();
        self.sim.block_on(write(dir, &log, numbers));
    }

    fn stop(self, stop: Stop) -> SimDisk {
        match stop {
            Stop::InOrder => self.sim.block_on(self.dirs.close()),
            Stop::Killed => self.sim.block_on(self.dirs.abandon()),
        }
        self.disk.after(&LossPlan::kill())
    }

    fn lost(&self) -> Vec<(i64, i64)> {
        self.dirs.losses().into_iter().map(|loss| (loss.offsets.start, loss.offsets.end)).collect()
    }

    fn reports_unclean_shutdown(&self) -> bool {
        !self.disk.try_exists(Path::new("/a/ottla.run")).unwrap()
    }
}

fn segment(base_offset: i64) -> PathBuf {
    format!("/a/t-0/{base_offset:020}.log").into()
}

/// The lines of the manifest of `/a` that begin with `key`.
fn noted_in_manifest(disk: &SimDisk, key: &str) -> Vec<String> {
    let bytes = disk.read_file(Path::new("/a/ottla.manifest"), 1 << 20).unwrap();
    let text = String::from_utf8(bytes).unwrap();
    text.lines().filter(|line| line.starts_with(key)).map(str::to_owned).collect()
}

fn copy_folder(from: (&SimDisk, &str), to: (&SimDisk, &str)) {
    to.0.create_dir_all(Path::new(to.1)).unwrap();
    for entry in from.0.read_dir(Path::new(from.1)).unwrap() {
        let bytes = from.0.read_file(&Path::new(from.1).join(&entry.name), 1 << 20).unwrap();
        to.0.replace_file(&Path::new(to.1).join(&entry.name), &bytes).unwrap();
    }
}

fn all_but(end: u8, lost: &[(i64, i64)]) -> Vec<u8> {
    (0..end)
        .filter(|number| !lost.iter().any(|(from, to)| (*from..*to).contains(&i64::from(*number))))
        .collect()
}

/// In the killed case, the records 12 to 20 come after the checkpoint, and only the segments have them.
#[test]
fn a_start_serves_the_segments_that_are_left() {
    type Gaps = [(i64, i64)];
    let cases: [(&[i64], &Gaps); 7] = [
        (&[], &[(0, 21)]),
        (&[0, 3], &[(0, 6)]),
        (&[3], &[(3, 6)]),
        (&[9, 12], &[(9, 15)]),
        (&[15], &[(15, 18)]),
        (&[3, 18], &[(3, 6), (18, 21)]),
        (&[0, 3, 6, 9, 12, 15, 18], &[(0, 21)]),
    ];
    for (stop, (removed, lost)) in
        [Stop::InOrder, Stop::Killed].into_iter().flat_map(|stop| cases.map(|case| (stop, case)))
    {
        let case = format!("{stop:?}, without {removed:?}");
        let node = Node::filled();
        node.write(12..21);
        let disk = node.stop(stop);
        assert_eq!(inspect::check(&disk, Path::new("/a")).unwrap().losses, [], "{case}");
        removed.iter().for_each(|base_offset| disk.remove_file(&segment(*base_offset)).unwrap());
        if removed.is_empty() {
            disk.remove_dir_all(Path::new("/a/t-0")).unwrap();
        }
        let checked = inspect::check(&disk, Path::new("/a")).unwrap().losses;
        // Also interrupt the recovery after each of its disk effects.
        let recording = disk.record();
        let mut node = Node::start(&disk);
        assert_eq!(node.dirs.losses(), checked, "{case}");
        for effects in 0..recording.len() {
            let again = Node::start(&recording.state_at(effects, &LossPlan::kill()));
            let found = (numbers(&again.log()), again.lost(), again.reports_unclean_shutdown());
            assert_eq!(found, (all_but(21, lost), lost.to_vec(), true), "{case}, effect {effects}");
        }
        for end in 21..24 {
            let log = node.log();
            let offsets = node.log().offsets();
            assert_eq!(
                (numbers(&log), node.lost(), offsets.log_end),
                (all_but(end, lost), lost.to_vec(), end.into()),
                "{case}"
            );
            assert_eq!(
                offsets.local_log_start_offset.get(),
                if lost[0].0 == 0 { lost[0].1 } else { 0 },
                "{case}"
            );
            let read = ReadOptions { max_bytes: 1, min_one_batch: true, upper: offsets.log_end };
            let last = log
                .read_blocking(offsets.local_log_start_offset.get().max(offsets.log_end - 1), &read)
                .unwrap();
            assert_eq!(last.next_offset, offsets.log_end, "{case}: a reader reaches the end");
            node.write(end..end + 1);
            node = Node::start(&node.stop(if end % 2 == 0 { Stop::InOrder } else { Stop::Killed }));
        }
        let disk = node.stop(Stop::InOrder);
        assert_eq!(inspect::accept(&disk, Path::new("/a"), Some("t")).unwrap().len(), lost.len());
        let node = Node::start(&disk);
        assert_eq!(
            (numbers(&node.log()), node.lost(), node.dirs.aside()),
            (all_but(24, lost), vec![], vec![]),
            "{case}"
        );
    }
}

#[test]
fn files_that_are_put_back_end_their_loss() {
    for (removed, writes) in [(None, 0), (None, 2), (Some(0), 2), (Some(3), 2), (Some(9), 2)] {
        let disk = Node::filled().stop(Stop::InOrder);
        let backup = disk.after(&LossPlan::kill());
        match removed {
            Some(base_offset) => disk.remove_file(&segment(base_offset)).unwrap(),
            None => disk.remove_dir_all(Path::new("/a/t-0")).unwrap(),
        }
        let node = Node::start(&disk);
        node.write(12..12 + writes);
        let disk = node.stop(Stop::InOrder);
        copy_folder((&backup, "/a/t-0"), (&disk, "/a/t-0"));
        let recording = disk.record();
        let node = Node::start(&disk);
        for effects in 0..recording.len() {
            let again = Node::start(&recording.state_at(effects, &LossPlan::kill()));
            let found = (numbers(&again.log()), again.lost(), again.dirs.aside());
            assert_eq!(
                found,
                (all_but(12 + writes, &[]), vec![], vec![]),
                "{removed:?}, effect {effects}"
            );
        }
        let node = Node::start(&node.stop(Stop::Killed));
        assert_eq!(
            (numbers(&node.log()), node.lost()),
            (all_but(12 + writes, &[]), vec![]),
            "{removed:?}"
        );
    }
}

#[test]
fn a_folder_from_a_backup_keeps_the_log_end() {
    for stop in [Stop::InOrder, Stop::Killed] {
        let node = Node::filled();
        node.write(12..13);
        let backup = node.stop(Stop::InOrder);
        let node = Node::start(&backup.after(&LossPlan::kill()));
        node.write(13..20);
        let disk = node.stop(stop);
        disk.remove_dir_all(Path::new("/a/t-0")).unwrap();
        copy_folder((&backup, "/a/t-0"), (&disk, "/a/t-0"));
        let node = Node::start(&disk);
        let found = (
            numbers(&node.log()),
            node.lost(),
            node.log().offsets().log_end,
            node.reports_unclean_shutdown(),
        );
        assert_eq!(found, (all_but(13, &[]), vec![(13, 20)], 20, true), "{stop:?}");
    }
}

#[test]
fn a_shortened_segment_is_a_gap_until_it_is_whole() {
    let disk = Node::filled().stop(Stop::InOrder);
    let bytes = disk.read_file(&segment(3), 1 << 20).unwrap();
    for (length, lost) in [(0, (3, 6)), (bytes.len() / 3, (4, 6)), (bytes.len() - 1, (5, 6))] {
        let mut disk = disk.after(&LossPlan::kill());
        disk.replace_file(&segment(3), &bytes[..length]).unwrap();
        let checked = inspect::check(&disk, Path::new("/a")).unwrap().losses;
        for _ in 0..2 {
            let node = Node::start(&disk);
            assert_eq!((numbers(&node.log()), node.lost()), (all_but(12, &[lost]), vec![lost]));
            assert_eq!(
                (node.dirs.losses(), node.reports_unclean_shutdown()),
                (checked.clone(), true)
            );
            disk = node.stop(Stop::InOrder);
        }
        disk.replace_file(&segment(3), &bytes).unwrap();
        let node = Node::start(&disk);
        assert_eq!((numbers(&node.log()), node.lost()), (all_but(12, &[]), vec![]), "{length}");
    }
}

#[test]
fn missing_indexes_are_rebuilt() {
    let disk = Node::filled().stop(Stop::InOrder);
    let index = segment(3).with_extension("timeindex");
    let before = disk.read_file(&index, 1 << 20).unwrap();
    [index.clone(), segment(9).with_extension("index")]
        .iter()
        .for_each(|path| drop(disk.remove_file(path)));
    let node = Node::start(&disk);
    assert_eq!(
        (numbers(&node.log()), node.lost(), node.reports_unclean_shutdown()),
        (all_but(12, &[]), vec![], false)
    );
    assert_eq!(disk.read_file(&index, 1 << 20).unwrap(), before);
}

#[test]
fn a_folder_may_move_to_another_directory() {
    for stop in [Stop::InOrder, Stop::Killed] {
        let node = Node::filled();
        node.log().delete_records_before(1).unwrap();
        node.write(12..14);
        // Only the write-ahead log has this record.
        let appended = node.log().append(batch(&[&[14]], 1), &AppendOptions::client(0, 1)).unwrap();
        node.sim.block_on(node.dirs.main().wait_durable(appended.lsn)).unwrap();
        let disk = node.stop(stop);
        disk.rename(Path::new("/a/t-0"), Path::new("/b/t-0")).unwrap();
        let node = Node::start(&disk);
        // The new directory must be synced already, because the old one may make the deletion of its log durable at any time now.
        let new = node.dirs.iter().nth(1).unwrap();
        assert_eq!(new.stable(), new.staged(), "{stop:?}");
        node.write(15..16);
        let node = Node::start(&node.stop(Stop::InOrder));
        assert_eq!((numbers(&node.log()), node.lost()), ((1..16).collect(), vec![]), "{stop:?}");
        assert_eq!((node.dirs.partitions().len(), node.log().dir_index().is_first()), (1, false));
    }
}

#[test]
fn a_folder_that_cannot_be_imported_is_set_aside() {
    let disk = Node::filled().stop(Stop::InOrder);
    let backup = disk.after(&LossPlan::kill());
    copy_folder((&backup, "/a/t-0"), (&disk, "/b/t-0"));
    let node = Node::start(&disk);
    node.dirs
        .delete_partition(id("t", 1, 0).topic_id, 0, ottla_log::RemovalReason::TopicDeleted)
        .unwrap();
    node.dirs.main().create_partition(&id("t", 2, 0), config()).unwrap();
    let disk = node.stop(Stop::InOrder);
    copy_folder((&backup, "/a/t-0"), (&disk, "/a/t-0"));
    assert_eq!(inspect::check(&disk, Path::new("/a")).unwrap().unknown, [Path::new("/a/t-0")]);
    let node = Node::start(&disk);
    let aside: Vec<_> =
        node.dirs.aside().iter().map(|log| (log.reason, numbers_aside(&disk, log))).collect();
    assert_eq!(
        aside,
        [AsideReason::UnknownFolder, AsideReason::Duplicate].map(|why| (why, all_but(12, &[])))
    );
}

#[test]
fn a_set_aside_log_comes_back_with_its_offsets() {
    let node = Node::filled();
    node.log().delete_records_before(1).unwrap();
    node.dirs.set_aside(id("t", 1, 0).topic_id, 0, AsideReason::NotAssigned).unwrap();
    node.dirs.main().create_partition(&id("t", 1, 0), config()).unwrap();
    let aside = node.dirs.aside().remove(0);
    let disk = node.stop(Stop::InOrder);
    inspect::restore_aside(&disk, &aside).unwrap();
    let node = Node::start(&disk);
    node.write(12..13);
    let node = Node::start(&node.stop(Stop::Killed));
    assert_eq!((numbers(&node.log()), node.dirs.aside()), (all_but(13, &[(0, 1)]), vec![]));
}

#[test]
fn a_loss_ends_when_the_follower_is_truncated() {
    let disk = Node::filled().stop(Stop::InOrder);
    disk.remove_file(&segment(3)).unwrap();
    let node = Node::start(&disk);
    node.log().follow(0);
    assert_eq!(node.log().missing(), Some(3..6));
    let lsn = node.log().truncate_following(0, 3).unwrap();
    node.sim.block_on(node.dirs.main().wait_durable(lsn)).unwrap();
    let node = Node::start(&node.stop(Stop::Killed));
    assert_eq!((node.lost(), node.log().offsets().log_end), (vec![], 3));
}

#[test]
fn a_file_that_vanishes_gives_an_error_and_a_mark() {
    let node = Node::filled();
    node.disk.remove_file(&segment(3)).unwrap();
    let read = ReadOptions { max_bytes: 1, min_one_batch: true, upper: 12 };
    assert!(node.log().read_blocking(4, &read).is_err());
    let marked: Vec<_> = node.log().damage().into_iter().map(|one| one.offsets).collect();
    assert_eq!((marked.len(), marked.first()), (1, Some(&(3..6))));
}

#[test]
fn a_last_segment_that_vanishes_does_not_stop_appends() {
    let node = Node::start(&SimDisk::new(1));
    node.dirs.main().create_partition(&id("t", 1, 0), config()).unwrap();
    node.write(0..4);
    let node = Node::start(&node.stop(Stop::InOrder));
    node.disk.remove_file(&segment(3)).unwrap();
    node.write(4..6);
    node.sim.advance(Duration::from_secs(3));
    assert!(node.dirs.main().failed().is_none());
    let node = Node::start(&node.stop(Stop::InOrder));
    assert_eq!((numbers(&node.log()), node.lost()), (vec![0, 1, 2, 4, 5], vec![(3, 4)]));
}

#[test]
fn the_cleaner_passes_damage_in_deleted_records() {
    let node = Node::start(&SimDisk::new(1));
    let log = node.dirs.main().create_partition(&id("t", 1, 0), compacted()).unwrap();
    for key in 0..10 {
        let records = keyed(BatchOptions::default(), &[(key, Some(&[0; 200]))]);
        let appended = log.append(records, &AppendOptions::client(0, 1)).unwrap();
        node.sim.block_on(node.dirs.main().wait_durable(appended.lsn)).unwrap();
    }
    log.delete_records_before(1).unwrap();
    node.sim.advance(Duration::from_secs(3));
    node.disk.flip_bit(&segment(0), 100, 0).unwrap();
    clean(&log, &CleaningLimits { map_bytes: 1 << 20, map_load: 0.9 }).unwrap();
    node.sim.advance(Duration::from_secs(3));
    assert_eq!(crate::cleaner::consume(&log).0.len(), 9);
}

/// Goal: recovery does not finish the swap of a deleted log in the folder of a newer one. The checkpoint lists a cleaned segment of
/// the deleted log, and the newer log of the same topic has segments in that range.
#[test]
fn a_start_leaves_the_folder_of_a_newer_log_alone() {
    let node = Node::start(&SimDisk::new(1));
    let dir = node.dirs.main();
    let of = id("t", 1, 0);
    let log = dir.create_partition(&of, compacted()).unwrap();
    for _ in 0..10 {
        let appended = log
            .append(
                keyed(BatchOptions::default(), &[(1, Some(&[0; 200]))]),
                &AppendOptions::client(0, 1),
            )
            .unwrap();
        node.sim.block_on(dir.wait_durable(appended.lsn)).unwrap();
    }
    node.sim.advance(Duration::from_secs(3));
    // With this size, the cleaner joins several segments.
    log.set_config(ottla_log::LogConfig { segment_bytes: 1 << 20, ..compacted() });
    clean(&log, &CleaningLimits { map_bytes: 1 << 20, map_load: 0.9 }).unwrap();
    node.sim.advance(Duration::from_secs(3));
    let checkpoint =
        |disk: &SimDisk| disk.read_file(Path::new("/a/ottla.checkpoint"), 1 << 20).unwrap();
    let listed = checkpoint(&node.disk);
    assert!(listed.ends_with(&[0, 0, 0, 1, 0, 0, 0, 0, 0, 0, 0, 0]), "one swap, at offset 0");
    dir.delete_partition(of.topic_id, 0, ottla_log::RemovalReason::Moved).unwrap();
    dir.create_partition(&of, config()).unwrap();
    node.write(0..1);
    node.sim.advance(Duration::from_secs(3));
    node.write(1..10);
    assert_eq!(checkpoint(&node.disk), listed);
    let node = Node::start(&node.stop(Stop::Killed));
    assert_eq!((numbers(&node.log()), node.lost()), (all_but(10, &[]), vec![]));
}

/// The checkpoint has the log end offset 13, in the segment with base offset 12. The folder also has later records.
#[test]
fn segments_after_the_log_end_are_set_aside() {
    let node = Node::filled();
    node.write(12..13);
    let disk = node.stop(Stop::InOrder);
    let newer = Node::start(&disk.after(&LossPlan::kill()));
    newer.write(13..20);
    copy_folder((&newer.stop(Stop::InOrder), "/a/t-0"), (&disk, "/a/t-0"));
    assert_eq!(inspect::check(&disk, Path::new("/a")).unwrap().unknown, [12, 15, 18].map(segment));
    let recording = disk.record();
    let node = Node::start(&disk);
    for effects in 0..=recording.len() {
        let again = Node::start(&recording.state_at(effects, &LossPlan::kill()));
        again.write(13..14);
        let again = Node::start(&again.stop(Stop::InOrder));
        let aside: BTreeSet<u8> =
            again.dirs.aside().iter().flat_map(|log| numbers_aside(&again.disk, log)).collect();
        assert_eq!(
            (numbers(&again.log()), aside),
            (all_but(14, &[]), (13..20).collect()),
            "effect {effects}"
        );
    }
    let aside = Node::start(&node.stop(Stop::InOrder)).dirs.aside();
    assert_eq!(
        aside.iter().map(|log| log.reason).collect::<Vec<_>>(),
        [AsideReason::UnknownSegments]
    );
}

/// Goal: if the cleaner joins the segments around a missing range, that range stays recorded. A file that is put back later hides
/// no record of the joined segment.
#[test]
fn the_cleaner_may_join_the_segments_around_a_gap() {
    let node = put_back::with_keys(0..20);
    let disk = node.stop(Stop::InOrder);
    let second = (1..20).map(segment).find(|path| disk.try_exists(path).unwrap()).unwrap();
    let bytes = disk.read_file(&second, 1 << 20).unwrap();
    disk.remove_file(&second).unwrap();
    let node = Node::start(&disk);
    let lost = node.lost();
    node.log().set_config(compacted());
    for _ in 0..2 {
        node.sim.advance(Duration::from_secs(5));
        let cleaned = clean(&node.log(), &CleaningLimits { map_bytes: 1 << 20, map_load: 0.9 });
        assert!(cleaned.is_none(), "the cleaner waits until the loss is accepted");
    }
    let disk = node.stop(Stop::InOrder);
    inspect::accept(&disk, Path::new("/a"), None).unwrap();
    let node = Node::start(&disk);
    let log = node.log();
    log.set_config(ottla_log::LogConfig { segment_bytes: 1 << 20, ..compacted() });
    // After a restart, the first round waits for a checkpoint.
    for _ in 0..2 {
        clean(&log, &CleaningLimits { map_bytes: 1 << 20, map_load: 0.9 });
        node.sim.advance(Duration::from_secs(5));
    }
    let disk = node.stop(Stop::InOrder);
    assert!(!disk.try_exists(&segment(lost[0].1)).unwrap(), "the first segment spans the gap");
    disk.replace_file(&second, &bytes).unwrap();
    let node = Node::start(&disk);
    assert_eq!(
        (numbers(&node.log()), node.log().gap_starts()),
        (all_but(20, &lost), vec![lost[0].0])
    );
    let aside = numbers_aside(&disk, &node.dirs.aside()[0]);
    assert!(aside.into_iter().map(i64::from).eq(lost[0].0..lost[0].1));
}

#[test]
fn a_replica_that_leads_has_nothing_to_fetch() {
    let disk = Node::filled().stop(Stop::InOrder);
    disk.remove_file(&segment(3)).unwrap();
    let node = Node::start(&disk);
    node.log().follow(0);
    node.log().truncate_following(0, 3).unwrap();
    node.log().lead(0).unwrap();
    node.write(3..5);
    node.sim.advance(Duration::from_secs(3));
    let node = Node::start(&node.stop(Stop::InOrder));
    assert_eq!((numbers(&node.log()), node.lost()), (all_but(5, &[]), vec![]));
}

#[test]
fn no_move_hides_a_loss() {
    let begin = |node: &Node| {
        let other = node.dirs.iter().find(|dir| dir.directory_id() != node.log().directory_id());
        node.dirs.begin_copy(&node.log(), other.unwrap().directory_id()).map(drop)
    };
    let node = Node::filled();
    begin(&node).unwrap();
    let disk = node.stop(Stop::InOrder);
    disk.remove_file(&segment(3)).unwrap();
    let node = Node::start(&disk);
    assert!(node.dirs.copies().is_empty() && begin(&node).is_err());
    let disk = node.stop(Stop::InOrder);
    disk.rename(Path::new("/a/t-0"), Path::new("/b/t-0")).unwrap();
    let node = Node::start(&Node::start(&disk).stop(Stop::InOrder));
    assert_eq!((numbers(&node.log()), node.lost()), (all_but(12, &[(3, 6)]), vec![(3, 6)]));
    let disk = node.stop(Stop::InOrder);
    inspect::accept(&disk, Path::new("/b"), None).unwrap();
    begin(&Node::start(&disk)).unwrap();
}

/// Goal: a disk that comes back does not make recovery delete a newer log. The replica had moved to `/b`, that disk was declared
/// lost, and a new log in `/a` has accepted records since.
#[test]
fn a_disk_that_returns_deletes_no_newer_log() {
    let node = Node::start(&SimDisk::new(1));
    let of = id("t", 1, 0);
    let a = node.dirs.main();
    let b = node.dirs.iter().nth(1).unwrap();
    let first = a.create_partition(&of, config()).unwrap();
    let moved = node.dirs.begin_copy(&first, b.directory_id()).unwrap();
    moved.become_replica(&first).unwrap();
    node.dirs.delete_replaced(&first).unwrap();
    node.write(0..5);
    node.sim.advance(Duration::from_secs(3));
    let new = a.create_partition(&of, config()).unwrap();
    new.lead(1).unwrap();
    new.append(batch(&[&[9]], 1), &AppendOptions::client(1, 1)).unwrap();
    let node = Node::start(&node.stop(Stop::InOrder));
    let aside: Vec<_> =
        node.dirs.aside().iter().map(|log| numbers_aside(&node.disk, log)).collect();
    assert_eq!((numbers(&node.log()), aside), (vec![9], vec![all_but(5, &[])]));
}
