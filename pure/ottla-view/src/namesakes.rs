//! Different keys that have one text form, such as `tea` and the JSON string `"tea"`. Compaction keeps them apart, but a reader that
//! knows keys by their text has one place for them.

use crate::entry::Entry;
use crate::newest::KeyState;
use crate::selection::KeySelection;
use crate::view::KeyView;

impl KeyView {
    /// The values that a reader must get again after the updates of `state`, oldest first. There are none unless another selected
    /// key with the same text form has a value.
    ///
    /// A reader that stores values by their text form keeps the last one that it gets, and a deletion of either key removes it.
    /// Without the repetition, its table would depend on whether it has followed the changes or has read the state afterwards.
    pub fn values_to_repeat<'a>(
        &'a self,
        state: &KeyState<'a>,
        selection: &KeySelection,
    ) -> Vec<&'a Entry> {
        let Some(own) = state.entries.first() else { return Vec::new() };
        let is_other = |entry: &&Entry| {
            entry.key() != own.key()
                && entry.identifying_text().and(own.identifying_text()).is_none()
                && selection.has_key_of(entry)
        };
        if !self.has_key_texts() {
            return Vec::new();
        }
        let others = self.entries_named(own.name()).filter(is_other).take(NAMESAKES_MAX);
        let mut values = Vec::from_iter(
            others.flat_map(|entry| self.state_of(entry, selection).values().collect::<Vec<_>>()),
        );
        if !values.is_empty() {
            values.extend(state.values());
            sort_by_age(&mut values);
        }
        values
    }

    /// The records and remembered deletions of all keys with this text form, in all partitions. If there is none, or with
    /// `is_binary`, those of the key with these bytes.
    pub fn entries_for_write<'a>(&'a self, name: &'a [u8], is_binary: bool) -> Vec<&'a Entry> {
        let mut entries = Vec::new();
        if !is_binary {
            entries.extend(self.entries_named(name));
        }
        if entries.is_empty() {
            let positions = self.positions_of_bytes(name);
            entries.extend(positions.flat_map(|at| self.entries_of(&self.log[at])));
        }
        sort_by_age(&mut entries);
        entries
    }

    fn entries_named<'a>(&'a self, name: &'a [u8]) -> impl Iterator<Item = &'a Entry> {
        let by_text = self.texts.positions_from(&self.log, (name, &[], i32::MIN));
        let by_text =
            by_text.map(|at| &self.log[at]).take_while(move |entry| entry.text() == Some(name));
        let plain = self.positions_of_bytes(name).map(|at| &self.log[at]);
        by_text.chain(plain.filter(|entry| entry.text().is_none()))
    }
}

fn sort_by_age(entries: &mut Vec<&Entry>) {
    entries.sort_unstable_by_key(|entry| (entry.timestamp, entry.partition, entry.offset));
    entries.dedup_by_key(|entry| entry.change);
}

/// JSON's escapes give one text any number of spellings, and each would be repeated after each of the others.
const NAMESAKES_MAX: usize = 32;
