//! The cases ("cells") of the damage tests, and the code that damages a file for each case.

use std::collections::BTreeSet;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::time::Duration;

use ottla_env::sim::{Call, DiskFault, Errno, LossPlan, SimDisk, SimEnv};
use ottla_env::{Disk, Env, File, OpenOptions};
use ottla_protocol::records::batches;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum DamagedFile {
    SealedSegment,
    ActiveSegment,
    OffsetIndex,
    TimeIndex,
    WriteAheadLog,
    MetadataSegment,
    MetadataSnapshot,
    Named(&'static str),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Damage {
    HeaderBit,
    BodyBit,
    ZeroedPage,
    CutShort,
    Gone,
    Unreadable,
}

/// The replica whose files are damaged. Each node is also a voter of the metadata quorum.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum DamagedPlace {
    Leader,
    Follower,
    OnlyCopy,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Moment {
    Running,
    Stopped,
    Killed,
}

#[derive(Debug, Clone, Copy)]
pub(super) struct Cell {
    pub(super) file: DamagedFile,
    pub(super) harm: Damage,
    pub(super) place: DamagedPlace,
    pub(super) moment: Moment,
}

/// A damaged file, and the offsets of the partition that were in its damaged bytes.
pub(super) struct Struck {
    pub(super) offsets: BTreeSet<i64>,
}

const FILES: [DamagedFile; 15] = [
    DamagedFile::SealedSegment,
    DamagedFile::ActiveSegment,
    DamagedFile::OffsetIndex,
    DamagedFile::TimeIndex,
    DamagedFile::WriteAheadLog,
    DamagedFile::MetadataSegment,
    DamagedFile::MetadataSnapshot,
    DamagedFile::Named("ottla.checkpoint"),
    DamagedFile::Named("ottla.checkpoint.copy"),
    DamagedFile::Named("wal/epoch"),
    DamagedFile::Named("ottla.manifest"),
    DamagedFile::Named("ottla.run"),
    DamagedFile::Named("meta.properties"),
    DamagedFile::Named("t-0/partition.metadata"),
    DamagedFile::Named("__cluster_metadata-0/quorum-state"),
];
const PAGE: usize = 4096;

impl Cell {
    pub(super) fn all() -> impl Iterator<Item = Cell> {
        use Damage::{BodyBit, CutShort, Gone, HeaderBit, Unreadable, ZeroedPage};
        let harms = [HeaderBit, BodyBit, ZeroedPage, CutShort, Gone, Unreadable];
        let places = [DamagedPlace::Leader, DamagedPlace::Follower, DamagedPlace::OnlyCopy];
        let moments = [Moment::Running, Moment::Stopped, Moment::Killed];
        let pairs = FILES.into_iter().flat_map(move |file| harms.map(|harm| (file, harm)));
        let triples = pairs.flat_map(move |(file, harm)| places.map(|place| (file, harm, place)));
        triples.flat_map(move |(file, harm, place)| {
            moments.map(|moment| Cell { file, harm, place, moment })
        })
    }

    fn path(self, disk: &SimDisk) -> PathBuf {
        let listed = |folder: &str, suffix: &str| -> Vec<PathBuf> {
            let folder = Path::new("/data").join(folder);
            let paths =
                disk.read_dir(&folder).unwrap().into_iter().map(|entry| folder.join(entry.name));
            paths.filter(|path| path.extension().is_some_and(|own| own == suffix)).collect()
        };
        let last = |folder, suffix| {
            let is_used = |path: &PathBuf| disk.metadata(path).unwrap().len > 0;
            listed(folder, suffix).into_iter().rfind(is_used).expect("the node has such a file")
        };
        match self.file {
            DamagedFile::SealedSegment => listed("t-0", "log").remove(1),
            DamagedFile::ActiveSegment => last("t-0", "log"),
            DamagedFile::OffsetIndex => listed("t-0", "index").remove(1),
            DamagedFile::TimeIndex => listed("t-0", "timeindex").remove(1),
            DamagedFile::WriteAheadLog => last("wal", "wal"),
            DamagedFile::MetadataSegment => last("__cluster_metadata-0", "log"),
            DamagedFile::MetadataSnapshot => last("__cluster_metadata-0", "checkpoint"),
            DamagedFile::Named(name) => Path::new("/data").join(name),
        }
    }

    pub(super) fn strike(self, env: &SimEnv, disk: &SimDisk) -> Struck {
        let path = self.path(disk);
        let bytes = disk.read_file(&path, u64::MAX).unwrap();
        // A file of the write-ahead log is preallocated, so only the part before its trailing zeroes has entries.
        let len = match self.file {
            DamagedFile::WriteAheadLog => {
                bytes.iter().rposition(|byte| *byte != 0).map_or(PAGE, |last| last + 1)
            }
            _ => bytes.len(),
        };
        let middle = len / 2;
        let page = len / 2 / PAGE * PAGE;
        let file = disk.open(&path, &OpenOptions::read_write_create()).unwrap();
        let zero = |bytes: Range<usize>| {
            file.write_all_at(&vec![0; bytes.len()], bytes.start as u64).map(|()| bytes)
        };
        let flip = |byte: usize| disk.flip_bit(&path, byte as u64, 1).map(|()| byte..byte + 1);
        let harmed = match self.harm {
            Damage::HeaderBit => flip(7.min(len - 1)),
            Damage::BodyBit => flip(middle + len / 30),
            Damage::ZeroedPage => zero(page..len.min(page + PAGE)),
            Damage::CutShort => file.set_len(middle as u64).map(|()| middle..len),
            Damage::Gone => disk.remove_file(&path).map(|()| 0..len),
            Damage::Unreadable => zero(0..len),
        };
        let harmed = harmed.unwrap();
        let mut offsets = BTreeSet::new();
        let mut start = 0;
        if self.harm == Damage::Unreadable {
            fail_reads_until_written(env, disk, &path);
        }
        if matches!(self.file, DamagedFile::SealedSegment | DamagedFile::ActiveSegment) {
            for (header, batch) in batches(&bytes.into()).map_while(Result::ok) {
                if start < harmed.end && harmed.start < start + batch.len() {
                    offsets.insert(header.base_offset);
                }
                start += batch.len();
            }
        }
        Struck { offsets }
    }
}

/// Simulates a bad sector: reads of the file fail until it is written again, which makes a disk remap the sector.
fn fail_reads_until_written(env: &SimEnv, disk: &SimDisk, path: &Path) {
    // A fault applies to every path that contains its text, and the first match wins. This harmless fault therefore shields the
    // file's second copy from the error below.
    disk.plan(DiskFault::short().at(&format!("{}.copy", path.display())).times(u64::MAX));
    let fault = DiskFault::new(Errno::InputOutput).on(&[Call::Read]).at(path.to_str().unwrap());
    // A starting node reads `meta.properties` again right after replacing it. A timer would end the fault too late, so the
    // rename ends it.
    let fault = if path.ends_with("meta.properties") { fault.until(Call::Rename) } else { fault };
    disk.plan(fault.times(u64::MAX));
    let clock = env.clone();
    let disk = disk.clone();
    let path = path.to_path_buf();
    env.spawn("sector", async move {
        let is_bad = |bytes: Vec<u8>| bytes.iter().take(PAGE).all(|byte| *byte == 0);
        while disk.after(&LossPlan::kill()).read_file(&path, u64::MAX).is_ok_and(is_bad) {
            clock.sleep(Duration::from_millis(500)).await;
        }
        disk.clear_faults();
    });
}
