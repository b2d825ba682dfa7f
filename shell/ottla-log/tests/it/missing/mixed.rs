//! Goal: recovery destroys no record of a folder that is damaged, or that is older or newer than the rest of its data directory.
//!
//! To *set aside* records is to move them to a `-stray` folder instead of deleting them. A *log number* identifies a log within its
//! data directory.

use ottla_env::sim::{Call, DiskFault, Errno};

use super::*;

/// Flips a bit in the first record of a segment. Returns the damaged bytes.
fn damage(disk: &SimDisk, path: &Path) -> Vec<u8> {
    let mut bytes = disk.read_file(path, 1 << 20).unwrap();
    bytes[500] ^= 1;
    disk.replace_file(path, &bytes).unwrap();
    bytes
}

fn damaged_copy(node: &Node, base_offset: i64) -> Vec<u8> {
    let [aside] = &node.dirs.aside()[..] else { panic!("{:?}", node.dirs.aside()) };
    node.disk
        .read_file(&aside.path.join(format!("{base_offset:020}.log.damaged")), 1 << 20)
        .unwrap()
}

#[test]
fn a_damaged_last_segment_of_a_moved_folder_is_kept() {
    let disk = Node::filled().stop(Stop::InOrder);
    let bytes = damage(&disk, &segment(9));
    disk.rename(Path::new("/a/t-0"), Path::new("/b/t-0")).unwrap();
    let node = Node::start(&disk);
    assert_eq!((numbers(&node.log()), damaged_copy(&node, 9)), (all_but(9, &[]), bytes));
}

#[test]
fn a_follower_keeps_a_damaged_segment_that_it_truncates() {
    let disk = Node::filled().stop(Stop::InOrder);
    let bytes = damage(&disk, &segment(6));
    let node = Node::start(&disk);
    let log = node.log();
    log.set_replicated(true).unwrap();
    log.follow(1);
    log.truncate_following(1, 3).unwrap();
    assert_eq!(damaged_copy(&node, 6), bytes);
    assert_eq!(numbers_aside(&disk, &node.dirs.aside()[0]), [3, 4, 5, 9, 10, 11]);
}

#[test]
fn a_newer_folder_of_a_log_that_was_empty_is_imported() {
    let node = Node::start(&SimDisk::new(1));
    node.dirs.main().create_partition(&id("t", 1, 0), config()).unwrap();
    let backup = node.stop(Stop::InOrder);
    let newer = Node::start(&backup.after(&LossPlan::kill()));
    newer.write(0..5);
    copy_folder((&newer.stop(Stop::InOrder), "/a/t-0"), (&backup, "/a/t-0"));
    assert_eq!(numbers(&Node::start(&backup).log()), all_but(5, &[]));
}

/// A directory that is restored from a backup reuses the log number of the set-aside log, for the same topic or for another one.
#[test]
fn a_set_aside_folder_ends_no_log_of_a_restored_directory() {
    // Without direct appends, a killed node has its records only in the write-ahead log.
    let start = |disk: &SimDisk| {
        Node::start_with(disk, |options| DataDirOptions {
            direct_append_bytes_min: Some(usize::MAX),
            ..options
        })
    };
    for (stop, incarnation, is_adopted) in [
        (Stop::InOrder, 1, false),
        (Stop::InOrder, 1, true),
        (Stop::InOrder, 2, false),
        (Stop::Killed, 1, false),
        (Stop::Killed, 2, false),
    ] {
        let backup = Node::start(&SimDisk::new(1)).stop(Stop::InOrder);
        let later = Node::start(&backup.after(&LossPlan::kill()));
        later.dirs.main().create_partition(&id("t", 1, 0), config()).unwrap();
        later.write(0..2);
        later.dirs.set_aside(id("t", 1, 0).topic_id, 0, AsideReason::NotInMetadata).unwrap();
        let stray = later.dirs.aside().remove(0).path;
        let later = later.stop(Stop::InOrder);
        let stray = stray.to_str().unwrap();

        let node = start(&backup);
        let new = id("t", incarnation, 0);
        let log = node.dirs.main().create_partition(&new, config()).unwrap();
        node.sim.block_on(write(node.dirs.main(), &log, 100..105));
        let disk = node.stop(stop);
        if is_adopted {
            let kafkas = format!("version: 0\ntopic_id: {}", new.topic_id);
            disk.replace_file(Path::new("/a/t-0/partition.metadata"), kafkas.as_bytes()).unwrap();
        }
        copy_folder((&later, stray), (&disk, stray));
        let node = Node::start(&disk);
        let live = numbers(&node.dirs.partition(new.topic_id, 0).unwrap());
        let aside: Vec<_> = node.dirs.aside().iter().map(|log| numbers_aside(&disk, log)).collect();
        assert_eq!((live, aside), ((100..105).collect(), vec![vec![0, 1]]), "{stop:?}");
    }
}

