//! Finds the selected keys of a view. It visits no others, so its cost does not depend on the size of the view.

use crate::changelog::Changelog;
use crate::entry::Entry;
use crate::key_index::{KeyIndex, SortKey, sort_key};
use crate::newest::KeyState;
use crate::selection::{KeyPosition, KeySelection};
use crate::view::KeyView;

impl KeyView {
    /// The state of an entry's key in the selected partitions.
    pub fn state_of<'a>(&'a self, entry: &'a Entry, selection: &KeySelection) -> KeyState<'a> {
        KeyState::new(
            self.entries_of(entry).filter(|entry| selection.has_partition(entry.partition)),
        )
    }

    /// One entry for each selected key after a position. The key may have no value: [`Self::state_of`] tells.
    pub fn list<'a>(
        &'a self,
        selection: &'a KeySelection,
        position: &'a KeyPosition,
    ) -> impl Iterator<Item = &'a Entry> {
        let by_bytes = selected(&self.index, &self.log, selection, bytes_bound(position));
        let by_text = selection
            .uses_texts()
            .then(|| selected(&self.texts, &self.log, selection, text_bound(position)));
        let by_text = by_text.into_iter().flatten().filter(|entry| !selection.matches(entry.key()));
        one_for_each_key(by_bytes.chain(by_text))
    }

    /// The position that lies `count` keys with a value before another one, in a selection by prefix.
    pub fn step_back(
        &self,
        selection: &KeySelection,
        position: &KeyPosition,
        count: usize,
    ) -> KeyPosition {
        let by_text =
            self.texts.positions_before(&self.log, text_bound(position)).map(|at| &self.log[at]);
        let by_text = by_text.take_while(|entry| selection.matches(sort_key::<true>(entry).0));
        let by_text = by_text.filter(|entry| !selection.matches(entry.key()));
        let by_bytes =
            self.index.positions_before(&self.log, bytes_bound(position)).map(|at| &self.log[at]);
        let by_bytes = by_bytes.take_while(|entry| selection.matches(entry.key()));
        let earlier = one_for_each_key(by_text.chain(by_bytes));
        let mut earlier = earlier
            .filter(|entry| self.state_of(entry, selection).values_at(entry).next().is_some());
        let Some(entry) = earlier.nth(count) else { return KeyPosition::default() };
        let mut found = KeyPosition { after_bytes: position.after_bytes.clone(), after_text: None };
        found.pass(selection, entry);
        found
    }

    /// The position after a key that a caller names. `None` if the view has no key with this text form, and so cannot tell where its
    /// bytes would stand.
    pub fn position_after(&self, selection: &KeySelection, key: Vec<u8>) -> Option<KeyPosition> {
        let with_text =
            self.texts.positions_from(&self.log, (&key, &[], i32::MIN)).map(|at| &self.log[at]);
        let named = with_text
            .take_while(|entry| entry.text() == Some(&key))
            .last()
            .map(|entry| entry.key().to_vec());
        if selection.is_binary
            || self.texts.is_empty()
            || self.positions_of_bytes(&key).next().is_some()
        {
            return Some(KeyPosition { after_bytes: Some(key), after_text: None });
        }
        if selection.uses_texts() {
            // No text has this byte, so all plain keys with the prefix stand before it.
            let after_bytes = if named.is_some() {
                [&selection.prefix[..], &[u8::MAX]].concat()
            } else {
                key.clone()
            };
            return Some(KeyPosition {
                after_bytes: Some(after_bytes),
                after_text: Some((key, named.unwrap_or_default())),
            });
        }
        // The bytes of a JSON string are text too, and a caller may name any place among them.
        let is_plain =
            self.texts.len() < self.index.len() || key.starts_with(b"\"") || key.is_empty();
        let after_bytes = Some(named.or(is_plain.then_some(key))?);
        Some(KeyPosition { after_bytes, after_text: None })
    }

    /// Whether any key has a text form that differs from its bytes.
    pub fn has_key_texts(&self) -> bool {
        !self.texts.is_empty()
    }
}

fn selected<'a, const BY_TEXT: bool>(
    index: &'a KeyIndex<BY_TEXT>,
    log: &'a Changelog,
    selection: &'a KeySelection,
    first: SortKey<'a>,
) -> impl Iterator<Item = &'a Entry> {
    selection.range_starts(first.0).flat_map(move |start| {
        let entries =
            index.positions_from(log, first.max((start, &[], i32::MIN))).map(|at| &log[at]);
        entries.take_while(move |entry| selection.is_in_range(start, sort_key::<BY_TEXT>(entry).0))
    })
}

fn one_for_each_key<'a>(
    entries: impl Iterator<Item = &'a Entry>,
) -> impl Iterator<Item = &'a Entry> {
    let mut last = None;
    entries.filter(move |entry| last.replace(entry.key()) != Some(entry.key()))
}

fn bytes_bound(position: &KeyPosition) -> SortKey<'_> {
    position.after_bytes.as_ref().map_or(START, |key| (key, &[], i32::MAX))
}

fn text_bound(position: &KeyPosition) -> SortKey<'_> {
    position.after_text.as_ref().map_or(START, |(text, key)| (text, key, i32::MAX))
}

/// No partition has the lowest or the highest number.
const START: SortKey<'static> = (&[], &[], i32::MIN);
