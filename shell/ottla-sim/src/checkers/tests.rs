//! Each checker detects its own violation, and reports nothing for a correct run.

use super::*;
use crate::history::{Acknowledged, PartitionEnd, Written};

fn record(number: u64) -> Written {
    Written { producer: 1, number }
}

/// A correct run: records 0, 1 and 2 are acknowledged at these offsets, one of them was read, and offset 2 is committed.
fn good() -> (ClientHistory, FinalState) {
    let mut history = ClientHistory::default();
    let partition = history.partition(0);
    let records: Vec<Written> = (0..3).map(record).collect();
    partition.acknowledged.push(Acknowledged { base_offset: Some(0), records });
    partition.observe(1, record(1));
    (partition.committed, partition.commit_tried) = (Some(2), Some(3));
    let mut ending = FinalState::default();
    let end = PartitionEnd {
        records: (0..3).map(|at| (at as i64, record(at))).collect(),
        log_start: 0,
        high_watermark: 3,
        committed: Some(2),
    };
    ending.partitions.insert(0, end);
    (history, ending)
}

fn violated_invariants(
    change: impl FnOnce(&mut ClientHistory, &mut PartitionEnd),
) -> Vec<&'static str> {
    let (mut history, mut ending) = good();
    change(&mut history, ending.partitions.get_mut(&0).unwrap());
    let mut broken: Vec<_> = check(&history, &ending).into_iter().map(|v| v.promise).collect();
    broken.dedup();
    broken
}

#[test]
fn a_good_run_has_no_violations() {
    assert!(violated_invariants(|_, _| {}).is_empty());
}

#[test]
fn each_checker_reports_its_own_promise() {
    let lost = violated_invariants(|_, end| {
        end.records.pop();
        end.high_watermark = 2;
    });
    assert_eq!(lost, ["acknowledged"]);
    let moved = violated_invariants(|history, _| history.partition(0).observe(0, record(9)));
    assert_eq!(moved, ["observed"]);
    let changed = violated_invariants(|history, _| {
        history.partition(0).observe(1, record(9));
        history.partition(0).observe(1, record(1));
    });
    assert_eq!(changed, ["observed"]);
    let swapped = violated_invariants(|history, end| {
        *history = ClientHistory::default();
        end.committed = None;
        end.records.swap(0, 1);
        (end.records[0].0, end.records[1].0) = (0, 1);
    });
    assert_eq!(swapped, ["order"]);
    let doubled = violated_invariants(|_, end| {
        end.records.push((3, record(2)));
        end.high_watermark = 4;
    });
    assert_eq!(doubled, ["doubled"]);
    assert_eq!(violated_invariants(|_, end| end.high_watermark = 4), ["contiguous"]);
    assert_eq!(violated_invariants(|_, end| end.committed = Some(1)), ["committed"]);
    assert_eq!(violated_invariants(|_, end| end.committed = Some(4)), ["committed"]);
    assert_eq!(
        violated_invariants(|history, _| history.unexpected.push("!".into())),
        ["surprises"]
    );
}

#[test]
fn record_values_can_be_parsed() {
    let text = format!("{} padding", record(77));
    assert_eq!(Written::parse(text.as_bytes()), Some(record(77)));
    assert_eq!(Written::parse(b"nonsense"), None);
}
