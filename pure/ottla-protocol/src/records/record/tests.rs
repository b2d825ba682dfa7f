//! Compares the fast path of the record reader with the full one.

use proptest::prelude::*;

use super::{read, read_usual};
use crate::records::varint::{VarintReader, put_varint, put_varlong};

/// A record with short and long numbers, and sometimes a header.
fn record() -> impl Strategy<Value = Vec<u8>> {
    let slice = || proptest::option::of(proptest::collection::vec(any::<u8>(), 0..200));
    let deltas = (prop_oneof![-9_000_i64..9_000, any::<i64>()], 0_i32..9_000);
    (deltas, slice(), slice(), any::<bool>()).prop_map(|((time, offset), key, value, header)| {
        let mut fields = vec![0];
        put_varlong(&mut fields, time);
        put_varint(&mut fields, offset);
        for slice in [key, value] {
            put_varint(&mut fields, slice.as_ref().map_or(-1, |slice| slice.len() as i32));
            fields.extend(slice.into_iter().flatten());
        }
        fields.extend_from_slice(if header { &[2, 2, b'h', 1] } else { &[0] });
        let mut record = Vec::new();
        put_varint(&mut record, fields.len() as i32);
        record.append(&mut fields);
        record
    })
}

proptest! {
    /// Goal: the quick reader never disagrees with the thorough one. Method: both read valid records, some with a
    /// changed byte or without their end.
    #[test]
    fn both_readers_agree(
        record in record(), change in any::<(prop::sample::Index, u8)>(), cut in 0_usize..4,
    ) {
        let place = change.0.index(record.len());
        let byte = change.1;
        let mut changed = record.clone();
        changed[place] = byte;
        for bytes in [&record[..], &changed, &record[..record.len() - cut]] {
            let mut reader = VarintReader::new(bytes, 0);
            let thorough = read(&mut reader);
            if let Some((fields, end)) = read_usual(bytes, 0) {
                prop_assert_eq!(Ok(fields), thorough);
                prop_assert_eq!(end, reader.position());
            }
        }
        let is_usual = record.len() < 100 && read(&mut VarintReader::new(&record, 0))
            .is_ok_and(|fields| fields.headers_count == 0 && fields.timestamp_delta.abs() < 8_000
                && fields.offset_delta < 8_000);
        prop_assert!(!is_usual || read_usual(&record, 0).is_some(), "usual records are read quickly");
    }
}
