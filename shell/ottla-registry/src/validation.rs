//! Checks the batches that producers send to a topic with validation.

use bytes::Bytes;
use ottla_protocol::records::{BatchError, BatchHeader, RecordRef, records, verify_crc};
use ottla_schema::framing::{KEY_HEADER, VALUE_HEADER};
use ottla_schema::registry::{Registry, SchemaCheck, SubjectRule, Unfit};

use crate::driver::SchemaRegistry;

/// The demands of a topic: one rule for its keys, one for its values, or both.
#[derive(Debug, PartialEq, Eq)]
pub struct TopicValidation {
    pub rules: Vec<SubjectRule>,
    /// Limit for a decompressed batch.
    pub unpacked_bytes_max: usize,
}

/// The result of the check of a batch.
#[derive(Debug, PartialEq, Eq)]
pub enum BatchVerdict {
    Accepted,
    /// The registry's state is old. Call [`SchemaRegistry::refresh`], and check again.
    NeedsRefresh,
    /// The registry is not loaded, lacks a schema, or is too busy. Call [`SchemaRegistry::catch_up`], and check again.
    NeedsCatchUp,
    /// The index of each bad record, with the reason.
    Refused(Vec<(i32, String)>),
    Unreadable(BatchError),
}

/// Most bad records that an answer names.
const FAULTS_MAX: usize = 100;

impl SchemaRegistry {
    /// Checks one batch without a request. `is_refreshed` and `is_caught_up` say which calls were made since the batch
    /// arrived.
    pub fn check_batch(
        &self,
        (topic, validation): (&str, &TopicValidation),
        batch: &Bytes,
        (is_refreshed, is_caught_up): (bool, bool),
    ) -> BatchVerdict {
        if !is_refreshed && !is_caught_up && self.is_due() {
            return BatchVerdict::NeedsRefresh;
        }
        let checking =
            |registry: &Registry| check(registry, topic, validation, batch, is_caught_up);
        let checked = match validation.rules.iter().any(SubjectRule::parses) {
            true => self.checks.run_for(Some(topic), || self.parsing(checking)).flatten().flatten(),
            false => self.peek(checking),
        };
        checked.unwrap_or(Ok(BatchVerdict::NeedsCatchUp)).unwrap_or_else(BatchVerdict::Unreadable)
    }
}

fn check(
    registry: &Registry,
    topic: &str,
    validation: &TopicValidation,
    batch: &Bytes,
    is_caught_up: bool,
) -> Result<BatchVerdict, BatchError> {
    // A batch that was damaged on its way must get the error after which its producer retries.
    verify_crc(batch)?;
    let mut records = records(&BatchHeader::parse(batch)?, batch, validation.unpacked_bytes_max)?;
    let rules = validation.rules.iter();
    let mut checks: Vec<_> =
        rules.map(|rule| (rule, SchemaCheck::new(registry, topic, rule))).collect();
    let (mut faults, mut index) = (Vec::new(), 0);
    while let Some(record) = records.next_ref().filter(|_| faults.len() < FAULTS_MAX) {
        let record = record?;
        let unfit = checks.iter_mut().find_map(|(rule, check)| {
            let part = if rule.is_key { "key" } else { "value" };
            Some(part).zip(admit(check, rule, &record).err())
        });
        match unfit {
            None => {}
            Some((_, Unfit::Unregistered(_))) if !is_caught_up => {
                return Ok(BatchVerdict::NeedsCatchUp);
            }
            Some((part, Unfit::Unregistered(reason) | Unfit::Malformed(reason))) => {
                faults.push((index, format!("The {part} of record {index} is refused: {reason}")));
            }
        }
        index += 1;
    }
    Ok(if faults.is_empty() { BatchVerdict::Accepted } else { BatchVerdict::Refused(faults) })
}

/// A null key or value has no schema, and passes: compacted topics need tombstones.
fn admit(
    check: &mut SchemaCheck<'_>,
    rule: &SubjectRule,
    record: &RecordRef<'_>,
) -> Result<(), Unfit> {
    let (bytes, name) =
        if rule.is_key { (record.key, KEY_HEADER) } else { (record.value, VALUE_HEADER) };
    let Some(bytes) = bytes else { return Ok(()) };
    // Deserializers use the last header of that name.
    let header = record.headers().filter(|(key, _)| *key == name.as_bytes()).last();
    check.admit(header.and_then(|(_, value)| value), bytes)
}
