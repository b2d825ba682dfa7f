//! Random damage and manual changes to the files of a stopped node, as disks and operators cause them.

use super::*;

/// Damages, moves or removes a folder or a file. Returns a description of what it did. `backup` is the disk at an earlier time.
pub(super) fn damage_something(disk: &SimDisk, backup: &SimDisk, random: &mut Random) -> String {
    let folders = folders(disk);
    let Some(folder) = pick(&folders, random) else { return "none".to_owned() };
    let name = folder.file_name().unwrap();
    let root = folder.parent().unwrap();
    let other = Path::new(ROOTS[usize::from(root == Path::new("/a"))]).join(name);
    let is_free = !disk.try_exists(&other).unwrap();
    let has_backup = backup.try_exists(folder).unwrap();
    let kind = random.below(26);
    match kind {
        0 => disk.remove_dir_all(folder).unwrap(),
        1..4 if is_free => disk.rename(folder, &other).unwrap(),
        4 if is_free => copy((disk, folder), (disk, &other)),
        5 | 6 if has_backup => {
            disk.remove_dir_all(folder).unwrap();
            copy((backup, folder), (disk, if kind == 5 && is_free { &other } else { folder }));
        }
        7 if has_backup => copy((backup, folder), (disk, folder)),
        8 => copy((disk, folder), (disk, &root.join("v-0"))),
        9 => disk.create_dir_all(&root.join("w-0")).unwrap(),
        10 => {
            let path = folder.join("partition.metadata");
            let bytes = disk.read_file_if_any(&path, 1 << 12).unwrap().unwrap_or_default();
            let text = String::from_utf8_lossy(&bytes);
            let kept = text.lines().take(2 * random.below(2) as usize);
            disk.replace_file(&path, kept.collect::<Vec<_>>().join("\n").as_bytes()).unwrap();
        }
        11 => {
            let names = ["ottla.checkpoint", "wal/epoch", "ottla.run"];
            let path = root.join(pick(&names, random).unwrap());
            if disk.try_exists(&path).unwrap() {
                disk.flip_bit(&path, random.below(24), 1).unwrap();
            }
        }
        _ => return damage_file(disk, folder, random),
    }
    format!("{kind} on {}", folder.display())
}

fn damage_file(disk: &SimDisk, folder: &Path, random: &mut Random) -> String {
    let kind = random.below(12);
    let files = files(disk, folder, if kind == 0 { "index" } else { ".log" });
    let Some(path) = pick(&files, random) else { return "none".to_owned() };
    let mut bytes = disk.read_file(path, 1 << 20).unwrap();
    let at = random.below(bytes.len().max(1) as u64) as usize;
    match kind {
        1 => bytes.truncate(at),
        2 if !bytes.is_empty() => bytes[at] ^= 4,
        3 => bytes.extend(disk.read_file(pick(&files, random).unwrap(), 1 << 20).unwrap()),
        4 => files.iter().filter(|one| *one <= path).for_each(|one| disk.remove_file(one).unwrap()),
        5 => files.iter().filter(|one| *one >= path).for_each(|one| disk.remove_file(one).unwrap()),
        _ => disk.remove_file(path).unwrap(),
    }
    if (1..4).contains(&kind) {
        disk.replace_file(path, &bytes).unwrap();
    }
    format!("{kind} on {}", path.display())
}

/// Copies the segments of `before` back, into the folder that their partition has now.
pub(super) fn put_back(before: &SimDisk, disk: &SimDisk) {
    let now = folders(disk);
    for folder in folders(before) {
        match now.iter().find(|one| one.file_name() == folder.file_name()) {
            Some(to) => {
                for path in files(before, &folder, ".log") {
                    let bytes = before.read_file(&path, 1 << 20).unwrap();
                    let path = to.join(path.file_name().unwrap());
                    if disk.metadata(&path).map_or(0, |found| found.len) < bytes.len() as u64 {
                        disk.replace_file(&path, &bytes).unwrap();
                    }
                }
            }
            None => copy((before, &folder), (disk, &folder)),
        }
    }
}

fn copy(from: (&SimDisk, &Path), to: (&SimDisk, &Path)) {
    copy_folder((from.0, from.1.to_str().unwrap()), (to.0, to.1.to_str().unwrap()));
}

/// The folders of all partitions except the metadata log.
fn folders(disk: &SimDisk) -> Vec<PathBuf> {
    let mut all = ROOTS.map(|root| files(disk, Path::new(root), "-0")).concat();
    all.retain(|folder| !folder.ends_with("__cluster_metadata-0"));
    all
}

fn files(disk: &SimDisk, folder: &Path, suffix: &str) -> Vec<PathBuf> {
    let entries = disk.read_dir(folder).unwrap();
    let named = entries.iter().filter(|entry| entry.name.ends_with(suffix));
    named.map(|entry| folder.join(&entry.name)).collect()
}

fn pick<'a, T>(all: &'a [T], random: &mut Random) -> Option<&'a T> {
    all.get(random.below(all.len().max(1) as u64) as usize)
}