#[test]
fn a_set_aside_folder_that_is_renamed_back_is_set_aside_again() {
    for stop in [Stop::InOrder, Stop::Killed] {
        let node = Node::filled();
        node.dirs.set_aside(id("t", 1, 0).topic_id, 0, AsideReason::NotInMetadata).unwrap();
        node.sim.block_on(node.dirs.main().commit());
        node.sim.block_on(node.dirs.main().wait_durable(node.dirs.main().staged())).unwrap();
        let stray = node.dirs.aside().remove(0).path;
        let disk = node.stop(stop);
        disk.rename(&stray, Path::new("/a/t-0")).unwrap();
        let aside = Node::start(&disk).dirs.aside();
        let kept: Vec<_> = aside.iter().map(|log| numbers_aside(&disk, log)).collect();
        assert_eq!(kept, [Vec::from_iter(0..12)], "{stop:?}");
    }
}

#[test]
fn a_restored_folder_that_the_start_rejects_keeps_its_log_start() {
    let node = Node::filled();
    node.log().delete_records_before(1).unwrap();
    node.dirs.set_aside(id("t", 1, 0).topic_id, 0, AsideReason::NotAssigned).unwrap();
    node.dirs.main().create_partition(&id("t", 1, 0), config()).unwrap().restart_at(50).unwrap();
    let aside = node.dirs.aside().remove(0);
    let disk = node.stop(Stop::InOrder);
    inspect::restore_aside(&disk, &aside).unwrap();
    let again = Node::start(&disk).dirs.aside().remove(0);
    assert_eq!((again.reason, again.offsets), (AsideReason::UnknownFolder, 1..12));
}

#[test]
fn a_longer_file_with_other_batches_is_not_cut_within_one() {
    let disk = Node::filled().stop(Stop::InOrder);
    let mut bytes = batch(&[&[1; 2000], &[2; 2000]], 1).to_vec();
    ottla_protocol::records::set_base_offset(&mut bytes, 9);
    disk.replace_file(&segment(9), &bytes).unwrap();
    let node = Node::start(&disk);
    assert_eq!((&numbers(&node.log())[8..], node.lost()), (&[8, 1, 2][..], vec![(11, 12)]));
}

