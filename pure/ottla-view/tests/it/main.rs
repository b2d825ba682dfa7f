//! Tests the view against a plain map as its model, with readers of changes that run at any speed.

use std::collections::BTreeMap;

use ottla_random::SplitMix;
use ottla_view::{
    ChangeCursor, CursorExpired, Entry, KeyPosition, KeySelection, KeyState, KeyView, NewRecord,
    SelectionIndex,
};

/// The offset of each key's value.
type Model = BTreeMap<Vec<u8>, i64>;

fn record<'a>(offset: i64, key: &'a [u8], value: Option<&'a [u8]>) -> NewRecord<'a> {
    NewRecord {
        partition: 0,
        offset,
        timestamp: 7,
        key,
        key_text: None,
        is_identified_by_text: false,
        value,
        headers: &[],
    }
}

fn all() -> KeySelection {
    KeySelection::default()
}

struct Reader {
    cursor: ChangeCursor,
    selection: KeySelection,
    keys: Model,
    resets: usize,
}

impl Reader {
    fn new(view: &KeyView, selection: KeySelection) -> Reader {
        Reader { cursor: ChangeCursor::new(view), selection, keys: Model::new(), resets: 0 }
    }

    /// Returns whether it has reached the end.
    fn read(&mut self, view: &KeyView, mut count: usize) -> bool {
        let taken = self.cursor.read(view, &self.selection, |state| {
            for entry in state.updates() {
                match entry.value() {
                    Some(_) => self.keys.insert(entry.key().to_vec(), entry.offset),
                    None => self.keys.remove(entry.key()),
                };
            }
            count -= 1;
            count > 0
        });
        taken.unwrap_or_else(|CursorExpired| {
            *self = Reader { resets: self.resets + 1, ..Reader::new(view, self.selection.clone()) };
            false
        })
    }
}

/// Half of the keys have a text form, which is the key backwards.
fn text_of(key: &[u8]) -> Option<String> {
    (key.last()? % 2 == 0).then(|| key.iter().rev().map(|byte| char::from(*byte)).collect())
}

/// The timestamp and the offset of the last record, and whether it has a value, by key and partition.
type LastRecords = BTreeMap<Vec<u8>, BTreeMap<i32, (i64, i64, bool)>>;

fn expected(records: &LastRecords, selection: &KeySelection) -> Model {
    let matches = |key: &[u8]| {
        key.starts_with(&selection.prefix)
            && (selection.keys.is_empty() || selection.keys.contains(key))
    };
    let is_selected = |key: &[u8]| {
        matches(key)
            || !selection.is_binary && text_of(key).is_some_and(|text| matches(text.as_bytes()))
    };
    let newest = records.iter().filter(|(key, _)| is_selected(key)).filter_map(|(key, last)| {
        let last = last.iter().filter(|(partition, _)| {
            selection.partitions.as_ref().is_none_or(|all| all.contains(partition))
        });
        let (_, offset, has_value) = last.map(|(_, record)| *record).max()?;
        has_value.then(|| (key.clone(), offset))
    });
    newest.collect()
}

/// Lists the keys one by one, and checks that a step back leads to the previous key.
fn listed(view: &KeyView, selection: &KeySelection) -> Vec<(Vec<u8>, i64)> {
    let next = |position: &KeyPosition| {
        let mut states =
            view.list(selection, position).map(|entry| view.state_of(entry, selection));
        let entry = states.find_map(|state| state.values().next())?;
        let mut passed = position.clone();
        passed.pass(selection, entry);
        Some(((entry.key().to_vec(), entry.offset), passed))
    };
    let steps =
        Vec::from_iter(std::iter::successors(next(&KeyPosition::default()), |(_, position)| {
            next(position)
        }));
    if selection.keys.is_empty() {
        for step in &steps {
            assert_eq!(next(&view.step_back(selection, &step.1, 1)).as_ref(), Some(step));
        }
    }
    steps.into_iter().map(|(key, _)| key).collect()
}

