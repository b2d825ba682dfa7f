//! `--last-by-key`: a first pass finds the last record of each key, so only the keys take memory.

use std::collections::BTreeMap;

use ottla_client::{ConsumedRecord, TopicPartition};

use crate::commands::{CommandResult, Failure};

/// Like compaction, it looks at each partition alone.
#[derive(Default)]
pub(super) struct LastOffsets {
    by_key: BTreeMap<TopicPartition, BTreeMap<Box<[u8]>, i64>>,
    bytes: usize,
    pub(super) keyless: u64,
}

const BYTES_MAX: usize = 1 << 30;
/// The memory of an entry beside its key.
const ENTRY_BYTES: usize = 64;

impl LastOffsets {
    pub(super) fn add(
        &mut self,
        partition: &TopicPartition,
        record: &ConsumedRecord,
    ) -> CommandResult<()> {
        let Some(key) = record.key.as_deref() else {
            self.keyless += 1;
            return Ok(());
        };
        let (keys, size) =
            (self.by_key.entry(partition.clone()).or_default(), key.len() + ENTRY_BYTES);
        match keys.get_mut(key) {
            _ if record.value.is_none() => self.bytes -= keys.remove(key).map_or(0, |_| size),
            Some(offset) => *offset = record.offset,
            None => {
                keys.insert(key.into(), record.offset);
                self.bytes += size;
            }
        }
        match self.bytes {
            0..=BYTES_MAX => Ok(()),
            _ => Err(Failure::Other(format!(
                "--last-by-key keeps at most {} GiB of keys; read fewer partitions at a time with -p",
                BYTES_MAX >> 30
            ))),
        }
    }

    pub(super) fn has(&self, partition: &TopicPartition, record: &ConsumedRecord) -> bool {
        let keys = self.by_key.get(partition).zip(record.key.as_deref());
        keys.and_then(|(keys, key)| keys.get(key)) == Some(&record.offset)
    }

    pub(super) fn count(&self) -> u64 {
        self.by_key.values().map(|keys| keys.len() as u64).sum()
    }
}
