//! A WAL group: the unit of one write to the write-ahead log. It has a header of 64 bytes with the checksum, the entries, and
//! zeroes up to the next boundary. See docs/storage-format.md.
//!
//! A group is valid only if its directory, epoch, position and checksum match. Old groups in a recycled file are therefore never
//! read as new ones.

use ottla_plant::{Plant, planted};
use ottla_protocol::Uuid;

use super::checksum::Checksum;

/// Size of a group's header.
pub const HEADER_BYTES: usize = 64;
/// All groups begin at multiples of this.
pub const GROUP_ALIGNMENT: usize = 64;
/// In `flush=wal`, groups begin at multiples of this: a torn write then damages no other group.
pub const PAGE_BYTES: usize = 4096;

const MAGIC: u32 = 0x4f57_414c;
const VERSION: u16 = 3;
/// Versions that can be read. In version 2, `elsewhere_bytes` is always zero.
const VERSIONS: [u16; 2] = [2, VERSION];
/// The checksum is computed over the payload first, and then over the header from this byte on.
pub(super) const CHECKED_FROM: usize = 12;

/// Identifies a WAL epoch: the writes to one data directory from one startup to the next.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct WalEpochId {
    pub directory: Uuid,
    /// Each startup raises it.
    pub epoch: u64,
}

/// A group's header.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct GroupHeader {
    /// The position of the first payload byte in the stream of entries.
    pub start_lsn: u64,
    /// The position up to which the write-ahead log was durable when this group was written: `durable_lsn <= start_lsn`.
    pub durable_lsn: u64,
    pub payload_bytes: u32,
    /// Distance from this group's first byte to that of the next one.
    pub padded_bytes: u32,
    /// Bytes that count towards the position but were appended directly to segments; see [`super::entry::EntryKind::Stored`].
    pub elsewhere_bytes: u32,
}

impl GroupHeader {
    /// The position after the last entry.
    pub fn end_lsn(&self) -> u64 {
        self.start_lsn + u64::from(self.payload_bytes) + u64::from(self.elsewhere_bytes)
    }

    /// Encodes the header. `payload` must have the checksum of the whole payload.
    pub fn encode(&self, wal_epoch: &WalEpochId, mut payload: Checksum) -> [u8; HEADER_BYTES] {
        let mut head = [0; HEADER_BYTES];
        head[0..4].copy_from_slice(&MAGIC.to_be_bytes());
        head[4..6].copy_from_slice(&VERSION.to_be_bytes());
        head[6..8].copy_from_slice(&(HEADER_BYTES as u16).to_be_bytes());
        head[12..16].copy_from_slice(&self.payload_bytes.to_be_bytes());
        head[16..24].copy_from_slice(&self.start_lsn.to_be_bytes());
        head[24..32].copy_from_slice(&self.durable_lsn.to_be_bytes());
        head[32..40].copy_from_slice(&wal_epoch.epoch.to_be_bytes());
        head[40..56].copy_from_slice(&wal_epoch.directory.0);
        head[56..60].copy_from_slice(&self.padded_bytes.to_be_bytes());
        head[60..64].copy_from_slice(&self.elsewhere_bytes.to_be_bytes());
        payload.update(&head[CHECKED_FROM..]);
        head[8..12].copy_from_slice(&payload.value().to_be_bytes());
        head
    }

    /// Parses the group at the beginning of `bytes`. `None` if it is not a valid group of this WAL epoch.
    pub fn parse(wal_epoch: &WalEpochId, bytes: &[u8]) -> Option<GroupHeader> {
        let (head, rest) = bytes.split_first_chunk()?;
        let header = GroupHeader::parse_unchecked(wal_epoch, head)?;
        let payload = rest.get(..header.payload_bytes as usize)?;
        (syndrome(head, payload) == 0 || planted(Plant::TornGroupAccepted)).then_some(header)
    }

    /// Parses a header of this WAL epoch, without verifying the checksum.
    pub(super) fn parse_unchecked(
        wal_epoch: &WalEpochId,
        head: &[u8; HEADER_BYTES],
    ) -> Option<GroupHeader> {
        let known = head[0..4] == MAGIC.to_be_bytes()
            && VERSIONS.contains(&u16::from_be_bytes(array(head, 4)))
            && head[6..8] == (HEADER_BYTES as u16).to_be_bytes()
            && head[32..40] == wal_epoch.epoch.to_be_bytes()
            && head[40..56] == wal_epoch.directory.0;
        if !known {
            return None;
        }
        let header = GroupHeader {
            payload_bytes: u32::from_be_bytes(array(head, 12)),
            start_lsn: u64::from_be_bytes(array(head, 16)),
            durable_lsn: u64::from_be_bytes(array(head, 24)),
            padded_bytes: u32::from_be_bytes(array(head, 56)),
            elsewhere_bytes: u32::from_be_bytes(array(head, 60)),
        };
        let end = HEADER_BYTES.checked_add(header.payload_bytes as usize)?;
        let fits = header.padded_bytes as usize >= end && header.durable_lsn <= header.start_lsn;
        fits.then_some(header)
    }
}

/// The bits in which the stored checksum differs from the computed one. Zero for an intact group.
pub(super) fn syndrome(head: &[u8; HEADER_BYTES], payload: &[u8]) -> u32 {
    let mut checksum = Checksum::default();
    checksum.update(payload);
    checksum.update(&head[CHECKED_FROM..]);
    checksum.value() ^ u32::from_be_bytes(array(head, 8))
}

fn array<const N: usize>(bytes: &[u8], at: usize) -> [u8; N] {
    bytes[at..at + N].try_into().expect("the caller checked the length")
}