#[test]
fn an_older_folder_brings_no_truncated_records_back() {
    let cases =
        [("/a/t-0", 1100, 14), ("/a/t-0", 10, 12), ("/b/t-0", 1100, 14), ("/b/t-0", 10, 11)];
    for (stop, (folder, bytes, end)) in
        [Stop::InOrder, Stop::Killed].into_iter().flat_map(|stop| cases.map(|case| (stop, case)))
    {
        let disk = Node::filled().stop(Stop::InOrder);
        let backup = disk.after(&LossPlan::kill());
        let node = Node::start(&disk);
        node.log().truncate_to(10).unwrap();
        for _ in 10..end {
            let record = batch(&[&vec![20; bytes]], 1);
            let appended = node.log().append(record, &AppendOptions::client(1, 1)).unwrap();
            node.sim.block_on(node.dirs.main().wait_durable(appended.lsn)).unwrap();
        }
        let disk = Node::start(&node.stop(Stop::InOrder)).stop(stop);
        disk.remove_dir_all(Path::new("/a/t-0")).unwrap();
        copy_folder((&backup, "/a/t-0"), (&disk, folder));
        let node = Node::start(&disk);
        let case = format!("{stop:?}, {folder}, {bytes} bytes");
        assert_eq!(
            (numbers(&node.log()), node.lost()),
            (all_but(10, &[]), vec![(10, end)]),
            "{case}"
        );
        let record = batch(&[&[30]], 1);
        let appended = node.log().append(record, &AppendOptions::client(1, 1)).unwrap();
        node.sim
            .block_on(
                node.dirs
                    .iter()
                    .find(|dir| dir.directory_id() == node.log().directory_id())
                    .unwrap()
                    .wait_durable(appended.lsn),
            )
            .unwrap();
        let node = Node::start(&node.stop(Stop::InOrder));
        assert_eq!(
            (&numbers(&node.log())[9..], node.lost()),
            (&[9, 30][..], vec![(10, end)]),
            "{case}"
        );
    }
}

#[test]
fn an_older_folder_in_another_directory_gives_no_offset_twice() {
    let disk = Node::filled().stop(Stop::InOrder);
    let backup = disk.after(&LossPlan::kill());
    let node = Node::start(&disk);
    put_back::delete_before(&node, 4);
    node.log().truncate_to(10).unwrap();
    node.log().lead(1).unwrap();
    let disk = node.stop(Stop::InOrder);
    disk.remove_dir_all(Path::new("/a/t-0")).unwrap();
    copy_folder((&backup, "/a/t-0"), (&disk, "/b/t-0"));
    let recording = disk.record();
    assert_eq!(numbers(&Node::start(&disk).log()), (4..10).collect::<Vec<_>>());
    for effects in 0..=recording.len() {
        let log = Node::start(&recording.state_at(effects, &LossPlan::kill())).log();
        assert!(
            log.offsets().local_log_start_offset.get() >= 4 && log.offsets().log_end == 10,
            "effect {effects}"
        );
    }
}

/// The old log has a higher count of moves, so it looks like the successor of the log that has really replaced it.
#[test]
fn a_disk_that_was_given_up_brings_no_deleted_records_back() {
    let node = Node::filled();
    put_back::move_by_copy(&node);
    node.dirs.main().create_partition(&id("t", 1, 0), config()).unwrap();
    node.write(0..12);
    put_back::delete_before(&node, 4);
    let node = Node::start(&node.stop(Stop::InOrder));
    assert_eq!(numbers(&node.log()), (4..12).collect::<Vec<_>>());
}

/// The log in `/b` has moved once, has a later epoch and a higher end offset. But it never had the records of the log in `/a`, so
/// those must be set aside and not deleted.
#[test]
fn a_later_log_that_has_moved_does_not_replace_that_of_a_disk_that_was_given_up() {
    let node = Node::start(&SimDisk::new(1));
    node.dirs.main().create_partition(&id("t", 1, 0), config()).unwrap();
    for number in [100, 101] {
        let records = batch(&[&[number]], 1000);
        let lsn = node.log().append(records, &AppendOptions::client(1, 1000)).unwrap().lsn;
        node.sim.block_on(node.dirs.main().wait_durable(lsn)).unwrap();
    }
    put_back::move_by_copy(&node);
    let old = node.dirs.main().create_partition(&id("t", 1, 0), config()).unwrap();
    node.sim.block_on(write(node.dirs.main(), &old, 0..1));
    let node = Node::start(&node.stop(Stop::InOrder));
    let aside: Vec<_> =
        node.dirs.aside().iter().map(|log| numbers_aside(&node.disk, log)).collect();
    assert_eq!((numbers(&node.log()), aside), (vec![100, 101], vec![vec![0]]));
}