#[test]
fn lists_and_readers_agree_with_a_map() {
    let selections = [
        KeySelection { prefix: b"2".into(), ..all() },
        all(),
        all(),
        KeySelection { prefix: b"2".into(), is_binary: true, ..all() },
        KeySelection { keys: ["", "1", "21", "22"].map(Vec::from).into(), ..all() },
        KeySelection { partitions: Some([1].into()), ..all() },
    ];
    let mut resets = 0;
    for seed in 0..9 {
        let mut rng = SplitMix::new(seed);
        let keys = [3, 200, 20_000][seed as usize % 3];
        let mut view = KeyView::default();
        let mut records = LastRecords::new();
        let mut readers = selections.clone().map(|selection| Reader::new(&view, selection));
        for offset in 0..20_000 {
            let key = rng.below(keys).to_string().replace('0', "").into_bytes();
            let partition = rng.below(2) as i32;
            // The timestamps are unique, and a little out of order.
            let timestamp = (offset + rng.below_i64(300)) * 20_000 + offset;
            let value = (rng.below(3) > 0).then(|| vec![offset as u8; rng.below(40)]);
            let text = text_of(&key);
            view.apply(&NewRecord {
                partition,
                timestamp,
                key_text: text.as_deref(),
                is_identified_by_text: seed % 2 == 0,
                ..record(offset, &key, value.as_deref())
            });
            records.entry(key).or_default().insert(partition, (timestamp, offset, value.is_some()));
            if rng.below(3000) == 0 {
                let start = offset - 300 - rng.below_i64(2000);
                view.expire(|partition| if partition == 1 { start } else { 0 });
                records
                    .values_mut()
                    .filter_map(|last| last.get_mut(&1))
                    .for_each(|record| record.2 &= record.1 >= start);
            }
            for (reader, pause) in readers.iter_mut().zip([20, 500, 30_000, 100, 100, 100]) {
                if rng.below(pause) == 0 && reader.read(&view, 1 + rng.below(100)) && keys < 1000 {
                    assert_eq!(reader.keys, expected(&records, &reader.selection), "seed {seed}");
                }
            }
        }
        assert_eq!(view.len(), expected(&records, &all()).len());
        for reader in &mut readers {
            while !reader.read(&view, 100) {}
            let expected = expected(&records, &reader.selection);
            assert_eq!(reader.keys, expected, "seed {seed}");
            resets += reader.resets;
            let mut listed = listed(&view, &reader.selection);
            if reader.selection.uses_texts() {
                listed.sort();
            }
            assert_eq!(listed, Vec::from_iter(expected), "seed {seed}");
        }
    }
    assert!(resets > 0, "no reader was too slow");
}

#[test]
fn a_second_pass_applies_the_tombstones_that_came_before_their_values() {
    let mut view = KeyView::default();
    let keys = Vec::from_iter((0..10_000_i64).map(|offset| (offset, offset.to_be_bytes())));
    let tombstones = keys.iter().map(|(offset, key)| NewRecord {
        partition: 1,
        timestamp: 8,
        ..record(*offset, key, None)
    });
    tombstones.clone().for_each(|tombstone| view.apply(&tombstone));
    keys.iter().for_each(|(offset, key)| view.apply(&record(*offset, key, Some(b"old"))));
    assert!(view.has_forgotten() && !view.is_empty());
    tombstones.for_each(|tombstone| view.reapply_tombstone(&tombstone));
    assert_eq!((view.len(), listed(&view, &all())), (0, Vec::new()));
}

#[test]
fn a_key_stays_one_key_when_its_schema_changes() {
    let mut view = KeyView::default();
    let row = |offset, key, value| NewRecord {
        key_text: Some("7"),
        is_identified_by_text: true,
        ..record(offset, key, value)
    };
    view.apply(&row(0, b"old", Some(b"")));
    view.apply(&row(1, b"new", Some(b"")));
    let mut reader = Reader::new(&view, all());
    assert!(reader.read(&view, 2));
    assert_eq!((view.len(), reader.keys), (1, [(b"new".into(), 1)].into()));
    view.apply(&row(2, b"new", None));
    (3..10_000_i64).for_each(|offset| view.apply(&record(offset, &offset.to_be_bytes(), None)));
    assert_eq!((view.has_forgotten(), view.len(), listed(&view, &all())), (true, 0, Vec::new()));
}

