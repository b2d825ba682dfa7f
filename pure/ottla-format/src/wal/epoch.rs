//! The file `wal/epoch`, which has the newest WAL epoch. Each startup of a data directory begins a new epoch.

use ottla_protocol::records::crc32c;

const MAGIC: u32 = 0x4f57_4550;
/// The version of this file's format. It is also raised when the format of the WAL groups changes.
const VERSION: u16 = 3;
/// Oldest version that can be read.
const VERSION_MIN: u16 = 2;
/// Size of the file.
pub const EPOCH_BYTES: usize = 32;

/// Content of the file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct EpochFile {
    pub epoch: u64,
    /// Position of this epoch's first group in the write-ahead log.
    pub start_lsn: u64,
}

impl EpochFile {
    pub fn encode(&self) -> [u8; EPOCH_BYTES] {
        let mut bytes = [0; EPOCH_BYTES];
        bytes[0..4].copy_from_slice(&MAGIC.to_be_bytes());
        bytes[4..6].copy_from_slice(&VERSION.to_be_bytes());
        bytes[8..16].copy_from_slice(&self.epoch.to_be_bytes());
        bytes[16..24].copy_from_slice(&self.start_lsn.to_be_bytes());
        let crc = crc32c(&bytes[..24]);
        bytes[24..28].copy_from_slice(&crc.to_be_bytes());
        bytes
    }

    pub fn decode(bytes: &[u8]) -> Result<EpochFile, String> {
        let bytes: &[u8; EPOCH_BYTES] = bytes
            .try_into()
            .map_err(|_| format!("it has {} bytes instead of {EPOCH_BYTES}", bytes.len()))?;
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
}
