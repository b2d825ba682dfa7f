//! Checks the records of one batch: offsets, keys and timestamps.

use std::cell::RefCell;

use ottla_protocol::ErrorCode;
use ottla_protocol::records::{
    BATCH_HEADER_SIZE, BatchHeader, Compression, RecordRefs, TimestampType, Unpacker, skim,
};

use super::{BatchOrigin, BatchRules, Depth, RecordError, Rejection, UNPACKED_BYTES_MAX};
use crate::config::{LogConfig, TimestampKind};

/// Whether the header is enough to validate the batch.
pub(super) fn is_header_enough(header: &BatchHeader, rules: &BatchRules<'_>) -> bool {
    if rules.origin == BatchOrigin::Coordinator || header.is_control() {
        return true;
    }
    if rules.depth == Depth::Full {
        return false;
    }
    // A check of the header alone assumes that all record timestamps lie between the header's base timestamp and maximum timestamp.
    let allowed = AllowedTimes::new(rules);
    allowed.contain(header.base_timestamp)
        && allowed.contain(header.max_timestamp)
        && !rules.config.cleanup_policy.compact
        && header.timestamp_type() == TimestampType::CreateTime
}

/// Reads all records of a whole batch. Returns the largest timestamp.
///
/// # Errors
/// A rejection with the invalid records.
pub(super) fn check(
    header: &BatchHeader,
    batch: &[u8],
    codec: Compression,
    rules: &BatchRules<'_>,
) -> Result<i64, Rejection> {
    let packed = &batch[BATCH_HEADER_SIZE..];
    if codec == Compression::None {
        return check_unpacked(header, packed, rules);
    }
    let reject = |error| Rejection::of_records(&error);
    let check = |body: &[u8]| check_unpacked(header, body, rules);
    UNPACKER
        .with_borrow_mut(|unpacker| unpacker.read(codec, packed, unpacked_max(rules.config), check))
        .map_err(reject)?
}

thread_local! {
    static UNPACKER: RefCell<Unpacker> = RefCell::default();
}

fn check_unpacked(
    header: &BatchHeader,
    body: &[u8],
    rules: &BatchRules<'_>,
) -> Result<i64, Rejection> {
    let needs_keys = rules.config.cleanup_policy.compact;
    let allowed = AllowedTimes::new(rules);
    if let Some(skimmed) = skim(header, body)
        && (skimmed.has_keys || !needs_keys)
        && allowed.earliest <= *skimmed.timestamps.start()
        && *skimmed.timestamps.end() <= allowed.latest
    {
        return Ok((*skimmed.timestamps.end()).max(-1));
    }
    let mut invalid = InvalidRecords::default();
    let mut max_timestamp = -1;
    for (index, record) in (0..).zip(RecordRefs::new(header, body)) {
        let record = record.map_err(|error| Rejection::invalid_record(error.to_string()))?;
        if record.offset_delta != index {
            invalid.add(index, format!(
                "Inner record {} inside the record batch does not have incremental offsets, expected offset is {index}",
                record.offset_delta
            ));
        }
        if needs_keys && record.key.is_none() {
            invalid.add(index, "Compacted topic cannot accept message without key.".to_owned());
        }
        if !allowed.contain(record.timestamp) {
            invalid.add_timestamp(index, record.timestamp, &allowed);
        }
        max_timestamp = max_timestamp.max(record.timestamp);
    }
    invalid.into_result().map(|()| max_timestamp)
}

/// Limit for a decompressed batch.
pub(super) fn unpacked_max(config: &LogConfig) -> usize {
    usize::try_from(config.max_decompressed_message_bytes)
        .unwrap_or(usize::MAX)
        .min(UNPACKED_BYTES_MAX)
}

/// The timestamps that the topic accepts from producers.
struct AllowedTimes {
    earliest: i64,
    latest: i64,
}

impl AllowedTimes {
    fn new(rules: &BatchRules<'_>) -> AllowedTimes {
        let BatchRules { config, now_ms, .. } = rules;
        match config.message_timestamp_type {
            // The broker replaces the producer's timestamps.
            TimestampKind::LogAppendTime => AllowedTimes { earliest: i64::MIN, latest: i64::MAX },
            TimestampKind::CreateTime => AllowedTimes {
                earliest: now_ms.saturating_sub(config.message_timestamp_before_max_ms),
                latest: now_ms.saturating_add(config.message_timestamp_after_max_ms),
            },
        }
    }

    /// A record without a timestamp (-1) is always valid.
    fn contain(&self, timestamp: i64) -> bool {
        (self.earliest..=self.latest).contains(&timestamp) || timestamp == -1
    }
}

/// Invalid records. Only the first few are reported.
#[derive(Default)]
struct InvalidRecords {
    reported: Vec<RecordError>,
    count: usize,
    has_invalid_timestamp: bool,
}

impl InvalidRecords {
    fn add(&mut self, batch_index: i32, message: String) {
        self.count += 1;
        if self.reported.len() < REPORTED_MAX {
            self.reported.push(RecordError { batch_index, message });
        }
    }

    fn add_timestamp(&mut self, index: i32, timestamp: i64, allowed: &AllowedTimes) {
        let AllowedTimes { earliest, latest } = allowed;
        self.has_invalid_timestamp = true;
        self.add(index, format!(
            "Timestamp {timestamp} of message with offset {index} is out of range. The timestamp should be within [{earliest}, {latest}]"
        ));
    }

    fn into_result(self) -> Result<(), Rejection> {
        if self.count == 0 {
            return Ok(());
        }
        let (code, message) = if self.has_invalid_timestamp {
            let text = "One or more records have been rejected due to invalid timestamp";
            (ErrorCode::InvalidTimestamp, text.to_owned())
        } else {
            let text = format!(
                "One or more records have been rejected due to {} record errors in total, and only showing the first {} errors at most",
                self.count,
                self.reported.len()
            );
            (ErrorCode::InvalidRecord, text)
        };
        Err(Rejection { code, message, record_errors: self.reported })
    }
}

/// The maximum number of invalid records that one produce response lists. A batch may have a million records.
const REPORTED_MAX: usize = 1000;
