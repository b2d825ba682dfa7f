//! Builds an excerpt of a batch: a copy with only some of its records. Like a compacted batch, it keeps the header and has gaps
//! between its offsets.

use std::ops::Range;

use bytes::Bytes;

use crate::records::attributes;
use crate::records::compression::{Compression, decompress};
use crate::records::crc::crc32c;
use crate::records::header::{
    ATTRIBUTES_AT, BATCH_HEADER_SIZE, BatchHeader, CRC_AT, LENGTH_OVERHEAD,
};
use crate::records::varint::VarintReader;

/// Returns a copy of the batch with only the offsets in `wanted`, whose ranges must be sorted. `None` if the batch is compressed or
/// a control batch, or if it is damaged, because a new checksum would hide the damage.
pub fn excerpt(header: &BatchHeader, batch: &[u8], wanted: &[Range<i64>]) -> Option<Bytes> {
    if header.compression() != Ok(Compression::None) || header.is_control() {
        return None;
    }
    header.verify_crc(batch).ok()?;
    let has_gaps = i64::from(header.records_count) != header.next_offset() - header.base_offset;
    let mut kept = vec![0; BATCH_HEADER_SIZE];
    let mut records_count = 0;
    let mut reader = VarintReader::new(batch, BATCH_HEADER_SIZE);
    let mut ranges = wanted;
    for index in 0..header.records_count {
        let from = reader.position();
        let length = usize::try_from(reader.varint().ok()?).ok()?;
        let record = reader.take(length).ok()?;
        let delta = if has_gaps { offset_delta(record)? } else { index };
        let offset = header.base_offset + i64::from(delta);
        while let [first, later @ ..] = ranges
            && first.end <= offset
        {
            ranges = later;
        }
        let [next, ..] = ranges else { break };
        if next.start <= offset {
            kept.extend_from_slice(&batch[from..reader.position()]);
            records_count += 1;
        }
    }
    sealed(&BatchHeader { records_count, ..*header }, kept)
}

/// Returns a copy of a compressed batch without its compression, from which excerpts can be taken. `None` if the batch is damaged, or if
/// its records have more than `bytes_max`.
pub fn uncompressed(header: &BatchHeader, batch: &[u8], bytes_max: usize) -> Option<Bytes> {
    header.verify_crc(batch).ok()?;
    let (head, body) = batch.split_at_checked(BATCH_HEADER_SIZE)?;
    let records = decompress(header.compression().ok()?, body, bytes_max).ok()?;
    sealed(
        &BatchHeader { attributes: header.attributes & !attributes::COMPRESSION, ..*header },
        [head, &records].concat(),
    )
}

/// Writes the header into the first bytes, with the length and the checksum of this batch.
fn sealed(header: &BatchHeader, mut batch: Vec<u8>) -> Option<Bytes> {
    let batch_length = i32::try_from(batch.len() - LENGTH_OVERHEAD).ok()?;
    batch[..BATCH_HEADER_SIZE].copy_from_slice(&BatchHeader { batch_length, ..*header }.to_bytes());
    let crc = crc32c(&batch[ATTRIBUTES_AT..]);
    batch[CRC_AT..ATTRIBUTES_AT].copy_from_slice(&crc.to_be_bytes());
    Some(batch.into())
}

fn offset_delta(record: &[u8]) -> Option<i32> {
    let mut reader = VarintReader::new(record, 0);
    let _attributes = reader.i8().ok()?;
    let _timestamp = reader.varlong().ok()?;
    reader.varint().ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::records::{BatchBuilder, BatchOptions, Record, records};

    fn read(batch: &Bytes) -> Vec<Record> {
        let header = BatchHeader::parse(batch).unwrap();
        header.verify_crc(batch).unwrap();
        records(&header, batch, 1 << 20).unwrap().map(Result::unwrap).collect()
    }

    #[test]
    fn an_excerpt_has_the_wanted_records_unchanged_and_a_damaged_batch_has_none() {
        let mut builder =
            BatchBuilder::new(BatchOptions { base_offset: 100, ..Default::default() });
        for number in 0..200_u8 {
            builder.push(number.into(), None, Some(&vec![number; number.into()]), &[]);
        }
        let mut batch = builder.build();
        // The second excerpt is taken from a batch with gaps.
        for wanted in [[0..103, 150..151, 290..400], [102..120, 151..291, 299..300]] {
            let mut expected = read(&batch);
            expected.retain(|one| wanted.iter().any(|range| range.contains(&one.offset)));
            batch = excerpt(&BatchHeader::parse(&batch).unwrap(), &batch, &wanted).unwrap();
            assert_eq!(read(&batch), expected);
        }
        let mut damaged = batch.to_vec();
        damaged[200] ^= 1;
        assert_eq!(excerpt(&BatchHeader::parse(&batch).unwrap(), &damaged, &[]), None);
    }
}
