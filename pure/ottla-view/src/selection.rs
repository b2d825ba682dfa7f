//! The keys that a reader of a view asks for, and its position among them.
//!
//! A key that is not plain text has a text form beside its bytes, and a reader may ask by either. The keys whose bytes are selected come
//! first, in the order of their bytes. Those of which only the text form is selected follow, in the order of their texts.

use std::collections::BTreeSet;
use std::ops::Bound::{Included, Unbounded};

use crate::entry::Entry;

/// The default selects all keys.
#[derive(Debug, Clone, Default)]
pub struct KeySelection {
    /// Only these whole keys, unless the set is empty.
    pub keys: BTreeSet<Vec<u8>>,
    pub prefix: Vec<u8>,
    /// `keys` and `prefix` are not compared with text forms.
    pub is_binary: bool,
    /// `None` stands for all partitions.
    pub partitions: Option<BTreeSet<i32>>,
}

/// The default is the position before the first key.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct KeyPosition {
    /// The last key that was selected by its bytes.
    pub after_bytes: Option<Vec<u8>>,
    /// The text form and the bytes of the last key that was selected by its text form.
    pub after_text: Option<(Vec<u8>, Vec<u8>)>,
}

impl KeySelection {
    pub(crate) fn has_partition(&self, partition: i32) -> bool {
        self.partitions.as_ref().is_none_or(|chosen| chosen.contains(&partition))
    }

    pub(crate) fn has_key_of(&self, entry: &Entry) -> bool {
        self.matches(entry.key())
            || self.uses_texts() && entry.text().is_some_and(|text| self.matches(text))
    }

    pub(crate) fn matches(&self, key: &[u8]) -> bool {
        key.starts_with(&self.prefix) && (self.keys.is_empty() || self.keys.contains(key))
    }

    /// Whether text forms can select keys that their bytes do not.
    pub fn uses_texts(&self) -> bool {
        let selects_all = self.prefix.is_empty() && self.keys.is_empty();
        !self.is_binary && !selects_all
    }

    /// The first keys of the selected ranges that may hold `first` or later keys. A range is one key, or else the prefix.
    pub(crate) fn range_starts(&self, first: &[u8]) -> impl Iterator<Item = &[u8]> + use<'_> {
        let keys = self.keys.range::<[u8], _>((Included(first), Unbounded));
        keys.chain(self.keys.is_empty().then_some(&self.prefix)).map(Vec::as_slice)
    }

    pub(crate) fn is_in_range(&self, start: &[u8], key: &[u8]) -> bool {
        key.starts_with(&self.prefix) && (self.keys.is_empty() || key == start)
    }
}

impl KeyPosition {
    /// Moves past the key of an entry that a list of this selection has returned.
    pub fn pass(&mut self, selection: &KeySelection, entry: &Entry) {
        match entry.text() {
            Some(text) if !selection.matches(entry.key()) => {
                self.after_text = Some((text.to_vec(), entry.key().to_vec()))
            }
            _ => self.after_bytes = Some(entry.key().to_vec()),
        }
    }
}
