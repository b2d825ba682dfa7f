//! Finds the readers that a change of a view concerns. The cost grows with the changes and with those readers, but not with the
//! readers that select other keys.

use std::collections::{BTreeMap, BTreeSet};

use crate::entry::EntryState;
use crate::selection::KeySelection;
use crate::view::KeyView;

/// The selections of a view's readers, each with a number that the caller chooses.
#[derive(Debug, Default)]
pub struct SelectionIndex {
    by_key: ReadersByName,
    by_prefix: ReadersByName,
    /// The number of readers by the length of their prefix.
    prefix_lengths: BTreeMap<usize, usize>,
}

type ReadersByName = BTreeMap<Vec<u8>, BTreeSet<u64>>;

impl SelectionIndex {
    pub fn insert(&mut self, reader: u64, selection: &KeySelection) {
        for key in &selection.keys {
            self.by_key.entry(key.clone()).or_default().insert(reader);
        }
        if selection.keys.is_empty() {
            self.by_prefix.entry(selection.prefix.clone()).or_default().insert(reader);
            *self.prefix_lengths.entry(selection.prefix.len()).or_default() += 1;
        }
    }

    /// Takes the arguments that [`Self::insert`] had.
    pub fn remove(&mut self, reader: u64, selection: &KeySelection) {
        selection.keys.iter().for_each(|key| remove_reader(&mut self.by_key, key, reader));
        if selection.keys.is_empty() {
            remove_reader(&mut self.by_prefix, &selection.prefix, reader);
            self.prefix_lengths.entry(selection.prefix.len()).and_modify(|count| *count -= 1);
            self.prefix_lengths.retain(|_, count| *count > 0);
        }
    }

    /// Calls `tell` for each reader that may select a change after the change `after`, with a number at or below that of the first
    /// such change. A reader with several keys may be told several times, and then the lowest number counts.
    pub fn find_readers(&self, view: &KeyView, after: u64, mut tell: impl FnMut(u64, u64)) {
        if self.by_key.is_empty() && self.by_prefix.is_empty() {
            return;
        }
        // The view has already forgotten one of these changes, so any reader may have missed a deletion.
        if view.forgotten_through > after {
            let readers = self.by_key.values().chain(self.by_prefix.values()).flatten();
            return readers.for_each(|reader| tell(*reader, after + 1));
        }
        let mut told = BTreeSet::new();
        let entries = (view.log.position_after(after)..view.log.len()).map(|at| &view.log[at]);
        for entry in entries.filter(|entry| entry.state != EntryState::Obsolete) {
            for name in [entry.key()].into_iter().chain(entry.text()) {
                let prefixes =
                    self.prefix_lengths.range(..=name.len()).map(|(length, _)| &name[..*length]);
                let lookups = prefixes.map(|prefix| (prefix, false)).chain([(name, true)]);
                for (name, is_whole) in lookups {
                    let table = if is_whole { &self.by_key } else { &self.by_prefix };
                    if let Some(readers) = table.get(name)
                        && told.insert((name, is_whole))
                    {
                        readers.iter().for_each(|reader| tell(*reader, entry.change));
                    }
                }
            }
        }
    }
}

fn remove_reader(table: &mut ReadersByName, name: &[u8], reader: u64) {
    if let Some(readers) = table.get_mut(name)
        && readers.remove(&reader)
        && readers.is_empty()
    {
        table.remove(name);
    }
}
