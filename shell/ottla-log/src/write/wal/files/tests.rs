//! Tests the number, the sizes and the recycling of the write-ahead log's files.

use std::path::{Path, PathBuf};

use ottla_env::buffer::AlignedBuffer;
use ottla_env::sim::{Call, DiskFault, Errno, LossPlan, SimDisk};
use ottla_env::{Disk, FileKind};

use super::{WalFiles, allocate};
use crate::error::DiskError;
use crate::options::FlushMode;
use crate::write::wal::newest::list_notes;

const FILE: u64 = 1 << 20;
const SHORT: u64 = FILE / 16;
const PAGE: usize = 4096;

fn sizes(disk: &SimDisk) -> Vec<u64> {
    let mut found: Vec<_> = disk.read_dir(Path::new("/wal")).unwrap();
    found.retain(|entry| entry.kind == FileKind::File);
    found.sort_by(|a, b| a.name.cmp(&b.name));
    let path = |name: &String| PathBuf::from("/wal").join(name);
    found.iter().map(|entry| disk.metadata(&path(&entry.name)).unwrap().len).collect()
}

fn new(disk: &SimDisk) -> WalFiles<SimDisk> {
    disk.create_dir_all(Path::new("/wal")).unwrap();
    WalFiles::new(disk.clone(), Path::new("/wal"), FlushMode::None, FILE, 4)
}

/// Goal: a node with little load writes few zeroes. Each new file is larger than the one before it, and is prepared when
/// that one is half full.
#[test]
fn files_grow_with_the_load() {
    let disk = SimDisk::new(1);
    let mut files = new(&disk);
    assert!(!files.wants_spare(), "no file is prepared before the first write");
    let mut made = vec![SHORT];
    for page in 0..FILE / PAGE as u64 * 2 {
        files.write(&[1; PAGE], page * 4000).unwrap();
        if files.wants_spare() {
            let (spare, bytes) = files.spare();
            allocate(&disk, &spare, bytes, true).unwrap();
            files.add_spare(spare, bytes);
            made.push(bytes);
        }
    }
    // The last one is a spare.
    assert_eq!(made, [SHORT, 4 * SHORT, FILE, FILE, FILE]);
    assert_eq!((sizes(&disk), files.total_bytes()), (made.clone(), made.iter().sum()));
    // A log of this size recycles no short file.
    files.recycle((SHORT + 4 * SHORT) / PAGE as u64 * 4000).unwrap();
    assert_eq!(files.total_bytes(), 3 * FILE);
}

/// Goal: a log with little load lives on its second and third file, and so needs no second file of the full size.
#[test]
fn a_quiet_log_recycles_its_second_file() {
    let disk = SimDisk::new(1);
    let mut files = new(&disk);
    let pages = (SHORT + 4 * SHORT) / PAGE as u64;
    (0..=pages).for_each(|page| files.write(&[1; PAGE], page * 4000).unwrap());
    files.recycle(pages * 4000).unwrap();
    assert_eq!(sizes(&disk), [4 * SHORT, FILE]);
}

/// Goal: a new file has room for a write that is larger than the usual files.
#[test]
fn a_file_has_room_for_a_large_group() {
    let disk = SimDisk::new(1);
    let mut files = new(&disk);
    let group = vec![1; SHORT as usize + PAGE];
    files.write(&group, 0).unwrap();
    assert_eq!(sizes(&disk), [SHORT + PAGE as u64]);
    files.write(&vec![1; 2 * FILE as usize], 70_000).unwrap();
    assert_eq!(sizes(&disk), [SHORT + PAGE as u64, 2 * FILE]);
}

/// Goal: files of usual sizes from earlier WAL epochs are recycled, and others are removed.
#[test]
fn files_of_an_earlier_wal_epoch_are_recycled() {
    let disk = SimDisk::new(1);
    let mut files = new(&disk);
    let lengths = [SHORT, FILE, 2 * FILE, SHORT - PAGE as u64, SHORT + 64];
    let made = lengths.iter().enumerate().map(|(at, length)| {
        let path = PathBuf::from("/wal").join(super::file_name(at as u64));
        allocate(&disk, &path, *length, true).unwrap();
        path
    });
    files.adopt(made.collect()).unwrap();
    assert_eq!(sizes(&disk), [SHORT, FILE]);
    files.write(&[1; PAGE], 9_000).unwrap();
    assert_eq!(files.used_bytes(), FILE);
}

/// Goal: a file in use is never removed or recycled. Here a free file has the name of the next one, but is too short for the first
/// write, so a new file replaces it under the same name.
#[test]
fn a_file_in_use_never_counts_as_free() {
    for lengths in [&[SHORT][..], &[SHORT, FILE]] {
        let disk = SimDisk::new(1);
        let mut files = new(&disk);
        let made = lengths.iter().zip([9_000, 5]).map(|(length, lsn)| {
            let path = PathBuf::from("/wal").join(super::file_name(lsn));
            allocate(&disk, &path, *length, true).unwrap();
            path
        });
        files.adopt(made.collect()).unwrap();
        files.write(&vec![1; SHORT as usize + PAGE], 9_000).unwrap();
        files.shed();
        assert_eq!(sizes(&disk), [files.used_bytes()], "{lengths:?}");
    }
}

