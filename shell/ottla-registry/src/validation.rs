//! Validates the records that producers send to a topic with schema validation.

use bytes::Bytes;
use ottla_protocol::records::{BatchError, BatchHeader, RecordRef, records, verify_crc};
use ottla_schema::framing::{KEY_HEADER, VALUE_HEADER};
use ottla_schema::registry::{Registry, SchemaCheck, SubjectRule, SubjectStrategy, Unfit};
use ottla_validation::{
    BatchVerdict, ReadingSchemas, RegistryWait, SchemaDemand, SchemaJudge, TopicValidation,
};

use crate::driver::SchemaRegistry;

/// The maximum number of invalid records that a produce response lists.
const FAULTS_MAX: usize = 100;

impl SchemaJudge for SchemaRegistry {
    fn check_batch(
        &self,
        (topic, validation): (&str, &TopicValidation),
        batch: &Bytes,
        waited: RegistryWait,
    ) -> BatchVerdict {
        if waited == RegistryWait::None && self.is_due() {
            return BatchVerdict::NeedsRefresh;
        }
        let rules = Vec::from_iter(validation.demands.iter().map(rule_of));
        let limited = (batch, validation.unpacked_bytes_max);
        let is_caught_up = waited == RegistryWait::CaughtUp;
        let checking = |registry: &Registry| check(registry, topic, &rules, limited, is_caught_up);
        let checked = match rules.iter().any(SubjectRule::parses) {
            true => self.checks.run_for(Some(topic), || self.parsing(checking)).flatten().flatten(),
            false => self.peek(checking),
        };
        checked.unwrap_or(Ok(BatchVerdict::NeedsCatchUp)).unwrap_or_else(BatchVerdict::Unreadable)
    }

    fn read_schemas(&self, may_be_brief: bool) -> ReadingSchemas<'_> {
        Box::pin(async move {
            if may_be_brief && self.is_due() {
                self.refresh().await;
                return RegistryWait::Refreshed;
            }
            self.catch_up().await.map_or(RegistryWait::Failed, |()| RegistryWait::CaughtUp)
        })
    }
}

fn rule_of(demand: &SchemaDemand) -> SubjectRule {
    let strategy = match demand.strategy.rsplit('.').next() {
        Some("RecordNameStrategy") => SubjectStrategy::RecordName,
        Some("TopicRecordNameStrategy") => SubjectStrategy::TopicRecordName,
        _ => SubjectStrategy::TopicName,
    };
    let context = demand.context.clone();
    SubjectRule { is_key: demand.is_key, strategy, context, decodes: demand.decodes }
}

fn check(
    registry: &Registry,
    topic: &str,
    rules: &[SubjectRule],
    (batch, unpacked_bytes_max): (&Bytes, usize),
    is_caught_up: bool,
) -> Result<BatchVerdict, BatchError> {
    // A batch that was corrupted in transit must get the error that makes its producer retry.
    verify_crc(batch)?;
    let mut records = records(&BatchHeader::parse(batch)?, batch, unpacked_bytes_max)?;
    let mut checks: Vec<_> =
        rules.iter().map(|rule| (rule, SchemaCheck::new(registry, topic, rule))).collect();
    let mut faults = Vec::new();
    let mut index = 0;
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
