//! Tests of which part of a log the cleaner covers, and when it is due.

use super::{CleanableRange, LogFacts, groups, next_check_ms};
use crate::checkpoint::SegmentRecord;
use crate::config::LogConfig;

/// Segments of 100 bytes with ten offsets each. Their timestamps are 1000, 2000, ...
fn segments(count: i64) -> Vec<SegmentRecord> {
    let one = |index: i64| {
        let mut one = SegmentRecord::empty(index * 10, 1);
        one.note(index * 10 + 9, (index + 1) * 1000, 100);
        one
    };
    (0..count).map(one).collect()
}

fn facts(segments: &[SegmentRecord]) -> LogFacts<'_> {
    LogFacts { segments, local_log_start: 0, last_stable: i64::MAX, cleaned_end: 0 }
}

#[test]
fn a_round_ends_before_what_it_must_not_touch() {
    let config = LogConfig { min_compaction_lag_ms: 1500, ..LogConfig::default() };
    let lag = &config;
    let none = &LogConfig::default();
    let segments = segments(5);
    let base = facts(&segments);
    // (facts, configuration, now, (first dirty offset, end, clean bytes, dirty bytes))
    let table = [
        (base, none, 0, (0, 40, 0, 400)),
        (LogFacts { last_stable: 25, ..base }, none, 0, (0, 20, 0, 200)),
        (LogFacts { last_stable: 30, ..base }, none, 0, (0, 30, 0, 300)),
        (LogFacts { last_stable: 5, ..base }, none, 0, (0, 0, 0, 0)),
        (LogFacts { cleaned_end: 20, ..base }, none, 0, (20, 40, 200, 200)),
        // The last round ended in the middle of a segment because its key map was full. That segment counts as both clean and dirty
        // bytes.
        (LogFacts { cleaned_end: 25, ..base }, none, 0, (25, 40, 300, 200)),
        (LogFacts { cleaned_end: 40, ..base }, none, 0, (40, 40, 400, 0)),
        (LogFacts { cleaned_end: 99, ..base }, none, 0, (0, 40, 0, 400)),
        (LogFacts { local_log_start: 12, ..base }, none, 0, (12, 40, 200, 300)),
        (base, lag, 4500, (0, 30, 0, 300)),
        (base, lag, 4499, (0, 20, 0, 200)),
        (base, lag, 0, (0, 0, 0, 0)),
    ];
    for (row, (log, config, now_ms, expected)) in table.into_iter().enumerate() {
        let found = CleanableRange::of(&log, config, now_ms);
        let found = (found.first_dirty, found.end, found.clean_bytes, found.dirty_bytes);
        assert_eq!(found, expected, "row {row}");
    }
    assert!(CleanableRange::of(&facts(&[]), none, 0).is_empty());
    assert!(CleanableRange::of(&facts(&segments[..1]), none, 0).is_empty());
}

/// Goal: a timestamp in the distant future does not stop the cleaner if it need not wait for records to get old.
#[test]
fn without_a_lag_timestamps_do_not_matter() {
    let mut segments = segments(3);
    segments[0].max_timestamp = i64::MAX;
    let range = CleanableRange::of(&facts(&segments), &LogConfig::default(), 5000);
    assert_eq!(range.end, 20);
    assert!(range.is_due(&LogConfig::default(), 5000));
    assert_eq!(next_check_ms(&facts(&segments), &LogConfig::default(), 5000), None);
}

#[test]
fn a_log_is_due_if_it_is_dirty_enough_or_too_old() {
    let segments = segments(5);
    let log = LogFacts { cleaned_end: 20, ..facts(&segments) };
    let config = LogConfig { max_compaction_lag_ms: 2000, ..LogConfig::default() };
    // Exactly half of the log is dirty, which is not more than the ratio. The oldest dirty batch is from 3000.
    let range = CleanableRange::of(&log, &config, 5000);
    assert!(!range.is_due(&config, 5000) && range.is_due(&config, 5001));
    assert_eq!(next_check_ms(&log, &config, 4000), Some(5001));
    let ratio = LogConfig { min_cleanable_dirty_ratio: 0.49, ..LogConfig::default() };
    assert!(range.is_due(&ratio, 0));
}

/// Goal: while a transaction is open, the log is checked again later, because the transaction may end without a segment roll.
#[test]
fn an_open_transaction_needs_another_check() {
    let segments = segments(5);
    let log = LogFacts { last_stable: 3, ..facts(&segments) };
    assert!(next_check_ms(&log, &LogConfig::default(), 7).is_some_and(|at_ms| at_ms > 7));
}

#[test]
fn a_group_fits_one_segment() {
    let config = LogConfig { segment_bytes: 250, ..LogConfig::default() };
    assert_eq!(groups(&segments(5), 50, &config), [2, 2, 1]);
    let mut far = segments(3);
    far[2].base_offset = i64::from(i32::MAX) + 2;
    let large = LogConfig { segment_bytes: 1000, ..LogConfig::default() };
    assert_eq!(groups(&far, far[2].base_offset + 5, &large), [1, 2]);
    far[1].size = 0;
    assert_eq!(groups(&far[..2], far[2].base_offset, &large), [2], "an empty segment always fits");
}
