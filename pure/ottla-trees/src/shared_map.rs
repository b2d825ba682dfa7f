//! An ordered map whose clones share memory: a B-tree with counted references to its nodes. A clone copies one pointer, and a change
//! copies the shared nodes on the path to its entry. Iteration is in the order of keys, on every machine.

use std::borrow::Borrow;
use std::fmt;
use std::ops::Bound;
use std::sync::Arc;

/// An ordered map whose clones share memory. An empty map allocates nothing.
#[derive(Clone)]
pub struct SharedMap<K, V> {
    root: Option<Arc<Node<K, V>>>,
    len: usize,
}

impl<K, V> SharedMap<K, V> {
    pub const fn new() -> Self {
        Self { root: None, len: 0 }
    }

    pub fn len(&self) -> usize {
        self.len
    }

    pub fn is_empty(&self) -> bool {
        self.len == 0
    }
}

impl<K: Ord, V> SharedMap<K, V> {
    pub fn get<Q: Ord + ?Sized>(&self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
    {
        let (entries, _) = self.leaf_of(Some(key));
        Some(&entries[search(entries, key).ok()?].1)
    }

    pub fn contains_key<Q: Ord + ?Sized>(&self, key: &Q) -> bool
    where
        K: Borrow<Q>,
    {
        self.get(key).is_some()
    }

    /// All entries in the order of keys.
    pub fn iter(&self) -> impl Iterator<Item = (&K, &V)> {
        self.iter_from::<K>(Bound::Unbounded)
    }

    pub fn keys(&self) -> impl Iterator<Item = &K> {
        self.iter().map(|(key, _)| key)
    }

    pub fn values(&self) -> impl Iterator<Item = &V> {
        self.iter().map(|(_, value)| value)
    }

    /// The entries from a key on, or after it, in the order of keys.
    pub fn iter_from<'a, Q: Ord + ?Sized>(
        &'a self,
        from: Bound<&Q>,
    ) -> impl Iterator<Item = (&'a K, &'a V)> + use<'a, K, V, Q>
    where
        K: Borrow<Q>,
    {
        let (entries, mut next) = self.leaf_of(match from {
            Bound::Included(key) | Bound::Excluded(key) => Some(key),
            Bound::Unbounded => None,
        });
        let skipped = match from {
            Bound::Included(key) => entries.partition_point(|(own, _)| own.borrow() < key),
            Bound::Excluded(key) => entries.partition_point(|(own, _)| own.borrow() <= key),
            Bound::Unbounded => 0,
        };
        let mut entries = entries[skipped..].iter();
        std::iter::from_fn(move || {
            if entries.as_slice().is_empty() {
                let (leaf, after) = self.leaf_of::<K>(Some(next?));
                (entries, next) = (leaf.iter(), after);
            }
            entries.next().map(|(key, value)| (key, value))
        })
    }

    /// The entry with the highest key.
    pub fn last(&self) -> Option<(&K, &V)> {
        let mut node = self.root.as_deref()?;
        loop {
            match node {
                Node::Inner(children) => node = &children.last()?.1,
                Node::Leaf(entries) => return entries.last().map(|(key, value)| (key, value)),
            }
        }
    }

    /// The entries of the only leaf that can hold the key, or of the first leaf. With them comes the lower bound of the next leaf.
    #[inline]
    fn leaf_of<Q: Ord + ?Sized>(&self, key: Option<&Q>) -> (&[(K, V)], Option<&K>)
    where
        K: Borrow<Q>,
    {
        let Some(mut node) = self.root.as_deref() else { return (&[], None) };
        let mut next = None;
        loop {
            match node {
                Node::Leaf(entries) => return (entries, next),
                Node::Inner(children) => {
                    let at = key.map_or(0, |key| child_of(children, key));
                    next = children.get(at + 1).map(|(bound, _)| bound).or(next);
                    node = &children[at].1;
                }
            }
        }
    }
}

