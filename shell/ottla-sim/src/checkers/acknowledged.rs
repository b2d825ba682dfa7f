//! Every acknowledged record exists at the offset that the response named.
//!
//! In Kafka, acks=all means that a record survives as long as one in-sync replica does. With `ottla.flush=wal`, that
//! replica's disk is enough.

use std::collections::BTreeMap;

use crate::history::{ClientHistory, FinalState};

pub(super) fn check(history: &ClientHistory, ending: &FinalState) -> Vec<String> {
    let mut wrong = Vec::new();
    for (index, partition) in &history.partitions {
        let end = ending.partitions.get(index);
        let records = end.map(|end| end.records.as_slice()).unwrap_or_default();
        // If a record is in the log twice, its first offset counts here. The `doubled` checker reports the duplicate.
        let by_record: BTreeMap<_, _> =
            records.iter().rev().map(|(at, record)| (*record, *at)).collect();
        for batch in &partition.acknowledged {
            for (step, record) in batch.records.iter().enumerate() {
                let promised = batch.base_offset.map(|base| base + step as i64);
                match (by_record.get(record), promised) {
                    (None, _) => wrong.push(format!(
                        "partition {index}: record {record} (offset {promised:?}) is lost; the log ends at {}",
                        end.map_or(0, |end| end.high_watermark)
                    )),
                    (Some(at), Some(promised)) if *at != promised => wrong.push(format!(
                        "partition {index}: record {record} was acknowledged at {promised}, but is at {at}"
                    )),
                    _ => {}
                }
            }
        }
    }
    wrong
}
