//! Tests the view against a plain map as its model, with readers of changes that run at any speed.

use std::collections::BTreeMap;

use ottla_random::SplitMix;
use ottla_view::{ChangeCursor, CursorExpired, Entry, KeyView, NewRecord};

/// The offset and the value, by key and partition.
type Model = BTreeMap<(Vec<u8>, i32), (i64, Vec<u8>)>;

fn fold<'a>(model: &mut Model, entries: impl IntoIterator<Item = &'a Entry>) {
    for entry in entries {
        let place = (entry.key().to_vec(), entry.partition);
        match entry.value() {
            Some(value) => model.insert(place, (entry.offset, value.to_vec())),
            None => model.remove(&place),
        };
    }
}

fn record<'a>(offset: i64, key: &'a [u8], value: Option<&'a [u8]>) -> NewRecord<'a> {
    NewRecord { partition: 0, offset, timestamp: 7, key, value, headers: &[] }
}

struct Reader {
    cursor: ChangeCursor,
    keys: Model,
    resets: usize,
}

impl Reader {
    /// Returns whether it has reached the end.
    fn read(&mut self, view: &KeyView, mut count: usize) -> bool {
        let taken = self.cursor.read(view, |entry| {
            fold(&mut self.keys, [entry]);
            count -= 1;
            count > 0
        });
        taken.unwrap_or_else(|CursorExpired| {
            *self = Reader {
                cursor: ChangeCursor::new(view),
                keys: Model::new(),
                resets: self.resets + 1,
            };
            false
        })
    }
}

#[test]
fn lists_and_readers_agree_with_a_map() {
    let mut resets = 0;
    for seed in 0..12 {
        let mut rng = SplitMix::new(seed);
        let keys = [3, 200, 4000][seed as usize % 3];
        let mut view = KeyView::default();
        let mut model = Model::new();
        let new_reader =
            |_| Reader { cursor: ChangeCursor::new(&view), keys: Model::new(), resets: 0 };
        let mut readers = [0, 1, 2].map(new_reader);
        for offset in 0..20_000 {
            let key = rng.below(keys).to_string().replace('0', "").into_bytes();
            let partition = rng.below(2) as i32;
            let value = (rng.below(3) > 0).then(|| vec![offset as u8; rng.below(40)]);
            view.apply(&NewRecord { partition, ..record(offset, &key, value.as_deref()) });
            match value {
                Some(value) => model.insert((key, partition), (offset, value)),
                None => model.remove(&(key, partition)),
            };
            if rng.below(3000) == 0 {
                let start = offset - rng.below_i64(2000);
                view.expire(|partition| if partition == 1 { start } else { 0 });
                model.retain(|(_, partition), (offset, _)| *partition == 0 || *offset >= start);
            }
            for (reader, pause) in readers.iter_mut().zip([20, 500, 30_000]) {
                if rng.below(pause) == 0 && reader.read(&view, 1 + rng.below(100)) {
                    assert_eq!(reader.keys.len(), model.len(), "seed {seed}");
                }
            }
        }
        for reader in &mut readers {
            while !reader.read(&view, 100) {}
            assert_eq!(reader.keys, model, "seed {seed}");
            resets += reader.resets;
        }
        assert_eq!(view.len(), model.len());
        for (prefix, after) in
            [("", None), ("", Some("")), ("1", None), ("2", Some("25")), ("3", Some("1"))]
        {
            let after = after.map(str::as_bytes);
            let listed = view.list(prefix.as_bytes(), after).map(|one| (one.key(), one.partition));
            let expected = model.keys().map(|(key, partition)| (&key[..], *partition));
            let expected = expected
                .filter(|(key, _)| key.starts_with(prefix.as_bytes()) && Some(*key) > after);
            assert_eq!(Vec::from_iter(listed), Vec::from_iter(expected), "seed {seed}");
        }
        let mut found = Model::new();
        model.keys().for_each(|(key, _)| fold(&mut found, view.get(key)));
        assert_eq!(found, model);
    }
    assert!(resets > 0, "no reader was too slow");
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
                assert_eq!(view.get(&key).count(), usize::from(value.is_some()), "seed {seed}");
                if value.is_some() {
                    model.insert(key)
                } else {
                    model.remove(&key)
                };
            }
            assert!(view.list(b"", None).map(Entry::key).eq(&model), "seed {seed}");
        }
    }
}

#[test]
fn headers_come_back_and_a_deletion_keeps_them() {
    let headers: [(&[u8], Option<&[u8]>); 3] = [(b"a", None), (b"", Some(b"")), (b"a", Some(b"b"))];
    let mut view = KeyView::default();
    let mut cursor = ChangeCursor::new(&view);
    assert_eq!(cursor.read(&view, |_| true), Ok(true));
    let mut changes = Vec::new();
    for change in
        [NewRecord { headers: &headers, ..record(0, b"k", Some(b"")) }, record(1, b"k", None)]
    {
        view.apply(&change);
        let is_at_end = cursor.read(&view, |entry| {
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
    let mut reader = Reader { cursor: ChangeCursor::new(&view), keys: Model::new(), resets: 0 };
    let mut seen_offsets = std::collections::BTreeSet::new();
    for _ in 0..1000 {
        keys.by_ref().take(30).for_each(|key| write(&mut view, &key));
        write(&mut view, b"busy");
        assert!(!reader.read(&view, 10));
        seen_offsets.extend(reader.keys.get(&(b"busy".to_vec(), 0)).map(|(offset, _)| *offset));
    }
    assert!(reader.cursor.has_first_state() && seen_offsets.len() >= 2, "{seen_offsets:?}");
}