impl<K: Ord + Clone, V: Clone> SharedMap<K, V> {
    /// The value, to be changed in place. Copies the shared nodes on the path to the key, also if the map lacks the key.
    pub fn get_mut<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<&mut V>
    where
        K: Borrow<Q>,
    {
        let mut node = self.root.as_mut()?;
        loop {
            match Arc::make_mut(node) {
                Node::Inner(children) => {
                    let at = child_of(children, key);
                    node = &mut children[at].1;
                }
                Node::Leaf(entries) => {
                    let at = search(entries, key).ok()?;
                    return Some(&mut entries[at].1);
                }
            }
        }
    }

    /// Like [`SharedMap::get_mut`], but first inserts a value if the map lacks the key.
    pub fn get_or_insert_with(&mut self, key: K, value: impl FnOnce() -> V) -> &mut V {
        if !self.contains_key(&key) {
            self.insert(key.clone(), value());
        }
        self.get_mut(&key).expect("the map has the key")
    }

    /// Sets the value and returns the previous one.
    pub fn insert(&mut self, key: K, value: V) -> Option<V> {
        let root = self.root.get_or_insert_with(|| Arc::new(Node::Leaf(Vec::new())));
        let node = Arc::make_mut(root);
        let previous = node.insert(key, value, true);
        if let Some(upper) = node.split_if_overfull(true) {
            let lower = (upper.0.clone(), Arc::clone(root));
            *root = Arc::new(Node::Inner(vec![lower, upper]));
        }
        self.len += usize::from(previous.is_none());
        previous
    }

    /// Removes the entry and returns its value. Copies nothing if the map lacks the key.
    pub fn remove<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<V>
    where
        K: Borrow<Q>,
    {
        self.get(key)?;
        let value = Arc::make_mut(self.root.as_mut()?).remove(key)?;
        self.len -= 1;
        self.trim_root();
        Some(value)
    }

    /// Keeps only the entries for which `keep` returns true. Leaves that lose no entry stay shared.
    pub fn retain(&mut self, keep: impl Fn(&K, &V) -> bool) {
        self.len = 0;
        self.root = self.root.take().and_then(|root| retained(&root, &keep, &mut self.len));
        self.trim_root();
    }

    /// Removes a root that is empty, or has only one child.
    fn trim_root(&mut self) {
        self.root.take_if(|root| root.is_empty());
        while let Some(Node::Inner(children)) = self.root.as_deref()
            && let [(_, only)] = children.as_slice()
        {
            self.root = Some(Arc::clone(only));
        }
    }
}

impl<K, V> Default for SharedMap<K, V> {
    fn default() -> Self {
        Self::new()
    }
}

impl<K: Ord, V: PartialEq> PartialEq for SharedMap<K, V> {
    fn eq(&self, other: &Self) -> bool {
        self.len == other.len && self.iter().eq(other.iter())
    }
}

impl<K: Ord, V: Eq> Eq for SharedMap<K, V> {}

impl<K: Ord + fmt::Debug, V: fmt::Debug> fmt::Debug for SharedMap<K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self.iter()).finish()
    }
}

/// The maximum number of entries or children of a node. A node that grows beyond it is split.
const NODE_MAX: usize = 64;

/// No node is empty, and keys ascend within nodes and across them. Nodes are never merged, but a sparse one gives its memory back.
#[derive(Clone)]
enum Node<K, V> {
    Leaf(Vec<(K, V)>),
    Inner(Vec<BoundedNode<K, V>>),
}

/// A child with the lower bound of its keys. The bound of a first child means nothing: it gets all keys below the second child.
type BoundedNode<K, V> = (K, Arc<Node<K, V>>);

impl<K: Ord + Clone, V: Clone> Node<K, V> {
    fn is_empty(&self) -> bool {
        match self {
            Node::Leaf(entries) => entries.is_empty(),
            Node::Inner(children) => children.is_empty(),
        }
    }

    /// `is_last` says that no node on this level has higher keys. The caller must split this node if it has become too large.
    fn insert(&mut self, key: K, value: V, is_last: bool) -> Option<V> {
        match self {
            Node::Leaf(entries) => match search(entries, &key) {
                Ok(at) => Some(std::mem::replace(&mut entries[at].1, value)),
                Err(at) => {
                    insert_item(entries, at, (key, value));
                    None
                }
            },
            Node::Inner(children) => {
                let at = child_of(children, &key);
                let is_last = is_last && at + 1 == children.len();
                let child = Arc::make_mut(&mut children[at].1);
                let previous = child.insert(key, value, is_last);
                if let Some(upper) = child.split_if_overfull(is_last) {
                    insert_item(children, at + 1, upper);
                }
                previous
            }
        }
    }

