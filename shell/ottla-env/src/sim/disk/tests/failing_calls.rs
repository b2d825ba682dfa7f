//! Tests of disk calls that fail, transfer fewer bytes or find the disk full while the process runs.

use std::io::ErrorKind;
use std::path::Path;

use super::{CREATE, content, with_file};
use crate::disk::{Disk, File, OpenOptions};
use crate::sim::{Call, DiskFault, Errno, LossPlan, Op};

const PAGE: usize = 4096;

#[test]
fn every_call_fails_with_every_errno_once() {
    let (disk, file) = with_file();
    for errno in Errno::ALL {
        let folder = Path::new("/d");
        let path = Path::new("/d/a");
        let outcomes = Call::ALL.map(|call| {
            disk.plan(DiskFault::new(errno).on(&[call]));
            let outcome = || match call {
                Call::Open => disk.open(path, &CREATE).map(drop),
                Call::MakeDir => disk.create_dir_all(folder),
                Call::ReadDir => disk.read_dir(folder).map(drop),
                Call::Stat => disk.metadata(path).map(drop),
                Call::Remove => disk.remove_file(Path::new("/d/none")),
                Call::Rename => disk.rename(path, path),
                Call::Lock => disk.lock(Path::new("/d/lock")).map(drop).map_err(|error| {
                    let crate::disk::LockError::Io(error) = error else { panic!("held") };
                    error
                }),
                Call::Space => disk.space(path).map(drop),
                Call::Read => file.read_at(&mut [0], 0).map(drop),
                Call::Length => file.len().map(drop),
                Call::Write => file.write_all_at(b"x", 0),
                Call::SetLength => file.set_len(1),
                Call::Allocate => file.allocate(1),
                Call::Writeback => file.start_writeback(0, 1),
                Call::SyncData => file.sync_data(),
                Call::SyncAll => file.sync_all(),
                Call::SyncDir => disk.sync_dir(folder),
            };
            let first = outcome().err().and_then(|error| error.raw_os_error());
            let again = outcome();
            assert!(again.is_ok() || call == Call::Remove, "{call:?} works again: {again:?}");
            (call, first)
        });
        for (call, found) in outcomes {
            // An interrupted call is repeated, as on a real machine.
            let hidden = errno == Errno::Interrupted;
            assert_eq!(found, (!hidden).then_some(errno as i32), "{call:?} {errno:?}");
        }
    }
}

#[test]
fn a_fault_affects_only_its_path_and_after_the_given_calls() {
    let (disk, _file) = with_file();
    disk.plan(DiskFault::new(Errno::NoAccess).on(&[Call::Stat]).at("d/a").after(1).times(2));
    let stat = |path: &str| disk.metadata(Path::new(path)).err().map(|error| error.kind());
    assert_eq!(stat("/d"), None);
    assert_eq!(stat("/d/a"), None, "the first call succeeds");
    assert_eq!(stat("/d/a"), Some(ErrorKind::PermissionDenied));
    assert_eq!(stat("/d"), None);
    assert_eq!(stat("/d/a"), Some(ErrorKind::PermissionDenied));
    assert_eq!(stat("/d/a"), None);
    assert_eq!(disk.struck_calls(), 2);
}

#[test]
fn a_call_with_a_late_error_is_carried_out() {
    let (disk, file) = with_file();
    disk.plan(DiskFault::late(Errno::InputOutput).on_all(Op::Write));
    assert!(file.write_all_at(b"there", 0).is_err());
    assert_eq!(content(&disk, "/d/a").unwrap(), b"there");
    disk.plan(DiskFault::late(Errno::InputOutput).on(&[Call::SyncData]));
    assert!(file.sync_data().is_err());
    assert_eq!(content(&disk.after(&LossPlan::lose_all()), "/d/a").unwrap(), b"there");
    disk.plan(DiskFault::late(Errno::NoSpace).on(&[Call::Open]));
    assert!(disk.open(Path::new("/d/b"), &CREATE).is_err());
    assert_eq!((content(&disk, "/d/b"), disk.open_files()), (Some(Vec::new()), 1));
    disk.plan(DiskFault::late(Errno::InputOutput).on(&[Call::Remove]));
    assert!(disk.remove_file(Path::new("/d/b")).is_err());
    assert_eq!(content(&disk, "/d/b"), None);
}

