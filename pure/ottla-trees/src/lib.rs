//! Collects into B-trees by insertion and sorts slices, without compiling a sort for each place. [`SharedMap`] is a B-tree whose clones
//! share memory.
//!
//! `collect` and `from_iter` first sort the items, and the compiler generates that sort again for each place that calls them: several
//! kilobytes of code each time (ADR 31). But they take less time for each item. So they remain where a frequent request collects an item for each partition.

use std::collections::{BTreeMap, BTreeSet};

mod shared_map;
mod sort;

pub use shared_map::SharedMap;
pub use sort::IndirectSort;

pub trait CollectTree: IntoIterator + Sized {
    /// Of several values for one key, the last one stays.
    fn collect_map<K: Ord, V>(self) -> BTreeMap<K, V>
    where
        Self: IntoIterator<Item = (K, V)>,
    {
        let mut map = BTreeMap::new();
        for (key, value) in self {
            map.insert(key, value);
        }
        map
    }

    fn collect_set(self) -> BTreeSet<Self::Item>
    where
        Self::Item: Ord,
    {
        let mut set = BTreeSet::new();
        for item in self {
            set.insert(item);
        }
        set
    }
}

impl<I: IntoIterator> CollectTree for I {}
