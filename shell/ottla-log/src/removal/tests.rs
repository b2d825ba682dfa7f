//! Goal: a removal frees space in steps, and harms no file outside its folder.

use std::path::Path;

use ottla_env::sim::SimDisk;
use ottla_env::{Disk, File, OpenOptions};

use super::{STEP_BYTES, free_some, leftovers};

#[test]
fn a_large_folder_is_removed_in_steps() {
    let disk = SimDisk::new(1);
    let folder = Path::new("/data/t-0.0123456789abcdef0123456789abcdef-delete");
    disk.create_dir_all(folder).unwrap();
    disk.create_dir_all(Path::new("/data/t-0")).unwrap();
    for (name, bytes) in [("a.log", 2 * STEP_BYTES + 5), ("b.log", 10), ("c.log", 10)] {
        let file = disk.open(&folder.join(name), &OpenOptions::read_write_create()).unwrap();
        file.set_len(bytes).unwrap();
    }
    assert_eq!(leftovers(&disk, Path::new("/data")).unwrap(), [folder]);
    let steps = (0..9).position(|_| !free_some(&disk, folder).unwrap());
    assert_eq!(steps, Some(3), "three steps leave so little that the fourth removes the folder");
    assert_eq!(leftovers(&disk, Path::new("/data")).unwrap(), [""; 0].map(Path::new));
    assert!(!free_some(&disk, folder).unwrap());
}

/// Goal: an answer that waits in a socket keeps its bytes. It shares the pages of the file, and a cut within one would
/// change them.
#[test]
fn a_file_is_cut_only_between_pieces_of_the_page_cache() {
    let disk = SimDisk::new(1);
    let (folder, path) = (Path::new("/deleted"), Path::new("/deleted/a.log"));
    disk.create_dir_all(folder).unwrap();
    let file = disk.open(path, &OpenOptions::read_write_create()).unwrap();
    file.set_len(STEP_BYTES + 785_705).unwrap();
    assert!(free_some(&disk, folder).unwrap());
    let left = disk.metadata(path).unwrap().len;
    assert!(left <= STEP_BYTES && left.is_multiple_of(2 << 20), "{left} bytes are left");
}

#[test]
#[allow(clippy::disallowed_methods)]
fn a_hard_link_keeps_its_bytes() {
    let disk = ottla_env::os::OsDisk;
    let root = std::env::temp_dir().join(format!("ottla-hard-link-{}", std::process::id()));
    let (folder, link) = (root.join("deleted"), root.join("backup.log"));
    disk.create_dir_all(&folder).unwrap();
    let file = disk.open(&folder.join("a.log"), &OpenOptions::read_write_create()).unwrap();
    file.set_len(STEP_BYTES + 5).unwrap();
    std::fs::hard_link(folder.join("a.log"), &link).unwrap();
    while free_some(&disk, &folder).unwrap() {}
    let left = (disk.try_exists(&folder).unwrap(), disk.metadata(&link).unwrap().len);
    disk.remove_dir_all(&root).unwrap();
    assert_eq!(left, (false, STEP_BYTES + 5));
}