#[test]
fn a_set_aside_log_with_a_changed_note_never_expires() {
    let node = Node::filled();
    node.dirs.set_aside(id("t", 1, 0).topic_id, 0, AsideReason::NotAssigned).unwrap();
    let note = node.dirs.aside()[0].path.join("ottla.aside");
    let disk = node.stop(Stop::InOrder);
    let text = String::from_utf8(disk.read_file(&note, 1 << 20).unwrap()).unwrap();
    disk.replace_file(&note, text.replace("since.ms=", "since.ms=-").as_bytes()).unwrap();
    assert_eq!(Node::start(&disk).dirs.aside()[0].reason, AsideReason::Unexplained);
}

/// The first run after the restore gets the same WAL epoch as the abandoned run, whose WAL files are still there.
#[test]
fn a_backup_may_be_unpacked_over_its_directory() {
    let disk = Node::filled().stop(Stop::InOrder);
    let backup = disk.after(&LossPlan::kill());
    let only_wal =
        |options| DataDirOptions { direct_append_bytes_min: Some(usize::MAX), ..options };
    let abandoned = Node::start_with(&disk, only_wal);
    abandoned.write(100..200);
    let disk = abandoned.stop(Stop::InOrder);
    copy_folder((&backup, "/a/t-0"), (&disk, "/a/t-0"));
    copy_folder((&backup, "/a/wal"), (&disk, "/a/wal"));
    let checkpoint = Path::new("/a/ottla.checkpoint");
    disk.replace_file(checkpoint, &backup.read_file(checkpoint, 1 << 20).unwrap()).unwrap();
    let node = Node::start(&disk);
    node.write(12..14);
    assert_eq!(numbers(&Node::start(&node.stop(Stop::Killed)).log()), all_but(14, &[]));
}

#[test]
fn a_copy_keeps_the_batches_that_are_damaged_in_its_original_unless_that_is_compacted() {
    for (config, end) in [(config(), 12), (compacted(), 3)] {
        let node = Node::filled();
        put_back::copied(&node);
        let disk = node.stop(Stop::InOrder);
        damage(&disk, &segment(3));
        let node = Node::start(&disk);
        node.dirs.create_partition(&id("t", 1, 0), config).unwrap();
        let copy = node.dirs.copies().remove(0);
        let mut from = Some(0);
        while let Some(offset) = from {
            from = copy.truncate_to_common_prefix(&node.log(), offset, 1 << 20).unwrap();
        }
        assert_eq!(numbers(&copy), all_but(end, &[]));
        let aside = node.dirs.aside();
        let aside: Vec<u8> = aside.iter().flat_map(|log| numbers_aside(&disk, log)).collect();
        assert_eq!(aside, (end..12).collect::<Vec<_>>());
    }
}

#[test]
fn a_move_by_hand_that_is_half_done_hides_no_record_of_the_old_folder() {
    for lacking in [&[3][..], &[0, 3], &[0, 3, 6]] {
        let disk = Node::filled().stop(Stop::InOrder);
        copy_folder((&disk, "/a/t-0"), (&disk, "/b/t-0"));
        disk.remove_file(&segment(0)).unwrap();
        for base in lacking {
            disk.remove_file(Path::new(&format!("/b/t-0/{base:020}.log"))).unwrap();
        }
        let node = Node::start(&disk);
        assert_eq!(
            (numbers(&node.log()), node.lost()),
            ((3..12).collect(), vec![(0, 3)]),
            "{lacking:?}"
        );
        assert_eq!(node.dirs.aside().len(), 1);
    }
}

#[test]
fn an_interrupted_start_takes_no_part_of_a_folder_for_the_log() {
    let disk = Node::filled().stop(Stop::InOrder);
    copy_folder((&disk, "/a/t-0"), (&disk, "/b/t-0"));
    disk.remove_file(Path::new("/b/t-0/00000000000000000000.log")).unwrap();
    let recording = disk.record();
    let _node = Node::start(&disk);
    for effects in 0..=recording.len() {
        let node = Node::start(&recording.state_at(effects, &LossPlan::kill()));
        assert_eq!(
            (numbers(&node.log()), node.lost()),
            (all_but(12, &[]), vec![]),
            "effect {effects}"
        );
    }
}