#[test]
fn one_read_finds_one_key_among_many() {
    let mut view = KeyView::default();
    (0..30_000)
        .for_each(|offset| view.apply(&record(offset, offset.to_string().as_bytes(), Some(b""))));
    let mut reader = Reader::new(&view, KeySelection { keys: [b"9999".into()].into(), ..all() });
    assert!(reader.read(&view, 100));
    assert_eq!(reader.keys, [(b"9999".into(), 9999)].into());
}

/// Goal: the index stays sorted when whole ranges of keys come and go, which changes the prefixes that its leaves share.
#[test]
fn keys_with_long_common_prefixes_stay_in_order() {
    let prefixes: [&[u8]; 6] =
        [b"", b"\0\0\0\0\0", b"customer/", b"customer/eu/", b"customer/us/", b"\xff\xff"];
    for seed in 0..4 {
        let mut rng = SplitMix::new(seed);
        let mut view = KeyView::default();
        let mut model = std::collections::BTreeSet::new();
        for _ in 0..30 {
            let prefix = prefixes[rng.below(prefixes.len())];
            let value = (rng.below(5) > 1).then_some(&b"v"[..]);
            let keys = match value {
                Some(_) => Vec::from_iter(
                    (0..1500).map(|_| [prefix, rng.below(9000).to_string().as_bytes()].concat()),
                ),
                None => {
                    model.iter().filter(|key: &&Vec<u8>| key.starts_with(prefix)).cloned().collect()
                }
            };
            for key in keys {
                view.apply(&record(0, &key, value));
                let only = KeySelection { keys: [key.clone()].into(), ..all() };
                assert_eq!(listed(&view, &only).len(), usize::from(value.is_some()), "seed {seed}");
                if value.is_some() {
                    model.insert(key)
                } else {
                    model.remove(&key)
                };
            }
            let selection = all();
            let start = KeyPosition::default();
            let listed = view.list(&selection, &start).filter(|entry| entry.value().is_some());
            assert!(listed.map(Entry::key).eq(&model), "seed {seed}");
        }
    }
}

#[test]
fn headers_come_back_and_a_deletion_keeps_them() {
    let headers: [(&[u8], Option<&[u8]>); 3] = [(b"a", None), (b"", Some(b"")), (b"a", Some(b"b"))];
    let mut view = KeyView::default();
    let mut cursor = ChangeCursor::new(&view);
    assert_eq!(cursor.read(&view, &all(), |_| true), Ok(true));
    let mut changes = Vec::new();
    for change in
        [NewRecord { headers: &headers, ..record(0, b"k", Some(b"")) }, record(1, b"k", None)]
    {
        view.apply(&change);
        let is_at_end = cursor.read(&view, &all(), |state: &KeyState<'_>| {
            let entry = state.updates().next().unwrap();
            assert_eq!(Vec::from_iter(entry.headers()), headers);
            changes.push((entry.offset, entry.value().map(<[u8]>::len)));
            true
        });
        assert_eq!(is_at_end, Ok(true));
    }
    assert_eq!(changes, [(0, Some(0)), (1, None)]);
}

#[test]
fn memory_follows_the_current_keys_and_not_the_history() {
    let mut view = KeyView::default();
    let key = |number: i64| format!("{number:010}").into_bytes();
    for offset in 0..60_000 {
        view.apply(&record(offset, &key(offset * 7919 % 20_000), Some(&[0; 90])));
    }
    assert!(
        (20_000 * 100..=20_000 * 200).contains(&view.memory_bytes()),
        "{}",
        view.memory_bytes()
    );
    for number in 0..20_000 {
        view.apply(&record(60_000 + number, &key(number), None));
    }
    assert!(view.is_empty() && view.memory_bytes() < 400_000, "{}", view.memory_bytes());
}

