//! Compares a topic with its copy by reading both. It does not trust the offsets that the copying tool has stored, because those
//! still look right if a topic was copied twice or the target was emptied.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use ottla_env::Env;
use ottla_protocol::records::Record;
use ottla_trees::CollectTree;

use super::description::TopicDescription;
use super::schemas::NamedSchema;
use super::walk::{RecordWalk, digest, digest_of};
use crate::client::Client;
use crate::error::Error;
use crate::topic_partition::TopicPartition;

/// The comparison of one partition with its copy.
pub struct PartitionComparison<'a, E: Env> {
    originals: RecordWalk<'a, E>,
    copies: RecordWalk<'a, E>,
    /// An upper bound for the number of records that the source has deleted. By default it is the source's log start offset.
    pub start: i64,
    /// The source's end when the comparison began. The target must have all records below it, and may have later records.
    due: i64,
    /// Offsets in the target that are known to hold copies of records that the source has deleted.
    pub deleted_copies: Vec<Range<i64>>,
    /// The time of the source's first record, once it is read.
    first_timestamp: Option<i64>,
    /// Gets each schema that a record of the source names.
    note_schema: &'a mut (dyn FnMut(NamedSchema) + Send),
}

/// Says which of the two clusters could not be read.
#[derive(Debug)]
pub enum UnreadableSide {
    Source(Error),
    Target(Error),
}

/// The number of equal records or keys, or the first difference.
pub type ComparedRecords = Result<u64, String>;

/// A hash of a partition's records and their order. It is used when the original cannot be read at the same time as its copy.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct PartitionDigest {
    pub records: u64,
    hash: u64,
}

impl<'a, E: Env> PartitionComparison<'a, E> {
    /// Both readers must start at their log start offsets.
    pub fn new(
        originals: RecordWalk<'a, E>,
        copies: RecordWalk<'a, E>,
        due: i64,
        note_schema: &'a mut (dyn FnMut(NamedSchema) + Send),
    ) -> Self {
        PartitionComparison {
            start: originals.rest.start,
            originals,
            copies,
            due,
            deleted_copies: Vec::new(),
            first_timestamp: None,
            note_schema,
        }
    }

    /// Each record of the source must be in the target, once and in order. The target may begin with records that the
    /// source has removed.
    pub async fn in_order(mut self) -> Result<ComparedRecords, UnreadableSide> {
        let source = self.originals.partition.clone();
        let mut count = 0;
        let mut older_left = self.start;
        // The target may begin with records that the source has deleted. As long as all source records so far are identical, such
        // an older record cannot be told from their copies. `leading` is the hash of those identical records.
        let mut leading = None;
        while let Some(original) = self.next_original().await? {
            let mut copy = self.next_copy().await?;
            while older_left > 0
                && copy.as_ref().is_some_and(|copy| {
                    difference(&original, copy).is_some()
                        && self.may_be_deleted(copy.offset, copy.timestamp)
                        && (count == 0 || leading == Some(digest(copy)))
                })
            {
                older_left -= 1;
                copy = self.next_copy().await?;
            }
            let at = original.offset;
            let Some(copy) = copy else {
                let lack = format!("the target lacks the record at offset {at} of {source}");
                return Ok(if at < self.due { Err(lack) } else { Ok(count) });
            };
            if let Some(field) = difference(&original, &copy) {
                return Ok(Err(format!(
                    "offset {at} of {source} and offset {} of its copy differ in their {field}",
                    copy.offset
                )));
            }
            if count == 0 || leading.is_some() {
                leading = Some(digest(&original)).filter(|own| count == 0 || leading == Some(*own));
            }
            count += 1;
        }
        if let Some(fault) = self.unread_originals() {
            return Ok(Err(fault));
        }
        while let Some(extra) = self.next_copy().await? {
            if older_left == 0
                || !self.may_be_deleted(extra.offset, extra.timestamp)
                || count > 0 && leading != Some(digest(&extra))
            {
                return Ok(Err(self.surplus(extra.offset)));
            }
            older_left -= 1;
        }
        Ok(Ok(count))
    }

    /// Each side compacts at its own time, so only the last record of each key must be equal. If the source also
    /// `deletes` old records, the target may still have their keys.
    pub async fn by_key(mut self, deletes: bool) -> Result<ComparedRecords, UnreadableSide> {
        let mut found = BTreeMap::new();
        while let Some(copy) = self.next_copy().await? {
            found.insert(digest_of(&copy.key), (state(&copy), copy.offset, copy.timestamp));
        }
        // The keys whose last record differs so far. The source may have received more records since the comparison began, so a
        // later record either resolves the difference or is ignored.
        let mut wrong = BTreeMap::new();
        let mut right = BTreeMap::new();
        while let Some(original) = self.next_original().await? {
            let key = digest_of(&original.key);
            if found.get(&key).and_then(|(state, ..)| *state) == state(&original) {
                wrong.remove(&key);
                right.insert(key, original.value.is_some());
            } else if original.offset < self.due {
                wrong.insert(key, original.offset);
            }
        }
        if let Some(fault) = self.unread_originals() {
            return Ok(Err(fault));
        }
        if let Some(at) = wrong.values().min() {
            return Ok(Err(format!(
                "the target lacks the record at offset {at} of {}, or has a later one for its key",
                self.originals.partition
            )));
        }
        let extra = found.iter().filter(|(key, (state, at, timestamp))| {
            let is_explained = deletes && self.may_be_deleted(*at, *timestamp);
            state.is_some() && !right.contains_key(key) && !is_explained
        });
        Ok(match extra.map(|(_, (_, at, _))| at).min() {
            Some(at) => Err(self.surplus(*at)),
            None => Ok(right.values().filter(|has_value| **has_value).count() as u64),
        })
    }

