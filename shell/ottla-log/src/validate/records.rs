//! Checks the records of one batch: offsets, keys and timestamps.

use std::cell::RefCell;

use ottla_protocol::ErrorCode;
use ottla_protocol::records::{
    BATCH_HEADER_SIZE, BatchError, BatchHeader, Compression, OutlineReader, RecordOutline,
    RecordRefs, TimestampType, UnpackLimits, Unpacker, skim,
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
    // The usual batch comes whole, and takes the fast scan. A large one is never in memory as a whole.
    let mut whole = None;
    let mut reader = OutlineReader::new(header);
    let mut checked = CheckedRecords::new(rules);
    let mut take = |part: &[u8], is_whole: bool| {
        if is_whole {
            whole = Some(check_unpacked(header, part, rules));
        } else {
            reader.read(part, &mut |record| checked.add(record));
        }
    };
    let limits = unpack_limits(rules.config);
    UNPACKER
        .with_borrow_mut(|unpacker| unpacker.read(codec, packed, limits, &mut take))
        .map_err(|error| Rejection::of_records(&error))?;
    if let Some(result) = whole {
        return result;
    }
    reader.finish().map_err(unreadable)?;
    checked.into_result()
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
    let mut checked = CheckedRecords::new(rules);
    for record in RecordRefs::new(header, body) {
        let record = record.map_err(unreadable)?;
        checked.add(RecordOutline {
            offset_delta: record.offset_delta,
            timestamp: record.timestamp,
            has_key: record.key.is_some(),
        });
    }
    checked.into_result()
}

fn unreadable(error: BatchError) -> Rejection {
    Rejection::invalid_record(error.to_string())
}

/// Limits for a decompressed batch. A batch that must be in memory as a whole may have only `held_bytes`.
pub(super) fn unpack_limits(config: &LogConfig) -> UnpackLimits {
    let total_bytes = usize::try_from(config.max_decompressed_message_bytes)
        .unwrap_or(usize::MAX)
        .min(UNPACKED_BYTES_MAX);
    UnpackLimits { total_bytes, held_bytes: total_bytes.min(config.unpack_memory_bytes) }
}

/// Checks the records of a batch one by one, in order.
struct CheckedRecords {
    needs_keys: bool,
    allowed: AllowedTimes,
    next_index: i32,
    max_timestamp: i64,
    invalid: InvalidRecords,
}

impl CheckedRecords {
    fn new(rules: &BatchRules<'_>) -> CheckedRecords {
        CheckedRecords {
            needs_keys: rules.config.cleanup_policy.compact,
            allowed: AllowedTimes::new(rules),
            next_index: 0,
            max_timestamp: -1,
            invalid: InvalidRecords::default(),
        }
    }

    fn add(&mut self, RecordOutline { offset_delta, timestamp, has_key }: RecordOutline) {
        let index = self.next_index;
        self.next_index += 1;
        if offset_delta != index {
            self.invalid.add(index, format!(
                "Inner record {offset_delta} inside the record batch does not have incremental offsets, expected offset is {index}"
            ));
        }
        if self.needs_keys && !has_key {
            let text = "Compacted topic cannot accept message without key.";
            self.invalid.add(index, text.to_owned());
        }
        if !self.allowed.contain(timestamp) {
            self.invalid.add_timestamp(index, timestamp, &self.allowed);
        }
        self.max_timestamp = self.max_timestamp.max(timestamp);
    }

    /// Returns the largest timestamp.
    fn into_result(self) -> Result<i64, Rejection> {
        self.invalid.into_result()?;
        Ok(self.max_timestamp)
    }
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