#[test]
fn a_reader_that_never_catches_up_still_gets_the_busiest_key() {
    let mut view = KeyView::default();
    let mut offsets = 0..;
    let mut write = |view: &mut KeyView, key: &[u8]| {
        view.apply(&record(offsets.next().unwrap(), key, Some(b"")));
    };
    let mut keys = (0..3000).map(|number| number.to_string().into_bytes()).cycle();
    keys.by_ref().take(3000).for_each(|key| write(&mut view, &key));
    let mut reader = Reader::new(&view, all());
    let mut seen_offsets = std::collections::BTreeSet::new();
    for _ in 0..1000 {
        keys.by_ref().take(30).for_each(|key| write(&mut view, &key));
        write(&mut view, b"busy");
        assert!(!reader.read(&view, 10));
        seen_offsets.extend(reader.keys.get(&b"busy"[..]).copied());
    }
    assert!(reader.cursor.has_reached(0) && seen_offsets.len() >= 2, "{seen_offsets:?}");
}

/// Goal: a reader that sleeps until the index names it, and skips all other changes, still gets each change that it selects.
#[test]
fn readers_that_wait_for_the_index_agree_with_a_map() {
    let selections = [
        all(),
        KeySelection { prefix: b"2".into(), ..all() },
        KeySelection { prefix: b"31".into(), ..all() },
        KeySelection { keys: ["1", "21", "22"].map(Vec::from).into(), ..all() },
        KeySelection { keys: [b"absent".into()].into(), ..all() },
    ];
    let mut rng = SplitMix::new(1);
    let mut view = KeyView::default();
    let mut records = LastRecords::new();
    let mut index = SelectionIndex::default();
    (0..).zip(&selections).for_each(|(number, selection)| index.insert(number, selection));
    index.insert(9, &selections[1]);
    index.remove(9, &selections[1]);
    let mut readers = selections.map(|selection| Reader::new(&view, selection));
    assert!(readers.iter_mut().all(|reader| reader.read(&view, 1)));
    let mut offsets = 0..;
    for _ in 0..500 {
        let before = view.last_change();
        for offset in offsets.by_ref().take(rng.below(6)) {
            let key = rng.below(400).to_string().replace('0', "").into_bytes();
            let value = (rng.below(3) > 0).then_some(&b""[..]);
            let text = text_of(&key);
            view.apply(&NewRecord { key_text: text.as_deref(), ..record(offset, &key, value) });
            records.entry(key).or_default().insert(0, (7, offset, value.is_some()));
        }
        let mut first_changes = [view.last_change() + 1; 5];
        index.find_readers(&view, before, |reader, change| {
            assert!(reader < 4, "reader {reader} selects no key of the view");
            first_changes[reader as usize] = first_changes[reader as usize].min(change);
        });
        for (reader, first_change) in readers.iter_mut().zip(first_changes) {
            reader.cursor.skip_through(first_change - 1);
            assert!(reader.read(&view, 100));
            assert_eq!(reader.keys, expected(&records, &reader.selection));
        }
    }
}

/// Goal: for a reader that stores values by the text forms of their keys, it does not matter when it began.
#[test]
fn an_old_and_a_new_reader_agree_about_keys_with_one_text_form() {
    let read = |view: &KeyView, cursor: &mut ChangeCursor, offset: &mut Option<i64>| {
        let mut take = |state: &KeyState<'_>| {
            for entry in state.updates().chain(view.values_to_repeat(state, &all())) {
                *offset = entry.value().map(|_| entry.offset);
            }
            true
        };
        assert!((0..3).any(|_| cursor.read(view, &all(), &mut take).unwrap()));
    };
    let spellings: [&[u8]; 3] = [b"tea", br#""tea""#, br#""te\u0061""#];
    let mut rng = SplitMix::new(1);
    let mut view = KeyView::default();
    let mut cursor = ChangeCursor::new(&view);
    let mut old = None;
    for offset in 0..500 {
        let key = spellings[rng.below(3)];
        view.apply(&NewRecord {
            partition: rng.below(2) as i32,
            timestamp: offset + rng.below_i64(4),
            key_text: (key != b"tea").then_some("tea"),
            ..record(offset, key, (rng.below(2) > 0).then_some(b""))
        });
        read(&view, &mut cursor, &mut old);
        let mut new = None;
        read(&view, &mut ChangeCursor::new(&view), &mut new);
        assert_eq!(old, new, "offset {offset}");
    }
}
