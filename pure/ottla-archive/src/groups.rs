//! Reads the committed offsets ("positions") of groups in one topic from the coordinators' records, and translates them to the
//! offsets of a restored copy of the topic.

use std::collections::BTreeMap;

use ottla_protocol::messages::{LegacyOffsetCommitKey, OffsetCommitKey, OffsetCommitValue};
use ottla_protocol::records::Record;
use ottla_protocol::records::coordinator_record::{decode_key, decode_value, key_type};
use ottla_protocol::{DecodeError, Record as _, Str};
use ottla_trees::IndirectSort;

/// The committed offset and its metadata, by group name and partition.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct GroupPositions(pub BTreeMap<(Str, i32), (i64, Str)>);

impl GroupPositions {
    /// Applies a committed record of `__consumer_offsets`.
    ///
    /// # Errors
    /// If it cannot be read.
    pub fn apply_offset(&mut self, topic: &str, record: Record) -> Result<(), DecodeError> {
        let key = record.key.unwrap_or_default();
        let (group, of, partition) = match key_type(&key)? {
            OffsetCommitKey::KEY => {
                decode_key(key).map(|key: OffsetCommitKey| (key.group, key.topic, key.partition))?
            }
            LegacyOffsetCommitKey::KEY => decode_key(key)
                .map(|key: LegacyOffsetCommitKey| (key.group, key.topic, key.partition))?,
            _ => return Ok(()),
        };
        if of == *topic {
            let value = record.value.map(decode_value::<OffsetCommitValue>).transpose()?;
            let key = (group.detach(), partition);
            match value.filter(|value| value.offset >= 0) {
                Some(value) => self.0.insert(key, (value.offset, value.metadata.detach())),
                None => self.0.remove(&key),
            };
        }
        Ok(())
    }
}

/// Translates group offsets of one partition by counting its records as they are copied. In the copy, the records have consecutive
/// offsets from 0.
#[derive(Debug, Clone, Default)]
pub struct OffsetTranslation {
    count: i64,
    /// The group offsets that the copying has not reached yet, highest first.
    ahead: Vec<i64>,
    passed: BTreeMap<i64, i64>,
}

impl OffsetTranslation {
    /// Prepares to translate these positions.
    pub fn of(mut positions: Vec<i64>) -> OffsetTranslation {
        positions.indirect_sort_by(|a, b| b.cmp(a));
        OffsetTranslation { ahead: positions, ..OffsetTranslation::default() }
    }

    /// Counts the next record, which has `offset` in the original, and returns its offset in the copy.
    pub fn next(&mut self, offset: i64) -> i64 {
        while let Some(position) = self.ahead.pop_if(|position| *position <= offset) {
            self.passed.insert(position, self.count);
        }
        self.count += 1;
        self.count - 1
    }

    pub fn count(&self) -> i64 {
        self.count
    }

    /// Translates a group's offset to the copy. Call it after all records have been counted.
    pub fn translated(&self, position: i64) -> i64 {
        self.passed.get(&position).copied().unwrap_or(self.count)
    }
}
