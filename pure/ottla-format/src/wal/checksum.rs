//! The checksum of a WAL group (one write to the write-ahead log): CRC-32C, built entry by entry.
//!
//! A batch already has a CRC of nearly all its bytes, which the broker has just checked. The CRC of two concatenated pieces can be
//! computed from their CRCs: that of the first is multiplied by x^(8 * length of the second), modulo the polynomial. So the records
//! are not read a second time.

use ottla_protocol::records::{BatchHeader, crc32c};

/// The CRC of the bytes that were added so far.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Checksum(u32);

impl Checksum {
    pub fn update(&mut self, bytes: &[u8]) {
        if !(4..=COPIED_BYTES_MAX).contains(&bytes.len()) {
            return self.join(crc32c(bytes), bytes.len());
        }
        // XORing the previous CRC into the first four bytes continues that CRC over these bytes.
        let mut copy = [0; COPIED_BYTES_MAX];
        copy[..bytes.len()].copy_from_slice(bytes);
        for (byte, earlier) in copy.iter_mut().zip(self.0.to_le_bytes()) {
            *byte ^= earlier;
        }
        self.0 = crc32c(&copy[..bytes.len()]);
    }

    /// Adds bytes that end with these batches. Their CRCs must be right.
    pub fn update_with(&mut self, bytes: &[u8], batches: &[BatchHeader]) {
        let mut end = bytes.len() - batches.iter().map(BatchHeader::size_in_bytes).sum::<usize>();
        let mut added = 0;
        for batch in batches {
            let covered = end + COVERED_FROM..end + batch.size_in_bytes();
            end = covered.end;
            if covered.len() >= JOINED_BYTES_MIN {
                debug_assert!(
                    crc32c(&bytes[covered.clone()]) == batch.crc,
                    "the CRC of the batch was checked"
                );
                self.update(&bytes[added..covered.start]);
                self.join(batch.crc, covered.len());
                added = end;
            }
        }
        if added < bytes.len() {
            self.update(&bytes[added..]);
        }
    }

    pub fn value(self) -> u32 {
        self.0
    }

    /// Adds `len` bytes whose CRC is `crc`.
    fn join(&mut self, crc: u32, len: usize) {
        let len = u32::try_from(len).expect("a group is smaller than 4 GiB");
        for (powers, digit) in POWERS.iter().zip(len.to_le_bytes()) {
            if digit > 0 && self.0 != 0 {
                self.0 = multiply(self.0, powers[usize::from(digit)]);
            }
        }
        self.0 ^= crc;
    }
}

/// The CRC of a batch covers its bytes from here on.
const COVERED_FROM: usize = 21;
/// For smaller batches, checksumming the bytes again is faster than combining CRCs.
const JOINED_BYTES_MIN: usize = 256;
/// Up to this size, copying the bytes is faster than combining CRCs. It covers a group header, and the part of an entry before the
/// bytes under its batch's CRC.
const COPIED_BYTES_MAX: usize = 64;

/// The polynomial of CRC-32C. As in the CRC, the highest bit stands for x^0.
pub(super) const POLYNOMIAL: u32 = 0x82f6_3b78;
const ONE: u32 = 1 << 31;

/// `POWERS[place][digit]` is x^(8 * digit * 256^place).
static POWERS: [[u32; 256]; 4] = {
    let mut powers = [[ONE; 256]; 4];
    let mut factor = ONE >> 8;
    let mut at = 0;
    while at < 4 * 256 {
        let place = at / 256;
        let digit = at % 256;
        if digit > 0 {
            powers[place][digit] = multiply(powers[place][digit - 1], factor);
        }
        if digit == 255 {
            factor = multiply(powers[place][digit], factor);
        }
        at += 1;
    }
    powers
};

/// `REDUCED[place][byte]` is a number with only this byte, multiplied by x^32.
static REDUCED: [[u32; 256]; 4] = {
    let mut reduced = [[0; 256]; 4];
    let mut at = 0;
    while at < 4 * 256 {
        let place = at / 256;
        let byte = at % 256;
        let mut value = (byte as u32) << (8 * place);
        let mut step = 0;
        while step < 32 {
            value = (value >> 1) ^ if value & 1 == 1 { POLYNOMIAL } else { 0 };
            step += 1;
        }
        reduced[place][byte] = value;
        at += 1;
    }
    reduced
};

/// The product of two polynomials, modulo that of the CRC.
const fn multiply(one: u32, other: u32) -> u32 {
    let product = carryless(one, other) << 1;
    let [a, b, c, d] = (product as u32).to_le_bytes();
    (product >> 32) as u32
        ^ REDUCED[0][a as usize]
        ^ REDUCED[1][b as usize]
        ^ REDUCED[2][c as usize]
        ^ REDUCED[3][d as usize]
}

/// Multiplies without carries. Each ordinary multiplication gets only every fourth bit, so its carries stay in the gaps.
const fn carryless(one: u32, other: u32) -> u64 {
    const EVERY_FOURTH: u64 = 0x1111_1111_1111_1111;
    let mut product = 0;
    let mut lane = 0;
    while lane < 4 {
        let mut sum = 0;
        let mut left = 0;
        while left < 4 {
            let right = (lane + 4 - left) % 4;
            sum ^= (one as u64 & EVERY_FOURTH << left) * (other as u64 & EVERY_FOURTH << right);
            left += 1;
        }
        product |= sum & EVERY_FOURTH << lane;
        lane += 1;
    }
    product
}

#[cfg(test)]
mod tests {
    use ottla_protocol::records::{BatchBuilder, BatchHeader, BatchOptions, crc32c};
    use proptest::prelude::*;

    use super::Checksum;

    /// Goal: combining CRCs is right for lengths that use each of the four length bytes.
    #[test]
    fn two_pieces_have_the_checksum_of_the_whole() {
        let bytes: Vec<u8> = (0..0x0102_0400_u32).map(|at| (at ^ at >> 9) as u8).collect();
        for second in [0, 1, 3, 4, 53, 64, 65, 255, 256, 257, 65_535, 65_536, 0x0102_0304] {
            let whole = &bytes[..77 + second];
            let mut checksum = Checksum::default();
            checksum.update(&whole[..77]);
            checksum.update(&whole[77..]);
            assert_eq!(checksum.value(), crc32c(whole), "{second}");
        }
    }

    proptest! {
        #[test]
        fn the_checksums_of_batches_stand_for_their_bytes(
            mut bytes in prop::collection::vec(any::<u8>(), 0..40),
            values in prop::collection::vec(prop::collection::vec(any::<u8>(), 0..600), 0..5),
        ) {
            let mut headers = Vec::new();
            for value in &values {
                let mut builder = BatchBuilder::new(BatchOptions::default());
                builder.push(1, None, Some(value), &[]);
                let batch = builder.build();
                headers.push(BatchHeader::parse(&batch).unwrap());
                bytes.extend_from_slice(&batch);
            }
            let mut checksum = Checksum::default();
            checksum.update(b"earlier");
            checksum.update_with(&bytes, &headers);
            prop_assert_eq!(checksum.value(), crc32c(&[b"earlier", &bytes[..]].concat()));
        }
    }
}
