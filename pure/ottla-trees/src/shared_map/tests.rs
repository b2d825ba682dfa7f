//! Compares `SharedMap` with a `BTreeMap`, and counts what it copies.

use std::cell::Cell;
use std::collections::BTreeMap;

use proptest::prelude::*;

use super::*;

#[derive(Debug, Clone)]
enum Step {
    Insert(u16, u8),
    Remove(u16),
    Change(u16, u8),
    /// Removes the keys from the first number on, as many as the second number says, except every hundredth.
    Thin(u16, u16),
}

fn step() -> impl Strategy<Value = Step> {
    let key = 0u16..600;
    prop_oneof![
        400 => (key.clone(), any::<u8>()).prop_map(|(k, v)| Step::Insert(k, v)),
        200 => key.clone().prop_map(Step::Remove),
        100 => (key.clone(), any::<u8>()).prop_map(|(k, v)| Step::Change(k, v)),
        1 => (key.clone(), key).prop_map(|(from, count)| Step::Thin(from, count)),
    ]
}

fn assert_same<V: PartialEq + fmt::Debug>(map: &SharedMap<u16, V>, model: &BTreeMap<u16, V>) {
    assert_eq!(map.len(), model.len());
    assert_eq!(map.root.is_none(), model.is_empty());
    assert!(map.iter().eq(model.iter()));
    assert_eq!(map.last(), model.last_key_value());
    for probe in [0u16, 1, 63, 64, 77, 300, 599, 700, 4095, 4096, 20_000] {
        assert_eq!(map.get(&probe), model.get(&probe));
        for from in [Bound::Included(&probe), Bound::Excluded(&probe)] {
            assert!(map.iter_from(from).eq(model.range::<u16, _>((from, Bound::Unbounded))));
        }
    }
}

proptest! {
    /// Random changes give the same entries as in a BTreeMap. Later changes do not affect a clone.
    #[test]
    fn behaves_as_a_btree_map(steps in prop::collection::vec(step(), 0..1500)) {
        let mut map = SharedMap::new();
        let mut model = BTreeMap::new();
        let mut kept = None;
        for (index, step) in steps.into_iter().enumerate() {
            match step {
                Step::Insert(k, v) => assert_eq!(map.insert(k, v), model.insert(k, v)),
                Step::Remove(k) => assert_eq!(map.remove(&k), model.remove(&k)),
                Step::Change(k, v) => {
                    assert_eq!(map.get_mut(&k), model.get_mut(&k));
                    *map.get_or_insert_with(k, || 1) ^= v;
                    *model.entry(k).or_insert(1) ^= v;
                }
                Step::Thin(from, count) => {
                    let keep = |k: &u16| !(from..from + count).contains(k) || k.is_multiple_of(100);
                    map.retain(|k, _| keep(k));
                    model.retain(|k, _| keep(k));
                }
            }
            if index == 400 {
                kept = Some((map.clone(), model.clone()));
            }
        }
        for (map, model) in kept.into_iter().chain([(map, model)]) {
            assert_same(&map, &model);
        }
    }
}

/// Goal: the same holds for a tree of three levels, which grows and shrinks in ascending, descending and scattered order.
#[test]
fn a_deep_tree_behaves_as_a_btree_map() {
    const COUNT: u32 = 10_007;
    let keys = |stride: u32| (0..COUNT).map(move |n| u16::try_from(n * stride % COUNT).unwrap());
    for (filling, emptying) in [(1, 1), (COUNT - 1, 1), (1, 3571), (3571, COUNT - 1)] {
        let mut map = SharedMap::new();
        let mut model = BTreeMap::new();
        for key in keys(filling) {
            assert_eq!(map.insert(key, key), model.insert(key, key));
        }
        let mut full = (map.clone(), model.clone());
        for (index, key) in keys(emptying).enumerate() {
            assert_eq!(map.remove(&key), model.remove(&key));
            if index % 3000 == 2999 {
                assert_eq!(map.insert(key / 2, 0), model.insert(key / 2, 0));
                assert_same(&map, &model);
            }
        }
        assert_same(&map, &model);
        assert_same(&full.0, &full.1);
        for keep in [|key: &u16| *key > 5000, |key: &u16| key.is_multiple_of(999), |_: &u16| false]
        {
            full.0.retain(|key, _| keep(key));
            full.1.retain(|key, _| keep(key));
            assert_same(&full.0, &full.1);
        }
    }
}

/// The number of entries for which the leaves have memory.
fn capacity<K, V>(node: &Node<K, V>) -> usize {
    match node {
        Node::Leaf(entries) => entries.capacity(),
        Node::Inner(children) => children.iter().map(|(_, child)| capacity(child)).sum(),
    }
}

#[test]
fn the_memory_follows_the_entries() {
    let mut map = SharedMap::new();
    for key in 0..10_000_u32 {
        map.insert(key, ());
    }
    assert!(capacity(map.root.as_ref().unwrap()) <= 10_000 + NODE_MAX);
    for key in (0..10_000_u32).filter(|key| !key.is_multiple_of(50)) {
        map.remove(&key);
    }
    assert!(capacity(map.root.as_ref().unwrap()) <= 3 * map.len());
}

/// A key that counts its clones.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct CountedKey<'a>(u32, &'a Cell<usize>);

impl Clone for CountedKey<'_> {
    fn clone(&self) -> Self {
        self.1.update(|clones| clones + 1);
        CountedKey(self.0, self.1)
    }
}

#[test]
fn a_change_copies_only_the_path_to_its_entry() {
    let clones = Cell::new(0);
    let mut map = SharedMap::new();
    for key in 0..100_000 {
        map.insert(CountedKey(key, &clones), ());
    }
    clones.set(0);
    let before = map.clone();
    map.remove(&CountedKey(100_000, &clones));
    assert_eq!(clones.get(), 0);
    map.remove(&CountedKey(50_000, &clones));
    assert!(clones.get() <= 3 * NODE_MAX, "{} clones", clones.get());
    assert_eq!((before.len(), map.len()), (100_000, 99_999));
}
