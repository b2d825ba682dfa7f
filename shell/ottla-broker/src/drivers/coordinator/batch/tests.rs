//! Tests how a coordinator's records are split into batches.

use bytes::Bytes;
use ottla_coordinator::CoordinatorRecord;
use ottla_protocol::records::Compression;

use super::{batch, fitting};

/// Goal: a batch of the returned size stays within the limit, for all lengths of numbers, and has room for no further
/// record. Only a single record may exceed the limit.
#[test]
fn batches_stay_within_the_limit() {
    for key in [1, 40, 200, 9_000] {
        for value in [None, Some(0), Some(70), Some(4_096)] {
            let record = CoordinatorRecord {
                key: Bytes::from(vec![b'k'; key]),
                value: value.map(|length| Bytes::from(vec![b'v'; length])),
            };
            let records = vec![record; 3_000];
            for limit in [10_000, 20_000, 300_000] {
                let count = fitting(&records, limit);
                let size = batch(&records[..count], None, Compression::None, 1).len();
                let fits = size <= limit || count == 1;
                assert!(fits, "{count} records of {key} and {value:?}: {size} of {limit}");
                if count < records.len() {
                    let one_more = size + key + value.unwrap_or(0) + 23 * (count + 1);
                    assert!(one_more > limit, "{count} records of {key} and {value:?} in {limit}");
                }
            }
        }
    }
    let large = CoordinatorRecord { key: Bytes::from(vec![b'k'; 500]), value: None };
    assert_eq!(fitting(&[large.clone(), large], 100), 1);
}