#[test]
fn a_move_by_hand_ends_once_the_old_directory_can_be_read() {
    let node = Node::filled();
    put_back::move_by_copy(&node);
    node.log().lead(1).unwrap();
    let disk = node.stop(Stop::InOrder);
    disk.rename(Path::new("/b/t-0"), Path::new("/a/t-0")).unwrap();
    disk.plan(DiskFault::new(Errno::InputOutput).at("/b/").times(u64::MAX));
    let node = Node::start(&disk);
    assert!(node.dirs.has_offline_dirs());
    let node = Node::start(&node.stop(Stop::InOrder));
    assert!(noted_in_manifest(&node.disk, "arrival=").is_empty());
    assert_eq!((numbers(&node.log()), node.lost()), (all_but(12, &[]), vec![]));
}

#[test]
fn a_moved_folder_takes_the_last_segment_of_a_leader_epoch_back() {
    let node = Node::filled();
    for number in 12..15 {
        let appended =
            node.log().append(batch(&[&[number; 1000]], 1), &AppendOptions::client(1, 1));
        node.sim.block_on(node.dirs.main().wait_durable(appended.unwrap().lsn)).unwrap();
    }
    let disk = node.stop(Stop::InOrder);
    let bytes = disk.read_file(&segment(9), 1 << 20).unwrap();
    disk.remove_file(&segment(9)).unwrap();
    put_back::move_by_hand(&disk);
    let disk = Node::start(&disk).stop(Stop::InOrder);
    disk.replace_file(Path::new("/b/t-0/00000000000000000009.log"), &bytes).unwrap();
    let node = Node::start(&disk);
    assert_eq!((numbers(&node.log()), node.lost()), (all_but(15, &[]), vec![]));
}

#[test]
fn an_interrupted_start_keeps_a_moved_folder_that_lacks_its_oldest_segment() {
    let node = Node::filled();
    put_back::move_by_copy(&node);
    let disk = node.stop(Stop::InOrder);
    disk.rename(Path::new("/b/t-0"), Path::new("/a/t-0")).unwrap();
    disk.remove_file(&segment(0)).unwrap();
    let recording = disk.record();
    let _node = Node::start(&disk);
    for effects in 0..=recording.len() {
        let node = Node::start(&recording.state_at(effects, &LossPlan::kill()));
        assert_eq!(
            (numbers(&node.log()), node.lost()),
            ((3..12).collect(), vec![(0, 3)]),
            "effect {effects}"
        );
    }
}

/// Apache Kafka does not start with two folders of a partition.
#[test]
fn a_start_removes_an_unknown_folder_only_if_it_has_nothing_to_keep() {
    for (file, stays) in [("00000000000000000000.index", false), ("notes.txt", true)] {
        let disk = Node::filled().stop(Stop::InOrder);
        let folder = Path::new("/b/t-0");
        disk.create_dir_all(folder).unwrap();
        disk.replace_file(&folder.join("00000000000000000000.log"), b"").unwrap();
        disk.replace_file(&folder.join(file), b"12345678").unwrap();
        let node = Node::start(&disk);
        assert_eq!((disk.try_exists(folder).unwrap(), numbers(&node.log()).len()), (stays, 12));
    }
}

#[test]
fn an_empty_folder_that_cannot_be_removed_takes_no_directory_offline() {
    let disk = Node::filled().stop(Stop::InOrder);
    disk.create_dir_all(Path::new("/b/old-0")).unwrap();
    disk.plan(DiskFault::new(Errno::InputOutput).on(&[Call::Remove]).at("/b/old-0"));
    assert!(!Node::start(&disk).dirs.has_offline_dirs() && disk.struck_calls() == 1);
}

