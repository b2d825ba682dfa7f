//! Tests that the checked iteration over a segment finds, isolates and repairs damaged batches.

use ottla_protocol::records::{BatchBuilder, BatchOptions};

use super::*;

const BATCHES: i64 = 6;
const EPOCHS: [EpochEntry; 2] =
    [EpochEntry { epoch: 2, start_offset: 0 }, EpochEntry { epoch: 5, start_offset: 6 }];

/// Batches of two records each.
fn segment() -> Vec<Bytes> {
    let batch = |number: i64| {
        let leader_epoch = if number < 3 { 2 } else { 5 };
        let mut builder = BatchBuilder::new(BatchOptions {
            base_offset: 2 * number,
            leader_epoch,
            ..BatchOptions::default()
        });
        for _ in 0..2 {
            builder.push(1000, None, Some(&[number as u8; 20]), &[]);
        }
        builder.build()
    };
    (0..BATCHES).map(batch).collect()
}

/// A file that may be shorter than its segment.
struct CutFile<'a> {
    bytes: &'a [u8],
    size: u64,
}

impl ReadAt for CutFile<'_> {
    fn read_at(&self, buf: &mut [u8], position: u64) -> io::Result<usize> {
        self.bytes.read_at(buf, position)
    }
    fn size(&self) -> u64 {
        self.size
    }
}

/// The valid and the repaired batches, and the offsets of the damaged parts.
fn walked(bytes: &[u8], size: usize, read_bytes: usize) -> (Vec<Bytes>, Vec<Range<i64>>) {
    let source = CutFile { bytes, size: size as u64 };
    let mut walk = CheckedWalk::new(0, 0..2 * BATCHES, EPOCHS.to_vec()).reading(read_bytes);
    let mut found = Vec::new();
    let mut lost = Vec::new();
    while let Some(part) = walk.next_part(&source).unwrap() {
        match part {
            SegmentPart::Whole(_, batch)
            | SegmentPart::Damaged(DamagedPart { repaired: Some((_, batch)), .. }) => {
                found.push(batch);
            }
            SegmentPart::Damaged(part) => lost.push(part.offsets),
        }
    }
    (found, lost)
}

/// Goal: a flipped bit in a field that the CRC does not cover is repaired. Any other flipped bit loses only its own batch.
#[test]
fn a_flipped_bit_costs_at_most_its_batch() {
    let batches = segment();
    let whole = batches.concat();
    let size = batches[0].len();
    for (byte, bit) in (0..whole.len()).flat_map(|byte| (0..8).map(move |bit| (byte, bit))) {
        let mut bytes = whole.clone();
        let number = byte / size;
        bytes[byte] ^= 1 << bit;
        let mut expected = (batches.clone(), Vec::new());
        if byte % size > MAGIC_AT {
            expected.0.remove(number);
            expected.1.push(2 * number as i64..2 * number as i64 + 2);
        }
        assert_eq!(
            walked(&bytes, whole.len(), [70, 4096][bit % 2]),
            expected,
            "byte {byte} bit {bit}"
        );
    }
}

#[test]
fn an_epoch_that_damage_has_turned_into_the_neighbouring_one_is_repaired() {
    let batches = segment();
    for (number, epoch) in [(2, 5), (3, 2)] {
        let mut bytes = batches.concat();
        bytes[number * batches[0].len() + MAGIC_AT - 1] = epoch;
        assert_eq!(walked(&bytes, bytes.len(), 4096), (batches.clone(), Vec::new()));
    }
}

#[test]
fn zeroes_and_a_missing_end_cost_the_batches_that_they_touch() {
    let batches = segment();
    let mut bytes = batches.concat();
    let size = batches[0].len();
    bytes[size + 30..2 * size + 30].fill(0);
    let found = walked(&bytes[..5 * size - 1], bytes.len(), 4096);
    assert_eq!(found, (vec![batches[0].clone(), batches[3].clone()], vec![2..6, 8..12]));
}