/// Goal: if the next file cannot be created and a checkpoint frees the newest one, the marker that names it is removed too. A
/// leftover marker would make the next start fail.
#[test]
fn the_marker_is_removed_with_the_last_file() {
    let noted = |disk: &SimDisk| -> Vec<u64> {
        list_notes(disk, Path::new("/wal")).unwrap().iter().map(|note| note.start_lsn).collect()
    };
    let disk = SimDisk::new(1);
    let mut files = new(&disk).noting(1);
    disk.sync_dir(Path::new("/")).unwrap();
    files.write(&vec![1; SHORT as usize], 0).unwrap();
    disk.sync_dir(Path::new("/wal")).unwrap();
    // Allocating the full-size file fails, and then the short fallback too.
    disk.plan(DiskFault::new(Errno::NoSpace).on(&[Call::Allocate]).times(2));
    files.write(&[1; PAGE], SHORT).unwrap_err();
    files.recycle(SHORT - 1).unwrap();
    assert_eq!(noted(&disk), [0], "the file is still needed");
    files.recycle(SHORT).unwrap();
    files.shed();
    assert_eq!((sizes(&disk), noted(&disk.after(&LossPlan::lose_all()))), (vec![], vec![]));
    files.write(&[1; PAGE], SHORT).unwrap();
    assert_eq!(noted(&disk), [SHORT]);
}

/// A synced log whose second file is only reserved, and has one page of entries. Returns the position of the next write too.
fn outrun(disk: &SimDisk) -> (WalFiles<SimDisk>, u64) {
    disk.create_dir_all(Path::new("/wal")).unwrap();
    let mut files = WalFiles::new(disk.clone(), Path::new("/wal"), FlushMode::Wal, FILE, 4);
    let pages = SHORT / PAGE as u64;
    for page in 0..=pages {
        write_page(&mut files, page * 4000).unwrap();
        assert_eq!(files.lacks_zeroes(), page == pages);
    }
    (files, (pages + 1) * 4000)
}

fn write_page(files: &mut WalFiles<SimDisk>, lsn: u64) -> Result<(), DiskError> {
    files.write(&AlignedBuffer::zeroed(PAGE), lsn)
}

fn add_spare(disk: &SimDisk, files: &mut WalFiles<SimDisk>) {
    assert!(files.wants_spare());
    let (spare, bytes) = files.spare();
    allocate(disk, &spare, bytes, true).unwrap();
    files.add_spare(spare, bytes);
    assert!(!files.wants_spare());
}

#[test]
fn a_spare_replaces_a_file_without_zeroes() {
    let disk = SimDisk::new(1);
    let (mut files, lsn) = outrun(&disk);
    add_spare(&disk, &mut files);
    write_page(&mut files, lsn).unwrap();
    assert!(!files.lacks_zeroes() && !files.wants_spare());
    files.recycle(lsn).unwrap();
    assert_eq!(sizes(&disk), [FILE], "the replaced file is not used again");
}

#[test]
fn large_writes_fill_a_file_without_zeroes_so_that_it_is_recycled() {
    let disk = SimDisk::new(1);
    let (mut files, mut lsn) = outrun(&disk);
    let mut write_pages = |files: &mut WalFiles<SimDisk>, pages: usize| {
        files.write(&AlignedBuffer::zeroed(pages * PAGE), lsn).unwrap();
        lsn += pages as u64 * 4000;
    };
    write_pages(&mut files, 32);
    add_spare(&disk, &mut files);
    while files.lacks_zeroes() {
        write_pages(&mut files, 9);
    }
    files.recycle(lsn).unwrap();
    assert_eq!(sizes(&disk), [4 * SHORT, FILE]);
}

/// Goal: after a restart, no light load stays in a file that lacks zeroes. Recovery has read the files into the page cache.
#[test]
#[cfg(target_os = "linux")]
#[allow(clippy::disallowed_methods)]
fn only_written_files_are_adopted_from_a_real_disk() {
    use ottla_env::{File, OpenOptions};

    let disk = ottla_env::os::OsDisk;
    let folder = std::env::temp_dir().join(format!("ottla-adopt-{}", std::process::id()));
    disk.create_dir_all(&folder).unwrap();
    let paths = [FILE, FILE / 2, FILE - PAGE as u64].map(|written| {
        let path = folder.join(super::file_name(written));
        allocate(&disk, &path, FILE, false).unwrap();
        let file = disk.open(&path, &OpenOptions::read_write()).unwrap();
        file.write_all_at(&vec![1; written as usize], 0).unwrap();
        file.sync_all().unwrap();
        disk.read_file(&path, FILE).unwrap();
        path
    });
    WalFiles::new(disk, &folder, FlushMode::Wal, FILE, 4).adopt(paths.to_vec()).unwrap();
    let kept = paths.map(|path| disk.try_exists(&path).unwrap());
    disk.remove_dir_all(&folder).unwrap();
    assert_eq!(kept, [true, false, true]);
}

#[test]
fn a_failed_write_is_repeated_in_the_replaced_file() {
    let disk = SimDisk::new(1);
    let (mut files, lsn) = outrun(&disk);
    disk.plan(DiskFault::new(Errno::NoSpace).on(&[Call::Write]).times(1));
    write_page(&mut files, lsn).unwrap_err();
    add_spare(&disk, &mut files);
    write_page(&mut files, lsn).unwrap();
    assert!(files.lacks_zeroes());
    write_page(&mut files, lsn + 4000).unwrap();
    assert!(!files.lacks_zeroes());
}

#[test]
fn a_log_that_gets_no_spare_lives_on_the_files_that_it_has_filled() {
    let disk = SimDisk::new(1);
    let (mut files, mut lsn) = outrun(&disk);
    // The log gets three files of entries between two checkpoints.
    let slow_writes = [(); 6].map(|()| {
        let mut slow_writes = 0;
        for _ in 0..3 * FILE as usize / PAGE {
            write_page(&mut files, lsn).unwrap();
            lsn += 4000;
            slow_writes += u32::from(files.lacks_zeroes());
        }
        files.recycle(lsn).unwrap();
        slow_writes
    });
    assert!(slow_writes[0] > 0 && slow_writes[3..] == [0; 3], "{slow_writes:?}");
}
