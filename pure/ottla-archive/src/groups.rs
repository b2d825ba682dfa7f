//! The positions of groups in one topic, from the coordinators' records, and their translation to a copy of the topic.

use std::collections::BTreeMap;

use ottla_protocol::messages::{
    LegacyOffsetCommitKey, OffsetCommitKey, OffsetCommitValue, ShareSnapshotKey,
    ShareSnapshotValue, ShareUpdateKey, ShareUpdateValue,
};
use ottla_protocol::records::Record;
use ottla_protocol::records::coordinator_record::{decode_key, decode_value, key_type};
use ottla_protocol::{DecodeError, Record as _, Str, Uuid};

/// The next offset of each group, by its name and the partition.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct GroupPositions(pub BTreeMap<(Str, i32), i64>);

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
            self.set(&group, partition, value.map(|value| value.offset));
        }
        Ok(())
    }

    /// Applies a record of `__share_group_state`.
    ///
    /// # Errors
    /// If it cannot be read.
    pub fn apply_share(&mut self, topic_id: Uuid, record: Record) -> Result<(), DecodeError> {
        let key = record.key.unwrap_or_default();
        if key_type(&key)? == ShareSnapshotKey::KEY {
            let key: ShareSnapshotKey = decode_key(key)?;
            if key.topic_id == topic_id {
                let value = record.value.map(decode_value::<ShareSnapshotValue>).transpose()?;
                self.set(&key.group_id, key.partition, value.map(|value| value.start_offset));
            }
        } else if let Some(value) = record.value {
            let key: ShareUpdateKey = decode_key(key)?;
            let start = decode_value::<ShareUpdateValue>(value)?.start_offset;
            if key.topic_id == topic_id && start >= 0 {
                self.set(&key.group_id, key.partition, Some(start));
            }
        }
        Ok(())
    }

    fn set(&mut self, group: &Str, partition: i32, offset: Option<i64>) {
        let key = (group.detach(), partition);
        match offset.filter(|offset| *offset >= 0) {
            Some(offset) => self.0.insert(key, offset),
            None => self.0.remove(&key),
        };
    }
}

/// Counts the records of a partition as they are copied. A copy has them at offsets from 0, without holes.
#[derive(Debug, Clone, Default)]
pub struct OffsetTranslation {
    count: i64,
    /// Positions that the copy has not reached, the highest first.
    ahead: Vec<i64>,
    passed: BTreeMap<i64, i64>,
}

impl OffsetTranslation {
    /// Prepares to translate these positions.
    pub fn of(mut positions: Vec<i64>) -> OffsetTranslation {
        positions.sort_unstable_by(|a, b| b.cmp(a));
        OffsetTranslation { ahead: positions, ..OffsetTranslation::default() }
    }

    /// Returns the offset in the copy of the next record.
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

    /// The position in the whole copy.
    pub fn translated(&self, position: i64) -> i64 {
        self.passed.get(&position).copied().unwrap_or(self.count)
    }
}
