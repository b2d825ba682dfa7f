//! A fast scan of all records of a batch, which collects only what a broker must validate. It is quicker than decoding the records
//! one by one, and leaves unusual and invalid batches to the full record reader.

use std::ops::RangeInclusive;

use crate::records::attributes::TimestampType;
use crate::records::header::BatchHeader;

/// Facts about valid records whose offset deltas count up from 0.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct SkimmedRecords {
    /// The range from the smallest to the largest timestamp of the records.
    pub timestamps: RangeInclusive<i64>,
    /// Every record has a key.
    pub has_keys: bool,
}

/// `body` contains the decompressed bytes after the header. `None` if the records are invalid, if there are none, if
/// their offsets have gaps, if the broker has set their time, or if one of their numbers takes more than three bytes.
pub fn skim(header: &BatchHeader, mut body: &[u8]) -> Option<SkimmedRecords> {
    if header.records_count < 1 || header.timestamp_type() != TimestampType::CreateTime {
        return None;
    }
    let mut least = i32::MAX;
    let mut most = i32::MIN;
    let mut has_keys = true;
    for index in 0..header.records_count.cast_unsigned() {
        let mut record = slice(&mut body)??.get(1..)?;
        let delta = number(&mut record)?;
        let delta = (delta >> 1).cast_signed() ^ -(delta & 1).cast_signed();
        (least, most) = (least.min(delta), most.max(delta));
        if number(&mut record)? != index << 1 {
            return None;
        }
        has_keys &= slice(&mut record)?.is_some();
        slice(&mut record)?;
        if record != [0] {
            headers(record)?;
        }
    }
    let time = |delta: i32| header.base_timestamp.checked_add(delta.into());
    let timestamps = time(least)?..=time(most)?;
    body.is_empty().then_some(SkimmedRecords { timestamps, has_keys })
}

/// Checks that the bytes are valid record headers.
#[inline(never)]
fn headers(mut bytes: &[u8]) -> Option<()> {
    let count = number(&mut bytes).filter(|count| count & 1 == 0)?;
    for _ in 0..count >> 1 {
        slice(&mut bytes)??;
        slice(&mut bytes)?;
    }
    bytes.is_empty().then_some(())
}

/// Takes a length and that many bytes. The inner `None` stands for a negative length.
#[inline(always)]
fn slice<'a>(bytes: &mut &'a [u8]) -> Option<Option<&'a [u8]>> {
    let length = number(bytes)?;
    if length & 1 == 1 {
        return Some(None);
    }
    bytes.split_off(..(length >> 1) as usize).map(Some)
}

/// Takes a varint of up to three bytes. Its lowest bit is the sign.
#[inline(always)]
fn number(bytes: &mut &[u8]) -> Option<u32> {
    let mut number = 0;
    for shift in [0, 7, 14] {
        let byte = *bytes.split_off_first()?;
        number |= u32::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return Some(number);
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::{SkimmedRecords, skim};
    use crate::records::{BATCH_HEADER_SIZE, BatchBuilder, BatchHeader, BatchOptions, RecordRefs};

    /// Computes the same result as `skim` with the full record reader.
    fn read(header: &BatchHeader, body: &[u8]) -> Option<SkimmedRecords> {
        let records: Vec<_> = RecordRefs::new(header, body).collect::<Result<_, _>>().ok()?;
        let times = || records.iter().map(|record| record.timestamp);
        let is_dense = records.iter().zip(0..).all(|(record, index)| record.offset_delta == index);
        let has_keys = records.iter().all(|record| record.key.is_some());
        let timestamps = times().min()?..=times().max()?;
        is_dense.then_some(SkimmedRecords { timestamps, has_keys })
    }

    fn bytes() -> impl Strategy<Value = Option<Vec<u8>>> {
        prop::option::weighted(0.8, prop::collection::vec(any::<u8>(), 0..70))
    }

    proptest! {
        /// Goal: ordinary batches take the fast scan, and it accepts no damage that the full record reader finds.
        #[test]
        fn a_skim_agrees_with_the_records(
            records in prop::collection::vec((0..1_000_000_i64, bytes(), bytes(), 0..3_usize), 1..5),
            byte in any::<u8>(),
        ) {
            let mut builder = BatchBuilder::new(BatchOptions::default());
            for (time, key, value, count) in &records {
                let headers = vec![("name", value.as_deref()); *count];
                builder.push(*time, key.as_deref(), value.as_deref(), &headers);
            }
            let batch = builder.build();
            let header = BatchHeader::parse(&batch).unwrap();
            let body = &batch[BATCH_HEADER_SIZE..];
            prop_assert_eq!(skim(&header, body), Some(read(&header, body).unwrap()));
            prop_assert_eq!(skim(&header, &[body, &[byte]].concat()), None);
            for at in 0..body.len() {
                prop_assert_eq!(skim(&header, &body[..at]), None);
                let mut damaged = body.to_vec();
                damaged[at] = byte;
                if let Some(skimmed) = skim(&header, &damaged) {
                    prop_assert_eq!(Some(skimmed), read(&header, &damaged));
                }
            }
        }
    }
}