#[test]
fn a_tail_that_is_set_aside_has_a_new_file_after_each_missing_segment() {
    let disk = Node::filled().stop(Stop::InOrder);
    disk.remove_file(&segment(6)).unwrap();
    let node = Node::start(&disk);
    node.log().follow(1);
    node.log().truncate_following(1, 3).unwrap();
    let entries = disk.read_dir(&node.dirs.aside()[0].path).unwrap();
    assert_eq!(entries.iter().filter(|entry| entry.name.ends_with(".log")).count(), 2);
}

#[test]
fn a_new_replica_sets_the_copy_of_a_lost_one_aside() {
    for (count, incarnation) in [(1, 1), (2, 1), (1, 2), (2, 2)] {
        let node = Node::filled();
        super::put_back::copied(&node);
        let disk = node.stop(Stop::InOrder);
        // The node cannot start without its first directory, so list the one with the future replica first.
        let [a, b] = <[_; 2]>::try_from(options()).unwrap();
        let c = DataDirOptions { path: "/c".into(), ..b.clone() };
        for root in ["/a", "/b"] {
            disk.remove_file(&Path::new(root).join("ottla.manifest")).unwrap();
        }
        disk.lose_folder(Path::new("/a"));
        let sim = Sim::new(1);
        let options = [&[b, c][..count], &[a]].concat();
        let dirs = DataDirs::open(&sim.node_on("n", disk.clone()), options, false).unwrap();
        assert_eq!((dirs.copies().len(), dirs.unopened()), (1, &[PathBuf::from("/a")][..]));
        dirs.create_partition(&id("t", incarnation, 0), config()).unwrap();
        let aside: Vec<_> = dirs.aside().iter().map(|log| numbers_aside(&disk, log)).collect();
        assert_eq!(aside, [all_but(12, &[])], "{count}");
    }
}

#[test]
fn a_failed_directory_does_not_keep_the_name_of_a_deleted_topic() {
    let node = Node::start(&SimDisk::new(1));
    let b = node.dirs.iter().nth(1).unwrap();
    let log = b.create_partition(&id("t", 1, 0), config()).unwrap();
    node.sim.block_on(write(b, &log, 0..1));
    node.disk.lose_folder(Path::new("/b"));
    log.append(batch(&[b"x"], 1), &AppendOptions::client(0, 1)).unwrap();
    node.sim.block_on(node.dirs.until_offline(0));
    let new = node.dirs.create_partition(&id("t", 2, 0), config()).unwrap();
    assert_eq!(new.directory_id(), node.dirs.main().directory_id());
}

#[test]
fn a_failed_read_takes_a_directory_offline_only_if_a_write_fails_too() {
    for (place, goes_offline) in [("/a/t-0/", false), ("/a/", true)] {
        for is_lookup in [false, true] {
            let node = Node::filled();
            node.sim.advance(Duration::from_secs(60));
            node.disk.plan(DiskFault::new(Errno::InputOutput).at(place).times(u64::MAX));
            let read = ReadOptions { max_bytes: 1, min_one_batch: true, upper: 12 };
            assert!(match is_lookup {
                true => node.log().offset_for_timestamp(0, 12).is_err(),
                false => node.log().read_blocking(0, &read).is_err(),
            });
            node.sim.advance(Duration::from_secs(1));
            assert_eq!(node.dirs.main().failed().is_some(), goes_offline, "{place} {is_lookup}");
        }
    }
}

#[test]
fn a_log_with_a_gap_takes_no_damaged_offset_for_its_end() {
    let node = Node::filled();
    node.write(12..13);
    let disk = node.stop(Stop::InOrder);
    disk.remove_file(&segment(3)).unwrap();
    let disk = Node::start(&disk).stop(Stop::InOrder);
    disk.flip_bit(&segment(12), 0, 7).unwrap();
    let node = Node::start(&Node::start(&disk).stop(Stop::InOrder));
    assert_eq!((node.lost(), numbers(&node.log())), (vec![(3, 6)], all_but(13, &[(3, 6)])));
}
