//! The short form of a position with many partitions, whose pairs of numbers would take kilobytes in each event.
//!
//! It is a string of bits in base64url: the number of partitions, the gaps between their indexes, and their offsets. The numbers stand in
//! blocks. A block has its least number, and then each number's distance from that one, in as few bits as the largest distance needs.

use std::collections::BTreeMap;

pub(super) fn write(out: &mut String, offsets: &BTreeMap<i32, i64>) {
    let mut bits = BitWriter { out, pending: 0, count: 0 };
    bits.push(offsets.len() as u64, COUNT_BITS);
    let mut next = 0;
    let gaps = offsets.keys().map(|index| (index - std::mem::replace(&mut next, index + 1)) as u64);
    for numbers in [Vec::from_iter(gaps), offsets.values().map(|offset| *offset as u64).collect()] {
        for block in numbers.chunks(BLOCK_NUMBERS) {
            let least = block.iter().copied().min().unwrap_or(0);
            bits.push_all([least].into_iter());
            bits.push_all(block.iter().map(|number| number - least));
        }
    }
    bits.push(0, LETTER_BITS - 1);
}

/// Whether an event id has far more packed partitions than any stream. Four letters can stand for 32 partitions, so that unpacking a
/// request's header could hold up a network thread.
pub(super) fn has_too_many(id: &str) -> bool {
    let count =
        |text: &str| BitReader { letters: text.bytes(), pending: 0, count: 0 }.take(COUNT_BITS);
    id.split('~').skip(1).filter_map(count).sum::<i64>() > UNPACKED_MAX
}

pub(super) fn read(text: &str) -> Option<BTreeMap<i32, i64>> {
    let mut bits = BitReader { letters: text.bytes(), pending: 0, count: 0 };
    let count = bits.take(COUNT_BITS)? as usize;
    let gaps = bits.take_blocks(count)?;
    let offsets = bits.take_blocks(count)?;
    let mut index = -1_i32;
    let pair = |(gap, offset): (i64, i64)| {
        index = index.checked_add(gap.try_into().ok()?)?.checked_add(1)?;
        Some((index, offset))
    };
    if bits.letters.next().is_some() {
        None
    } else {
        gaps.into_iter().zip(offsets).map(pair).collect()
    }
}

struct BitWriter<'a> {
    out: &'a mut String,
    pending: u128,
    count: u32,
}

impl BitWriter<'_> {
    fn push(&mut self, number: u64, width: u32) {
        self.pending |= u128::from(number) << self.count;
        self.count += width;
        while self.count >= LETTER_BITS {
            self.out.push(LETTERS[self.pending as usize % LETTERS.len()].into());
            self.pending >>= LETTER_BITS;
            self.count -= LETTER_BITS;
        }
    }

    /// Writes the width of the largest number, and then all numbers in that width.
    fn push_all(&mut self, numbers: impl Iterator<Item = u64> + Clone) {
        let width = u64::BITS - numbers.clone().max().unwrap_or(0).leading_zeros();
        self.push(width.into(), WIDTH_BITS);
        numbers.for_each(|number| self.push(number, width));
    }
}

struct BitReader<'a> {
    letters: std::str::Bytes<'a>,
    pending: u128,
    count: u32,
}

impl BitReader<'_> {
    fn take(&mut self, width: u32) -> Option<i64> {
        while self.count < width {
            let letter = self.letters.next()?;
            self.pending |= (LETTERS.iter().position(|one| *one == letter)? as u128) << self.count;
            self.count += LETTER_BITS;
        }
        let number = self.pending & ((1 << width) - 1);
        self.pending >>= width;
        self.count -= width;
        number.try_into().ok()
    }

    fn take_blocks(&mut self, count: usize) -> Option<Vec<i64>> {
        let mut numbers = Vec::new();
        while numbers.len() < count {
            let width = self.take(WIDTH_BITS)? as u32;
            let least = self.take(width)?;
            let width = self.take(WIDTH_BITS)? as u32;
            for _ in 0..BLOCK_NUMBERS.min(count - numbers.len()) {
                numbers.push(least.checked_add(self.take(width)?)?);
            }
        }
        Some(numbers)
    }
}

const LETTERS: &[u8; 64] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";
const LETTER_BITS: u32 = 6;
const WIDTH_BITS: u32 = 6;
const COUNT_BITS: u32 = 24;
const UNPACKED_MAX: i64 = 4096;
const BLOCK_NUMBERS: usize = 32;

#[cfg(test)]
mod tests {
    use super::*;

    fn packed(offsets: impl Iterator<Item = (i32, i64)>) -> String {
        let offsets = offsets.collect();
        let mut text = String::new();
        write(&mut text, &offsets);
        assert_eq!(read(&text), Some(offsets));
        text
    }

    #[test]
    fn any_offsets_come_back_and_a_cut_text_is_rejected() {
        for count in 0..70 {
            let text = packed((0..count).map(|at| (at * at, i64::MAX >> (at * 7 % 64))));
            assert!((0..text.len()).all(|end| read(&text[..end]).is_none()));
        }
    }

    #[test]
    fn the_limit_counts_all_parts_of_an_id() {
        let part = format!("topic/~{};", packed((0..500).map(|at| (at, 0))));
        assert_eq!([1, 8, 9].map(|parts| has_too_many(&part.repeat(parts))), [false, false, true]);
    }

    #[test]
    fn four_hundred_even_partitions_take_less_than_a_kilobyte() {
        let text = packed((0..400).map(|at| (at, 1_000_000 + i64::from(at) * 7919 % 4000)));
        assert!(text.len() < 1000, "{}", text.len());
    }
}