    /// Whether a record that only the target has may be one that the source once had and has deleted. Any other extra record is a
    /// difference, even if the source is empty and so has no timestamp to compare with.
    fn may_be_deleted(&self, offset: i64, timestamp: i64) -> bool {
        self.start > 0
            && (self.first_timestamp.is_some_and(|first| timestamp <= first)
                || self.deleted_copies.iter().any(|copies| copies.contains(&offset)))
    }

    async fn next_original(&mut self) -> Result<Option<Record>, UnreadableSide> {
        let record = self.originals.next().await.map_err(UnreadableSide::Source)?;
        self.first_timestamp = self.first_timestamp.or(record.as_ref().map(|one| one.timestamp));
        record.iter().flat_map(NamedSchema::in_record).for_each(&mut *self.note_schema);
        Ok(record)
    }

    async fn next_copy(&mut self) -> Result<Option<Record>, UnreadableSide> {
        self.copies.next().await.map_err(UnreadableSide::Target)
    }

    fn surplus(&self, offset: i64) -> String {
        let source = &self.originals.partition;
        format!("the source lacks the record at offset {offset} of the copy of {source}")
    }

    fn unread_originals(&self) -> Option<String> {
        let at = self.originals.rest.start;
        (at < self.due).then(|| {
            format!(
                "a transaction is open at offset {at} of {}, and the records from there on wait",
                self.originals.partition
            )
        })
    }
}

impl PartitionDigest {
    pub fn add(&mut self, record: &Record) {
        self.records += 1;
        self.hash = digest_of(&(self.hash, digest(record)));
    }

    /// Reads these offsets of the copy, and says how they differ from the records that were added.
    pub async fn difference<E: Env>(
        &self,
        target: &Client<E>,
        copy: &TopicPartition,
        offsets: Range<i64>,
    ) -> Result<Option<String>, Error> {
        let mut walk = RecordWalk::new(target, copy, offsets);
        let mut found = PartitionDigest::default();
        while let Some(record) = walk.next().await? {
            found.add(&record);
        }
        Ok(if !walk.rest.is_empty() {
            Some(format!("{copy} cannot be read from offset {} on", walk.rest.start))
        } else if found.records != self.records {
            Some(format!("{copy} has {} records instead of {}", found.records, self.records))
        } else {
            (found != *self).then(|| format!("{copy} has other records than its original"))
        })
    }
}

/// Says how the partitions and the replicas of a copy differ from those of its original.
pub fn shape_differences(original: &TopicDescription, copy: &TopicDescription) -> Vec<String> {
    let mut found = Vec::new();
    if copy.partitions != original.partitions {
        found.push(format!(
            "it has {} partitions instead of {}, so producers choose other partitions for their keys",
            copy.partitions, original.partitions
        ));
    }
    if copy.replicas < original.replicas {
        found.push(format!(
            "its replication factor is {} instead of {}",
            copy.replicas, original.replicas
        ));
    }
    if original.settings.is_tiered() && !copy.settings.is_tiered() {
        found.push("it is not tiered, so all of its records stay on the disks".to_owned());
    }
    found
}

/// Says which of these effective settings of the original the copy lacks.
pub fn setting_differences(
    original: &TopicDescription,
    copy: &TopicDescription,
    keys: &BTreeSet<&str>,
) -> Vec<String> {
    let differences = keys.iter().filter_map(|key| {
        let wanted = original.settings.values.get(*key)?;
        match copy.settings.values.get(*key) {
            Some(found) if words(found) == words(wanted) => None,
            Some(found) => Some(format!("it has {key}={found} instead of {wanted}")),
            None => Some(format!("it lacks {key}={wanted}")),
        }
    });
    differences.collect()
}

/// A broker may spell a list or a boolean in its own way.
fn words(value: &str) -> BTreeSet<String> {
    let word = |text: &str| match text.parse::<f64>() {
        Ok(number) if text.contains('.') => number.to_string(),
        _ => text.to_ascii_lowercase(),
    };
    value.split(',').map(|text| word(text.trim())).collect_set()
}

/// The hash of a key's last record. A deleted key counts as equal to a key that never existed.
fn state(record: &Record) -> Option<u64> {
    record.value.is_some().then(|| digest(record))
}

fn difference(one: &Record, other: &Record) -> Option<&'static str> {
    let fields = [
        (one.key != other.key, "key"),
        (one.value != other.value, "value"),
        (one.headers != other.headers, "headers"),
        (one.timestamp != other.timestamp, "time"),
    ];
    fields.into_iter().find(|(differs, _)| *differs).map(|(_, field)| field)
}