#[test]
fn short_calls_transfer_only_part_of_the_bytes() {
    let (disk, file) = with_file();
    let effects = disk.effects();
    disk.plan(DiskFault::short().on(&[Call::Write]));
    file.write_all_at(&[1; 5_000], 0).unwrap();
    assert_eq!(disk.effects() - effects, 2, "in two pieces");
    assert_eq!(content(&disk, "/d/a").unwrap(), [1; 5_000]);
    disk.plan(DiskFault::short().times(3));
    let mut bytes = [0; 5_000];
    assert!((1..5_000).contains(&file.read_at(&mut bytes, 0).unwrap()));
    file.read_exact_at(&mut bytes, 0).unwrap();
    assert_eq!(bytes, [1; 5_000]);
}

#[test]
fn a_full_disk_stops_a_write_in_the_middle_until_space_is_freed() {
    let (disk, file) = with_file();
    disk.set_capacity(2 * PAGE as u64);
    file.write_all_at(&[1; 100], 0).unwrap();
    let error = file.write_all_at(&[2; 3 * PAGE], 100).unwrap_err();
    assert_eq!((error.kind(), error.raw_os_error()), (ErrorKind::StorageFull, Some(28)));
    assert_eq!(file.len().unwrap(), 2 * PAGE as u64, "the part that fit was written");
    let other = Path::new("/d/b");
    assert_eq!(disk.open(other, &CREATE).err().unwrap().kind(), ErrorKind::StorageFull);
    assert_eq!(disk.create_dir_all(other).unwrap_err().kind(), ErrorKind::StorageFull);

    disk.remove_file(Path::new("/d/a")).unwrap();
    assert_eq!(disk.space(other.parent().unwrap()).unwrap().0, 0, "the file is still open");
    drop(file);
    let file = disk.open(other, &CREATE).unwrap();
    file.write_all_at(&[3; 2 * PAGE], 0).unwrap();
    assert!(file.write_all_at(&[3; 10], 2 * PAGE as u64).is_err());
    disk.set_capacity(3 * PAGE as u64);
    file.write_all_at(&[3; 10], 2 * PAGE as u64).unwrap();
}

#[test]
fn a_failed_allocation_may_leave_a_part() {
    let (disk, file) = with_file();
    disk.set_capacity(10 * PAGE as u64);
    let mut lens = std::collections::BTreeSet::new();
    for _ in 0..20 {
        file.set_len(0).unwrap();
        assert_eq!(file.allocate(11 * PAGE as u64).unwrap_err().kind(), ErrorKind::StorageFull);
        lens.insert(file.len().unwrap());
    }
    assert!(lens.len() > 10 && lens.iter().all(|len| *len <= 10 * PAGE as u64), "{lens:?}");
    file.allocate(10 * PAGE as u64).unwrap();
}

#[test]
fn a_process_cannot_exceed_its_limit_of_open_files() {
    let (disk, file) = with_file();
    disk.set_open_files_max(2);
    let lock = disk.lock(Path::new("/d/lock")).unwrap();
    let refused = |error: Option<std::io::Error>| error.and_then(|error| error.raw_os_error());
    let open = || disk.open(Path::new("/d/a"), &OpenOptions::read_only());
    assert_eq!(refused(open().err()), Some(24));
    assert_eq!(refused(disk.read_dir(Path::new("/d")).err()), Some(24));
    assert_eq!(refused(disk.sync_dir(Path::new("/d")).err()), Some(24));
    assert!(disk.metadata(Path::new("/d/a")).is_ok(), "needs no file");
    drop(file);
    let second = open().unwrap();
    assert_eq!(refused(open().err()), Some(24));
    drop(lock);
    assert!(open().is_ok() && second.is_empty().unwrap());
}
