//! Disk space of a data directory. Clients may not fill the disk completely: on a full disk the node must still be able
//! to start, write a checkpoint, delete records and commit offsets.
//!
//! The file `wal/reserve` keeps this space from other programs too. The node removes the file if one of its own writes
//! finds the disk full, or if recovery has little space. It creates the file again once there is enough space.
//!
//! This space, and the file that holds it, are called the *reserve*.

use std::path::{Path, PathBuf};

use ottla_env::{Disk, File, Metadata, OpenOptions};

use crate::options::DataDirOptions;
use crate::write::checkpoint::FILE_NAME;
use crate::write::wal::{FoundGroup, SPARE, WalFile};

/// Name of the reserve's file in the folder of the write-ahead log.
const RESERVE: &str = "reserve";
/// After the disk was too full, clients may append again once the space that is free for them exceeds the reserve's size divided by
/// this.
const RETURN_PARTS: u64 = 2;
/// The write-ahead log may be configured larger than the disk. So the space that is kept free for its growth is at most the size of
/// the disk divided by this.
const GROWTH_PARTS: u64 = 4;

/// Measures the free space and decides how much of it clients may use.
pub(crate) struct Space {
    root: PathBuf,
    reserve: PathBuf,
    reserve_bytes: u64,
    wal_cap_bytes: u64,
    has_reserve: bool,
    is_short: bool,
    /// The free and the total bytes of the disk at the last measurement. `None` if the disk does not report them.
    pub(crate) measured: Option<(u64, u64)>,
}

/// Disk space that the directory still needs for data that it has accepted.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Needs {
    /// Bytes in the write-ahead log that are not in segments yet.
    pub(crate) unflushed: u64,
    /// Size of all files of the write-ahead log.
    pub(crate) wal_bytes: u64,
}

impl Needs {
    /// The bytes that must stay free on a disk with `total` bytes.
    fn bytes(&self, wal_cap_bytes: u64, total: u64) -> u64 {
        let growth = wal_cap_bytes.min(total / GROWTH_PARTS).saturating_sub(self.wal_bytes);
        self.unflushed + growth
    }
}

/// Whether the log cleaner may write `bytes`. Clients must still be able to append then, also if the reserve has to be
/// made again.
pub(crate) fn has_room_to_clean<D: Disk>(
    disk: &D,
    options: &DataDirOptions,
    needs: Needs,
    bytes: u64,
) -> bool {
    // If the disk does not report its free space, only a failed write shows that it is full.
    let Ok((free, total)) = disk.space(&options.path) else { return true };
    let kept = needs.bytes(options.wal_cap_bytes, total) + 2 * options.reserve_bytes;
    free.saturating_sub(kept) > bytes
}

impl Space {
    pub(crate) fn new<D: Disk>(disk: &D, options: &DataDirOptions) -> Space {
        let reserve = options.path.join("wal").join(RESERVE);
        let is_whole = |found: Metadata| found.len == options.reserve_bytes;
        Space {
            root: options.path.clone(),
            has_reserve: disk.metadata(&reserve).is_ok_and(is_whole),
            reserve,
            reserve_bytes: options.reserve_bytes,
            wal_cap_bytes: options.wal_cap_bytes,
            is_short: false,
            measured: None,
        }
    }

    /// Measures the free space, and creates the reserve if there is enough. Returns how many bytes clients may append,
    /// or `None` if they may append nothing.
    pub(crate) fn measure<D: Disk>(&mut self, disk: &D, needs: Needs) -> Option<u64> {
        self.measured = disk.space(&self.root).ok();
        // If the disk does not report its free space, clients may append until a write fails.
        let Some((free, total)) = self.measured else { return Some(u64::MAX) };
        let own = needs.bytes(self.wal_cap_bytes, total);
        if !self.has_reserve && free > own + 2 * self.reserve_bytes {
            self.has_reserve = create_reserve(disk, &self.reserve, self.reserve_bytes);
        }
        let kept = if self.has_reserve { 0 } else { self.reserve_bytes };
        let margin = if self.is_short { self.reserve_bytes / RETURN_PARTS } else { 0 };
        let room = free.saturating_sub(own + kept);
        self.is_short = room <= margin;
        (!self.is_short).then_some(room)
    }

    /// Whether clients may append nothing, according to the last measurement.
    pub(crate) fn is_short(&self) -> bool {
        self.is_short
    }

    /// Removes the reserve, because a write of the node needs its space.
    pub(crate) fn remove_reserve<D: Disk>(&mut self, disk: &D) {
        // A former process may have created the file, so try it in any case.
        let _gone = disk.remove_file(&self.reserve);
        self.has_reserve = false;
    }
}

fn create_reserve<D: Disk>(disk: &D, path: &Path, bytes: u64) -> bool {
    let options = OpenOptions { truncate: true, ..OpenOptions::read_write_create() };
    let made = disk.open(path, &options).and_then(|file| file.reserve(bytes));
    if made.is_err() {
        let _gone = disk.remove_file(path);
    }
    made.is_ok()
}

/// Frees space for recovery on a full disk. Removes the reserve, temporary files, and the WAL files that lie wholly below
/// `from_lsn`. Truncates the other WAL files after their last WAL group. `groups` must have all WAL groups above `from_lsn`.
pub(crate) fn clear_for_start<D: Disk>(
    disk: &D,
    options: &DataDirOptions,
    files: &[WalFile],
    groups: &[FoundGroup],
    from_lsn: u64,
) {
    let root = &options.path;
    if disk.space(root).is_ok_and(|(free, _)| free > 2 * options.reserve_bytes) {
        return;
    }
    // Errors are ignored: the files only take space.
    let wal = root.join("wal");
    let unfinished = ["tmp", "copy.tmp"].map(|ending| root.join(format!("{FILE_NAME}.{ending}")));
    for path in [wal.join(RESERVE), wal.join(SPARE)].into_iter().chain(unfinished) {
        let _gone = disk.remove_file(&path);
    }
    for (at, file) in files.iter().enumerate() {
        if files.get(at + 1).is_some_and(|next| next.start_lsn <= from_lsn) {
            let _gone = disk.remove_file(&file.path);
            continue;
        }
        let ends = groups.iter().filter(|group| group.file == at).map(FoundGroup::end);
        let file = disk.open(&file.path, &OpenOptions::read_write());
        let _cut = file.and_then(|file| file.set_len(ends.max().unwrap_or(0)));
    }
}
