//! Corrects a single flipped bit in a WAL group (one write to the write-ahead log), which is often the only copy of its records.
//!
//! Two valid groups of one length differ in at least four bits under CRC-32C. So one flipped bit has exactly one correction, and
//! two flipped bits have none. A torn write may look like a flipped bit by chance, so the batches of a corrected group must also
//! pass their own checksums.

use bytes::Bytes;
use ottla_protocol::records::{batches, verify_crc};

use super::checksum::POLYNOMIAL;
use super::entry::{EntryKind, entries};
use super::group::{CHECKED_FROM, GroupHeader, HEADER_BYTES, WalEpochId, syndrome};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CorrectedBit {
    /// Counted from the first byte of the group's header.
    byte: usize,
    mask: u8,
}

impl CorrectedBit {
    /// The payload as it was written.
    pub fn restore(self, payload: Bytes) -> Bytes {
        let Some(byte) = self.byte.checked_sub(HEADER_BYTES) else { return payload };
        let mut restored = payload.to_vec();
        restored[byte] ^= self.mask;
        restored.into()
    }
}

/// Returns the WAL group at the beginning of `bytes` and its flipped bit, if correcting a single bit makes the group valid.
pub(super) fn correct(wal_epoch: &WalEpochId, bytes: &[u8]) -> Option<(GroupHeader, CorrectedBit)> {
    let (head, rest) = bytes.split_first_chunk::<HEADER_BYTES>()?;
    let parse = |head: &[u8; HEADER_BYTES]| {
        let header = GroupHeader::parse_unchecked(wal_epoch, head)?;
        let payload = rest.get(..header.payload_bytes as usize)?;
        Some((header, payload, syndrome(head, payload)))
    };
    let in_payload = parse(head).and_then(|(header, payload, syndrome)| {
        Some((header, payload, locate(syndrome, payload.len())?))
    });
    let in_header = || {
        (0..HEADER_BYTES * 8).find_map(|number| {
            let bit = CorrectedBit { byte: number / 8, mask: 1 << (number % 8) };
            let mut restored = *head;
            restored[bit.byte] ^= bit.mask;
            let (header, payload, syndrome) = parse(&restored)?;
            (syndrome == 0).then_some((header, payload, bit))
        })
    };
    let (header, payload, bit) = in_payload.or_else(in_header)?;
    has_whole_batches(&bit.restore(Bytes::copy_from_slice(payload))).then_some((header, bit))
}

/// The bit of the payload that causes `syndrome`. The CRC is linear, so the syndrome of a bit depends only on its distance from
/// the end of the checked bytes: it is 1, shifted through the CRC's register once for each bit of that distance.
fn locate(syndrome: u32, payload_bytes: usize) -> Option<CorrectedBit> {
    let bits = (payload_bytes + HEADER_BYTES - CHECKED_FROM) * 8;
    let mut register = 1_u32;
    let number = (0..bits).rev().find(|_| {
        register = (register >> 1) ^ if register & 1 == 1 { POLYNOMIAL } else { 0 };
        register == syndrome
    })?;
    let bit = CorrectedBit { byte: HEADER_BYTES + number / 8, mask: 1 << (number % 8) };
    (number / 8 < payload_bytes).then_some(bit)
}

fn has_whole_batches(payload: &Bytes) -> bool {
    entries(payload, 0).is_ok_and(|entries| {
        let mut appends = entries.iter().filter(|entry| entry.head.kind == EntryKind::Append);
        appends.all(|append| {
            batches(&append.payload)
                .all(|batch| batch.is_ok_and(|(_, all)| verify_crc(&all).is_ok()))
        })
    })
}

#[cfg(test)]
mod tests {
    use ottla_protocol::Uuid;
    use ottla_protocol::records::{BatchBuilder, BatchOptions};

    use super::super::checksum::Checksum;
    use super::super::entry::{EntryHead, HEAD_BYTES};
    use super::*;

    #[test]
    fn each_single_bit_is_corrected_and_no_pair() {
        let wal_epoch = WalEpochId { directory: Uuid([7; 16]), epoch: 3 };
        let mut builder = BatchBuilder::new(BatchOptions::default());
        builder.push(1, None, Some(b"value"), &[]);
        let batch = builder.build();
        let mut payload = vec![0; HEAD_BYTES];
        EntryHead::append(1, 0, 0, 0).encode(batch.len(), &mut payload);
        payload.extend_from_slice(&batch);
        let header = GroupHeader {
            start_lsn: 500,
            durable_lsn: 500,
            payload_bytes: payload.len() as u32,
            padded_bytes: 4096,
            elsewhere_bytes: 0,
        };
        let mut checksum = Checksum::default();
        checksum.update(&payload);
        let whole = [&header.encode(&wal_epoch, checksum)[..], &payload].concat();
        for number in 0..whole.len() * 8 {
            let mut damaged = whole.clone();
            damaged[number / 8] ^= 1 << (number % 8);
            // Version 2 is valid too, and the checksum does not cover the version.
            if GroupHeader::parse(&wal_epoch, &damaged) == Some(header) {
                continue;
            }
            let (found, bit) = correct(&wal_epoch, &damaged).unwrap();
            let restored = bit.restore(Bytes::copy_from_slice(&damaged[HEADER_BYTES..]));
            assert_eq!((found, &restored[..]), (header, &payload[..]), "bit {number}");
            damaged[(number / 8 + 70).min(whole.len() - 1)] ^= 1 << ((number + 1) % 8);
            assert_eq!(correct(&wal_epoch, &damaged), None, "bit {number} and another");
        }
    }
}
