//! Checks that a compacted log keeps the last committed value of every key at its offset, and shows nothing that was aborted.
//!
//! Sources: Redpanda 6664 (an aborted record replaced a committed one), 16295 (aborted records became visible) and 3617 (offsets
//! moved).

use std::collections::{BTreeMap, BTreeSet};

use super::violation;
use crate::verdict::Violation;

/// A record with a key. Values are unique; `None` is a tombstone.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct KeyedValue {
    pub key: String,
    pub value: Option<String>,
}

/// The writes to one compacted partition. Aborted ones are not reported.
#[derive(Debug, Default)]
pub struct LastValues {
    /// The records that are known to be committed, with their offsets.
    committed: BTreeSet<(i64, KeyedValue)>,
    /// Records that may be in the log, at any offset.
    doubtful: BTreeSet<KeyedValue>,
}

impl LastValues {
    /// Notes a record whose producer knows that it is committed.
    pub fn committed(&mut self, offset: i64, record: KeyedValue) {
        self.committed.insert((offset, record));
    }

    /// Notes a record whose producer does not know the outcome.
    pub fn doubtful(&mut self, record: KeyedValue) {
        self.doubtful.insert(record);
    }

    /// Checks the committed records that a replica has, in the order of its log.
    pub fn holds(&self, replica: &str, found: &[(i64, KeyedValue)]) -> Option<Violation> {
        let wrong = |text: String| violation("last_values", format!("{replica}: {text}"));
        if let Some(pair) = found.windows(2).find(|pair| pair[0].0 >= pair[1].0) {
            return wrong(format!("offset {} follows offset {}", pair[1].0, pair[0].0));
        }
        let is_known = |one| self.committed.contains(one) || self.doubtful.contains(&one.1);
        if let Some((offset, record)) = found.iter().find(|one| !is_known(one)) {
            return wrong(format!("no producer has committed {record:?} at offset {offset}"));
        }
        let kept = last_of_each_key(found);
        for (key, (offset, record)) in last_of_each_key(&self.committed) {
            let tombstone = KeyedValue { key: key.to_owned(), value: None };
            let is_right = match kept.get(key) {
                Some((at, last)) => at > offset || (at, last) == (offset, record),
                None => *record == tombstone || self.doubtful.contains(&tombstone),
            };
            if !is_right {
                let last = kept.get(key);
                return wrong(format!("{record:?} at {offset} is lost; the key has {last:?}"));
            }
        }
        None
    }

    /// The latest value of each key in a log. This must be the same for all replicas, however far each is compacted.
    pub fn table(found: &[(i64, KeyedValue)]) -> BTreeMap<&str, &str> {
        let last = last_of_each_key(found).into_iter();
        last.filter_map(|(key, (_, record))| Some((key, record.value.as_deref()?))).collect()
    }
}

fn last_of_each_key<'a>(
    records: impl IntoIterator<Item = &'a (i64, KeyedValue)>,
) -> BTreeMap<&'a str, &'a (i64, KeyedValue)> {
    let mut last = BTreeMap::new();
    last.extend(records.into_iter().map(|one| (one.1.key.as_str(), one)));
    last
}

#[cfg(test)]
mod tests {
    use super::{KeyedValue, LastValues};

    #[test]
    fn only_older_values_and_whole_deleted_keys_may_be_missing() {
        let at = |offset: i64, key: &str, value: Option<&str>| {
            (offset, KeyedValue { key: key.to_owned(), value: value.map(str::to_owned) })
        };
        let log = [
            at(0, "a", Some("old")),
            at(1, "a", Some("new")),
            at(2, "b", Some("deleted")),
            at(3, "b", None),
            at(4, "a", Some("doubtful")),
            at(5, "a", Some("aborted")),
            at(6, "a", Some("new")),
        ];
        let mut writes = LastValues::default();
        log[..4].iter().for_each(|(offset, record)| writes.committed(*offset, record.clone()));
        writes.doubtful(log[4].1.clone());
        let holds = |kept: &[usize]| {
            let found: Vec<_> = kept.iter().map(|index| log[*index].clone()).collect();
            writes.holds("t-0", &found).is_none()
        };
        for kept in [&[0, 1, 2, 3][..], &[1, 3], &[1], &[4]] {
            assert!(holds(kept), "{kept:?}");
        }
        for kept in [&[][..], &[0, 3], &[1, 2], &[1, 5], &[6], &[3, 1], &[1, 1]] {
            assert!(!holds(kept), "{kept:?}");
        }
    }
}
