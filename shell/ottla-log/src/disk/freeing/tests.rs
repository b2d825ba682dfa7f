//! Goal: disk space is freed in steps, and neither an open reader nor a hard link loses a byte.

use std::path::Path;

use ottla_env::sim::SimDisk;
use ottla_env::{Disk, File, OpenOptions};

use super::{Freeing, FreeingStep, ROOM_MIN, STEP_BYTES};

const PAGE: u64 = 4096;

/// A disk with two files, each of two steps plus one page. At most one unlinked file may stay open.
fn two_files() -> (SimDisk, Freeing<SimDisk>) {
    let disk = SimDisk::new(1);
    disk.create_dir_all(Path::new("/t")).unwrap();
    for path in ["/t/a", "/t/b"] {
        let file = disk.open(Path::new(path), &OpenOptions::read_write_create()).unwrap();
        file.write_all_at(&vec![7; (2 * STEP_BYTES + PAGE) as usize], 0).unwrap();
    }
    let freeing = Freeing::new(disk.clone(), 8);
    assert!(!freeing.note_room(ROOM_MIN));
    (disk, freeing)
}

/// The bytes in use after each step, until no step frees any.
fn steps(disk: &SimDisk, freeing: &Freeing<SimDisk>) -> Vec<u64> {
    let step = || {
        // The simulated disk allows the truncation only once the unlink is durable.
        let _gone = disk.sync_dir(Path::new("/t"));
        matches!(freeing.step().unwrap(), FreeingStep::Freed(_)).then(|| disk.used_bytes())
    };
    std::iter::from_fn(step).take(20).collect()
}

#[test]
fn a_folder_goes_in_steps_that_end_at_whole_pieces_of_the_page_cache() {
    let (disk, freeing) = two_files();
    freeing.add_folders(vec!["/t".into(), "/gone".into()]);
    assert_eq!([freeing.begin(), freeing.begin()], [true, false]);
    let step = STEP_BYTES;
    let file = 2 * STEP_BYTES + PAGE;
    let expected = [2 * file, file + 2 * step, file + step, file, file, 2 * step, step, 0, 0, 0];
    assert_eq!(steps(&disk, &freeing), expected);
    assert!(!disk.try_exists(Path::new("/t")).unwrap() && !freeing.is_busy());
}

#[test]
fn a_file_waits_for_its_reader_and_one_beyond_the_limit_goes_at_once() {
    let (disk, freeing) = two_files();
    let reader = disk.open(Path::new("/t/a"), &OpenOptions::read_only()).unwrap();
    for path in ["/t/a", "/t/b", "/t/none"] {
        freeing.remove_file(Path::new(path)).unwrap();
    }
    assert_eq!(disk.read_dir(Path::new("/t")).unwrap(), []);
    assert_eq!((steps(&disk, &freeing), freeing.step().unwrap()), (vec![], FreeingStep::Waits));
    assert_eq!([reader.len().unwrap(), disk.used_bytes()], [2 * STEP_BYTES + PAGE; 2]);
    drop(reader);
    assert_eq!(steps(&disk, &freeing), [2 * STEP_BYTES, STEP_BYTES, 0]);
}

#[test]
fn a_disk_with_little_room_gets_its_space_at_once() {
    let (disk, freeing) = two_files();
    freeing.remove_file(Path::new("/t/a")).unwrap();
    assert!(freeing.note_room(ROOM_MIN - 1));
    freeing.remove_file(Path::new("/t/b")).unwrap();
    assert_eq!((disk.used_bytes(), freeing.is_busy()), (0, false));
}

#[test]
#[allow(clippy::disallowed_methods)]
fn a_hard_link_and_a_reader_on_a_real_disk_keep_their_bytes() {
    let disk = ottla_env::os::OsDisk;
    let root = std::env::temp_dir().join(format!("ottla-hard-link-{}", std::process::id()));
    let folder = root.join("deleted");
    let link = root.join("backup.log");
    disk.create_dir_all(&folder).unwrap();
    for name in ["linked", "read"] {
        let file = disk.open(&folder.join(name), &OpenOptions::read_write_create()).unwrap();
        file.set_len(STEP_BYTES + 5).unwrap();
    }
    std::fs::hard_link(folder.join("linked"), &link).unwrap();
    let reader = disk.open(&folder.join("read"), &OpenOptions::read_only()).unwrap();
    let freeing = Freeing::new(disk, 64);
    freeing.note_room(ROOM_MIN);
    freeing.add_folders(vec![folder.clone()]);
    while let FreeingStep::Freed(_) = freeing.step().unwrap() {}
    let lengths = [disk.metadata(&link).unwrap().len, reader.len().unwrap()];
    let is_there = disk.try_exists(&folder).unwrap();
    disk.remove_dir_all(&root).unwrap();
    assert_eq!((is_there, lengths), (false, [STEP_BYTES + 5; 2]));
}
