//! The file `wal/epoch` names the newest session. Each start replaces it before the first group is written, so that
//! groups of earlier sessions are ignored.

use std::path::Path;

use ottla_env::Disk;
use ottla_protocol::records::crc32c;

use crate::error::DiskError;
use crate::fault::OpenError;
use crate::twin;

const PATH: &str = "wal/epoch";
const MAGIC: u32 = 0x4f57_4550;
/// Also changes with the format of the groups.
const VERSION: u16 = 3;
/// Oldest version that can be read.
const VERSION_MIN: u16 = 2;
const BYTES: usize = 32;

/// Content of the file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct EpochFile {
    pub(crate) epoch: u64,
    /// Where the session's first group begins.
    pub(crate) start_lsn: u64,
}

impl EpochFile {
    pub(crate) fn encode(&self) -> [u8; BYTES] {
        let mut bytes = [0; BYTES];
        bytes[0..4].copy_from_slice(&MAGIC.to_be_bytes());
        bytes[4..6].copy_from_slice(&VERSION.to_be_bytes());
        bytes[8..16].copy_from_slice(&self.epoch.to_be_bytes());
        bytes[16..24].copy_from_slice(&self.start_lsn.to_be_bytes());
        let crc = crc32c(&bytes[..24]);
        bytes[24..28].copy_from_slice(&crc.to_be_bytes());
        bytes
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<EpochFile, String> {
        let bytes: &[u8; BYTES] = bytes
            .try_into()
            .map_err(|_| format!("it has {} bytes instead of {BYTES}", bytes.len()))?;
        let number = |at: usize| {
            u64::from_be_bytes(bytes[at..at + 8].try_into().expect("the range has eight bytes"))
        };
        if bytes[24..28] != crc32c(&bytes[..24]).to_be_bytes() {
            return Err("its checksum does not match".to_owned());
        }
        let version = u16::from_be_bytes([bytes[4], bytes[5]]);
        if bytes[..4] != MAGIC.to_be_bytes() || !(VERSION_MIN..=VERSION).contains(&version) {
            return Err(format!(
                "it has format version {version}, but this program reads {VERSION_MIN} to {VERSION}: start the program \
                 that wrote the directory, or choose an empty directory"
            ));
        }
        Ok(EpochFile { epoch: number(8), start_lsn: number(16) })
    }

    /// Reads the file of a directory, or else its copy. `None` if there is none. If both are damaged, that is an error: with a
    /// wrong epoch, recovery would ignore valid groups.
    pub(crate) fn read<D: Disk>(disk: &D, root: &Path) -> Result<Option<EpochFile>, OpenError> {
        twin::read(
            &root.join(PATH),
            || Ok(true),
            |path| {
                let bytes = disk
                    .read_file_if_any(&path, BYTES as u64)
                    .map_err(DiskError::at("read", &path))?;
                bytes
                    .map(|bytes| EpochFile::decode(&bytes))
                    .transpose()
                    .map_err(|what| OpenError::Corrupt { path, what })
            },
        )
    }

    /// Replaces the file of a directory, and its copy.
    pub(crate) fn write<D: Disk>(&self, disk: &D, root: &Path) -> Result<(), DiskError> {
        twin::replace(disk, &root.join(PATH), &self.encode())
    }

    /// Whether a directory has the file or its copy.
    pub(crate) fn exists<D: Disk>(disk: &D, root: &Path) -> Result<bool, DiskError> {
        let (path, has) = (root.join(PATH), |path: &Path| {
            disk.try_exists(path).map_err(DiskError::at("look at", path))
        });
        Ok(has(&path)? || has(&twin::copy_of(&path))?)
    }

    /// Makes the file of a directory and its copy equal.
    pub(crate) fn mend<D: Disk>(disk: &D, root: &Path) -> Result<(), DiskError> {
        twin::mend(disk, &root.join(PATH), BYTES as u64, |bytes| EpochFile::decode(bytes).is_ok())
    }
}
