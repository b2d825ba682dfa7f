//! `--last-by-key`: a first pass finds the last record of each key, so that only the keys need to be kept in memory.
//!
//! [`NewestRecord`] decides about a key that lies in several partitions.

use std::collections::BTreeMap;

use ottla_client::{ConsumedRecord, TopicPartition};
use ottla_protocol::Str;
use ottla_view::NewestRecord;

use crate::commands::{CommandResult, Failure};

#[derive(Default)]
pub(super) struct LastOffsets {
    /// The last record of each key in each partition. The outer key is the topic. The inner key combines the record's key and its
    /// partition, as [`LastOffsets::write_place`] encodes them.
    by_key: BTreeMap<Str, BTreeMap<Box<[u8]>, LastRecord>>,
    place: Vec<u8>,
    bytes: usize,
    /// Whether tombstones are remembered. That is needed if several partitions of a topic are read, because a tombstone may then
    /// supersede a record in another partition.
    pub(super) keeps_deleted: bool,
    pub(super) keyless: u64,
    /// The number of keys that occur in several partitions.
    pub(super) scattered: u64,
}

#[derive(Clone, Copy)]
struct LastRecord {
    /// The record's offset. It is [`DELETED`] for a tombstone, and for a record that a record in another partition supersedes.
    offset: i64,
    timestamp: i64,
}

const DELETED: i64 = -1;
const BYTES_MAX: usize = 1 << 30;
/// The estimated memory of one entry in the map, not counting the bytes of its key.
const ENTRY_BYTES: usize = 80;
const NUMBER_BYTES: usize = 4;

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
        self.write_place(key, partition.partition);
        let keys = self.by_key.entry(partition.topic.clone()).or_default();
        let size = key.len() + ENTRY_BYTES;
        let offset = if record.value.is_some() { record.offset } else { DELETED };
        let last = LastRecord { offset, timestamp: record.timestamp };
        match keys.get_mut(&self.place[..]) {
            _ if offset == DELETED && !self.keeps_deleted => {
                self.bytes -= keys.remove(&self.place[..]).map_or(0, |_| size);
            }
            Some(known) => *known = last,
            None => {
                keys.insert(self.place[..].into(), last);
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

    /// Encodes a record's key and partition into `place`, as the key for the map. The key's length comes first and the partition
    /// last, so that all entries of one record key are adjacent in the map.
    fn write_place(&mut self, key: &[u8], partition: i32) {
        self.place.clear();
        self.place.extend_from_slice(&(key.len() as u32).to_be_bytes());
        self.place.extend_from_slice(key);
        self.place.extend_from_slice(&partition.to_be_bytes());
    }

    /// Ends the first pass. For each key that occurs in several partitions, it keeps the record with the newest timestamp.
    ///
    /// # Errors
    /// Fails if the last records of a key in two partitions have the same timestamp.
    pub(super) fn choose_among_partitions(&mut self) -> CommandResult<()> {
        fn key_of(place: &[u8]) -> &[u8] {
            &place[NUMBER_BYTES..place.len() - NUMBER_BYTES]
        }
        for (topic, keys) in &mut self.by_key {
            let mut entries = keys.iter_mut().peekable();
            let mut rivals = Vec::new();
            while let Some((place, last)) = entries.next() {
                rivals.push(last);
                if entries.peek().is_some_and(|(next, _)| key_of(next) == key_of(place)) {
                    continue;
                }
                self.scattered += u64::from(rivals.len() > 1);
                let newest = NewestRecord::among(
                    rivals.iter().map(|one| (one.timestamp, one.offset != DELETED)),
                );
                let is_latest = |one: &LastRecord| {
                    newest.is_some_and(|newest| newest.timestamp == one.timestamp)
                };
                if newest.is_some_and(|newest| newest.is_tied) {
                    let key = format!("{:.60}", String::from_utf8_lossy(key_of(place)));
                    return Err(Failure::Other(format!(
                        "the key {key:?} lies in several partitions of {topic} with the same timestamp, \
                        so its last record is unknown; read one partition at a time with -p"
                    )));
                }
                for rival in rivals.drain(..).filter(|one| !is_latest(one)) {
                    rival.offset = DELETED;
                }
            }
        }
        Ok(())
    }

    pub(super) fn has(&mut self, partition: &TopicPartition, record: &ConsumedRecord) -> bool {
        let Some(key) = record.key.as_deref() else { return false };
        self.write_place(key, partition.partition);
        let last = self.by_key.get(&partition.topic).and_then(|keys| keys.get(&self.place[..]));
        last.is_some_and(|last| last.offset == record.offset)
    }

    pub(super) fn count(&self) -> u64 {
        let all = self.by_key.values().flat_map(BTreeMap::values);
        all.filter(|last| last.offset != DELETED).count() as u64
    }
}