    /// Returns the upper part.
    fn split_if_overfull(&mut self, is_last: bool) -> Option<BoundedNode<K, V>> {
        match self {
            Node::Leaf(entries) => split_items(entries, is_last)
                .map(|upper| (upper[0].0.clone(), Arc::new(Node::Leaf(upper)))),
            Node::Inner(children) => split_items(children, is_last)
                .map(|upper| (upper[0].0.clone(), Arc::new(Node::Inner(upper)))),
        }
    }

    /// The caller must remove this node if it has become empty.
    fn remove<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<V>
    where
        K: Borrow<Q>,
    {
        match self {
            Node::Leaf(entries) => {
                let at = search(entries, key).ok()?;
                Some(remove_item(entries, at).1)
            }
            Node::Inner(children) => {
                let at = child_of(children, key);
                let value = Arc::make_mut(&mut children[at].1).remove(key);
                if children[at].1.is_empty() {
                    remove_item(children, at);
                }
                value
            }
        }
    }
}

/// What remains of a node, whose number of entries is added to `len`. A node that loses nothing is not copied.
fn retained<K: Clone, V: Clone>(
    node: &Arc<Node<K, V>>,
    keep: &impl Fn(&K, &V) -> bool,
    len: &mut usize,
) -> Option<Arc<Node<K, V>>> {
    match &**node {
        Node::Leaf(entries) => {
            let kept = || entries.iter().filter(|(key, value)| keep(key, value));
            let count = kept().count();
            *len += count;
            if count == entries.len() {
                return Some(Arc::clone(node));
            }
            (count > 0).then(|| {
                let mut rest = Vec::with_capacity(count);
                rest.extend(kept().cloned());
                Arc::new(Node::Leaf(rest))
            })
        }
        Node::Inner(children) => {
            let kept = |(bound, child): &BoundedNode<K, V>| {
                retained(child, keep, len).map(|child| (bound.clone(), child))
            };
            let rest = Vec::from_iter(children.iter().filter_map(kept));
            let is_same = rest.len() == children.len()
                && rest.iter().zip(children).all(|(new, old)| Arc::ptr_eq(&new.1, &old.1));
            if is_same {
                return Some(Arc::clone(node));
            }
            (!rest.is_empty()).then(|| Arc::new(Node::Inner(rest)))
        }
    }
}

#[inline]
fn search<K: Borrow<Q>, V, Q: Ord + ?Sized>(entries: &[(K, V)], key: &Q) -> Result<usize, usize> {
    entries.binary_search_by(|(own, _)| own.borrow().cmp(key))
}

/// The position of the only child that can hold the key.
#[inline]
fn child_of<K: Borrow<Q>, T, Q: Ord + ?Sized>(children: &[(K, T)], key: &Q) -> usize {
    children[1..].partition_point(|(bound, _)| bound.borrow() <= key)
}

/// Grows the vector by a quarter instead of doubling it, because the node may not change again for a long time.
fn insert_item<T>(items: &mut Vec<T>, at: usize, item: T) {
    if items.len() == items.capacity() {
        items.reserve_exact((items.len() / 4).min(NODE_MAX - items.len()).max(1));
    }
    items.insert(at, item);
}

fn remove_item<T>(items: &mut Vec<T>, at: usize) -> T {
    let item = items.remove(at);
    if items.len() < items.capacity() / 2 {
        items.shrink_to_fit();
    }
    item
}

/// Takes the upper part of the items if they are too many.
fn split_items<T>(items: &mut Vec<T>, is_last: bool) -> Option<Vec<T>> {
    (items.len() > NODE_MAX).then(|| {
        // Most keys arrive in ascending order, so this splits the last node into a full one and a new one, not into two halves.
        let upper = items.split_off(if is_last { NODE_MAX } else { NODE_MAX / 2 });
        items.shrink_to_fit();
        upper
    })
}

#[cfg(test)]
mod tests;
