//! The persistent ordered map that holds a table's rows: a B+ tree whose versions share their
//! unchanged nodes.
//!
//! The maps of `imbl` insert one key at a time, each from the root. This map also merges a sorted
//! list, without reading the keys of a run that falls between two stored keys. A large import needs
//! that, because all other commands wait for it.
//!
//! All leaves have the same depth, and every node but the root is at least half full.

use std::{cmp::Ordering, fmt, mem, slice, sync::Arc};

use crate::Key;

/// Maximum number of entries of a node. With the one that splits it, a leaf of rows takes 512
/// bytes.
const FANOUT: usize = 15;

#[cfg(test)]
use tests::fanout;

#[cfg(not(test))]
#[inline]
const fn fanout() -> usize {
    FANOUT
}

/// A map that is cloned in constant time.
#[derive(Clone)]
pub(crate) struct KeyMap<V> {
    root: Arc<Node<V>>,
    len: usize,
}

enum Node<V> {
    Leaf(Vec<(Key, V)>),
    Branch(Vec<Child<V>>),
}

/// A subtree with the lower bound of its keys. The bound of a branch's first child is ignored.
type Child<V> = (Key, Arc<Node<V>>);

impl<V> KeyMap<V> {
    pub(crate) const fn len(&self) -> usize {
        self.len
    }

    pub(crate) const fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Returns `true` if both maps are empty, or one is an unchanged clone of the other.
    pub(crate) fn ptr_eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.root, &other.root) || (self.is_empty() && other.is_empty())
    }

    pub(crate) fn get(&self, key: &Key) -> Option<&V> {
        handled_keys::record();
        let mut node = &*self.root;
        loop {
            match node {
                Node::Branch(children) => node = &children[child_for(children, key)].1,
                Node::Leaf(entries) => return Some(&entries[search(entries, key).ok()?].1),
            }
        }
    }

    pub(crate) fn contains_key(&self, key: &Key) -> bool {
        self.get(key).is_some()
    }

    /// Returns the last entry whose key is at most `key`.
    pub(crate) fn get_prev(&self, key: &Key) -> Option<(&Key, &V)> {
        self.root.get_prev(key).map(|(key, value)| (key, value))
    }

    /// Yields the entries whose keys are at least `from`.
    pub(crate) fn range_from(&self, from: &Key) -> Range<'_, V> {
        Range::new(&self.root, Some(from))
    }

    pub(crate) fn iter(&self) -> Iter<'_, V> {
        Iter { range: Range::new(&self.root, None), remaining: self.len }
    }

    pub(crate) fn keys(&self) -> impl ExactSizeIterator<Item = &Key> {
        self.iter().map(|(key, _)| key)
    }

    pub(crate) fn values(&self) -> impl ExactSizeIterator<Item = &V> {
        self.iter().map(|(_, value)| value)
    }

    /// Calls `visit` with both values of each key that is also in `sorted`.
    pub(crate) fn for_common<T>(&self, sorted: &[(Key, T)], mut visit: impl FnMut(&T, &V)) {
        self.root.for_common(sorted, &mut visit);
    }
}

impl<V: Clone> KeyMap<V> {
    pub(crate) fn get_mut(&mut self, key: &Key) -> Option<&mut V> {
        let mut node = &mut self.root;
        loop {
            match Arc::make_mut(node) {
                Node::Branch(children) => {
                    let at = child_for(children, key);
                    node = &mut children[at].1;
                }
                Node::Leaf(entries) => {
                    let at = search(entries, key).ok()?;
                    return Some(&mut entries[at].1);
                }
            }
        }
    }

    pub(crate) fn insert(&mut self, key: Key, value: V) {
        handled_keys::record();
        self.len += usize::from(Arc::make_mut(&mut self.root).insert(key, value));
        self.split_root();
    }

    /// Adds entries with ascending keys. A stored key keeps its value.
    pub(crate) fn merge(&mut self, sorted: Vec<(Key, V)>) {
        self.len += Arc::make_mut(&mut self.root).merge(sorted);
        self.split_root();
    }

    /// Removes an entry. Copies shared nodes even if the key is absent.
    pub(crate) fn remove(&mut self, key: &Key) -> Option<V> {
        let value = Arc::make_mut(&mut self.root).remove(key)?;
        self.len -= 1;
        while let Node::Branch(children) = &*self.root
            && let [(_, only)] = children.as_slice()
        {
            self.root = Arc::clone(only);
        }
        Some(value)
    }

    fn split_root(&mut self) {
        while self.root.width() > fanout() {
            let mut children = vec![(Key::of(&[]), mem::take(&mut self.root))];
            split_child(&mut children, 0);
            self.root = Arc::new(Node::Branch(children));
        }
    }
}

impl<V> Node<V> {
    const fn width(&self) -> usize {
        match self {
            Self::Leaf(entries) => entries.len(),
            Self::Branch(children) => children.len(),
        }
    }

    fn get_prev(&self, key: &Key) -> Option<&(Key, V)> {
        match self {
            Self::Leaf(entries) => entries[..count_up_to(entries, key)].last(),
            Self::Branch(children) => {
                let candidates = &children[..=child_for(children, key)];
                candidates.iter().rev().find_map(|(_, child)| child.get_prev(key))
            }
        }
    }

    fn for_common<T>(&self, mut sorted: &[(Key, T)], visit: &mut impl FnMut(&T, &V)) {
        match self {
            Self::Leaf(entries) => {
                for (key, value) in entries {
                    if let Ok(at) = search(sorted, key) {
                        visit(&sorted[at].1, value);
                    }
                }
            }
            Self::Branch(children) => {
                while let Some((at, start)) = last_run(children, sorted) {
                    children[at].1.for_common(&sorted[start..], visit);
                    sorted = &sorted[..start];
                }
            }
        }
    }
}

/// These methods may leave the node too wide or too narrow, which its parent corrects.
impl<V: Clone> Node<V> {
    /// Returns `true` if the key is new.
    fn insert(&mut self, key: Key, value: V) -> bool {
        match self {
            Self::Leaf(entries) => {
                let found = search(entries, &key);
                match found {
                    Ok(at) => entries[at].1 = value,
                    Err(at) => {
                        // Doubling would allocate more than a leaf can use.
                        entries.reserve_exact(fanout() + 1 - entries.len());
                        entries.insert(at, (key, value));
                    }
                }
                found.is_err()
            }
            Self::Branch(children) => {
                let at = child_for(children, &key);
                let is_new = Arc::make_mut(&mut children[at].1).insert(key, value);
                split_child(children, at);
                is_new
            }
        }
    }

    /// Returns the number of new keys.
    fn merge(&mut self, mut sorted: Vec<(Key, V)>) -> usize {
        match self {
            Self::Leaf(entries) => {
                entries.reserve_exact(sorted.len());
                merge_sorted(entries, sorted)
            }
            Self::Branch(children) => {
                let mut added = 0;
                while let Some((at, start)) = last_run(children, &sorted) {
                    let run =
                        if start == 0 { mem::take(&mut sorted) } else { sorted.split_off(start) };
                    added += Arc::make_mut(&mut children[at].1).merge(run);
                    split_child(children, at);
                }
                added
            }
        }
    }

    fn remove(&mut self, key: &Key) -> Option<V> {
        match self {
            Self::Leaf(entries) => search(entries, key).ok().map(|at| entries.remove(at).1),
            Self::Branch(children) => {
                let at = child_for(children, key);
                let value = Arc::make_mut(&mut children[at].1).remove(key)?;
                join_child(children, at);
                Some(value)
            }
        }
    }
}

/// Splits the child at `at` into the fewest nodes that are not too wide.
#[inline]
fn split_child<V: Clone>(children: &mut Vec<Child<V>>, at: usize) {
    if children[at].1.width() > fanout() {
        let later = match Arc::make_mut(&mut children[at].1) {
            Node::Leaf(entries) => split_entries(entries, Node::Leaf),
            Node::Branch(entries) => split_entries(entries, Node::Branch),
        };
        children.splice(at + 1..at + 1, later);
    }
}

/// Divides `entries` evenly, and moves all parts but the first into new nodes.
fn split_entries<T, V>(
    entries: &mut Vec<(Key, T)>,
    node: impl Fn(Vec<(Key, T)>) -> Node<V>,
) -> Vec<Child<V>> {
    let mut later = Vec::new();
    for parts in (2..=entries.len().div_ceil(fanout())).rev() {
        let part = entries.split_off(entries.len() - entries.len() / parts);
        later.push((part[0].0.clone(), Arc::new(node(part))));
    }
    entries.shrink_to_fit();
    later.reverse();
    later
}

/// Joins the child at `at` with a neighbour if it is less than half full.
fn join_child<V: Clone>(children: &mut Vec<Child<V>>, at: usize) {
    if children[at].1.width() < fanout() / 2 {
        let left = at.saturating_sub(1);
        let (bound, right) = children.remove(left + 1);
        match (Arc::make_mut(&mut children[left].1), Arc::unwrap_or_clone(right)) {
            (Node::Leaf(entries), Node::Leaf(later)) => entries.extend(later),
            (Node::Branch(entries), Node::Branch(mut later)) => {
                later[0].0 = bound;
                entries.extend(later);
            }
            _ => unreachable!("all leaves have the same depth"),
        }
        split_child(children, left);
    }
}

fn search<T>(sorted: &[(Key, T)], key: &Key) -> Result<usize, usize> {
    // The search of `std` always makes one more comparison, and comparing keys is most of the cost.
    let mut range = 0..sorted.len();
    while !range.is_empty() {
        let middle = range.start.midpoint(range.end);
        match sorted[middle].0.cmp(key) {
            Ordering::Less => range.start = middle + 1,
            Ordering::Equal => return Ok(middle),
            Ordering::Greater => range.end = middle,
        }
    }
    Err(range.start)
}

fn count_before<T>(sorted: &[(Key, T)], key: &Key) -> usize {
    search(sorted, key).unwrap_or_else(|gap| gap)
}

fn count_up_to<T>(sorted: &[(Key, T)], key: &Key) -> usize {
    search(sorted, key).map_or_else(|gap| gap, |at| at + 1)
}

fn child_for<V>(children: &[Child<V>], key: &Key) -> usize {
    count_up_to(&children[1..], key)
}

/// Returns the child for the last key of `sorted`, and the position of the first key for that
/// child.
fn last_run<V, T>(children: &[Child<V>], sorted: &[(Key, T)]) -> Option<(usize, usize)> {
    let at = child_for(children, &sorted.last()?.0);
    Some((at, if at == 0 { 0 } else { count_before(sorted, &children[at].0) }))
}

/// Merges two lists with ascending keys, and returns the number of new keys. A key of `into` keeps
/// its value. Takes two searches each time that the lists alternate.
pub(crate) fn merge_sorted<T>(into: &mut Vec<(Key, T)>, new: Vec<(Key, T)>) -> usize {
    let Some((first, _)) = new.first() else { return 0 };
    let len = into.len();
    let mut old = into.split_off(count_before(into, first)).into_iter();
    let mut new = new.into_iter();
    while let Some((key, _)) = old.as_slice().first() {
        let found = search(new.as_slice(), key);
        into.extend(new.by_ref().take(found.unwrap_or_else(|gap| gap)));
        if found.is_ok() {
            new.next();
        }
        let Some((key, _)) = new.as_slice().first() else { break };
        let count = count_before(old.as_slice(), key);
        into.extend(old.by_ref().take(count));
    }
    into.extend(old);
    into.extend(new);
    into.len() - len
}

/// An iterator from a key to the end of a map. It allocates no stack, and instead starts again at
/// the root after the leaves of each branch.
pub(crate) struct Range<'m, V> {
    root: &'m Node<V>,
    entries: slice::Iter<'m, (Key, V)>,
    /// The current leaf's later siblings.
    siblings: &'m [Child<V>],
    /// Lower bound of the keys that follow the siblings.
    resume_at: Option<&'m Key>,
}

impl<'m, V> Range<'m, V> {
    fn new(root: &'m Node<V>, from: Option<&Key>) -> Self {
        let mut range = Self { root, entries: [].iter(), siblings: &[], resume_at: None };
        range.descend(root, from);
        range
    }

    fn descend(&mut self, node: &'m Node<V>, from: Option<&Key>) {
        match node {
            Node::Leaf(entries) => {
                self.entries = entries[from.map_or(0, |key| count_before(entries, key))..].iter();
            }
            Node::Branch(children) => {
                let at = from.map_or(0, |key| child_for(children, key));
                self.resume_at = self.siblings.first().map(|(bound, _)| bound).or(self.resume_at);
                self.siblings = &children[at + 1..];
                self.descend(&children[at].1, from);
            }
        }
    }
}

impl<'m, V> Iterator for Range<'m, V> {
    type Item = (&'m Key, &'m V);

    fn next(&mut self) -> Option<Self::Item> {
        loop {
            if let Some((key, value)) = self.entries.next() {
                return Some((key, value));
            }
            match self.siblings.split_off_first() {
                Some((_, leaf)) => self.descend(leaf, None),
                None => *self = Self::new(self.root, Some(self.resume_at?)),
            }
        }
    }
}

pub(crate) struct Iter<'m, V> {
    range: Range<'m, V>,
    remaining: usize,
}

impl<'m, V> Iterator for Iter<'m, V> {
    type Item = (&'m Key, &'m V);

    fn next(&mut self) -> Option<Self::Item> {
        self.remaining = self.remaining.saturating_sub(1);
        self.range.next()
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        (self.remaining, Some(self.remaining))
    }
}

impl<V> ExactSizeIterator for Iter<'_, V> {}

impl<'m, V> IntoIterator for &'m KeyMap<V> {
    type Item = (&'m Key, &'m V);
    type IntoIter = Iter<'m, V>;

    fn into_iter(self) -> Iter<'m, V> {
        self.iter()
    }
}

impl<V: Clone> Extend<(Key, V)> for KeyMap<V> {
    fn extend<I: IntoIterator<Item = (Key, V)>>(&mut self, entries: I) {
        entries.into_iter().for_each(|(key, value)| self.insert(key, value));
    }
}

/// A leaf is copied in order to be written, so the copy has the capacity for an insertion.
impl<V: Clone> Clone for Node<V> {
    fn clone(&self) -> Self {
        match self {
            Self::Leaf(entries) => {
                let mut copy = Vec::with_capacity(fanout() + 1);
                copy.extend_from_slice(entries);
                Self::Leaf(copy)
            }
            Self::Branch(children) => Self::Branch(children.clone()),
        }
    }
}

impl<V> Default for Node<V> {
    fn default() -> Self {
        Self::Leaf(Vec::new())
    }
}

impl<V> Default for KeyMap<V> {
    fn default() -> Self {
        Self { root: Arc::default(), len: 0 }
    }
}

impl<V: fmt::Debug> fmt::Debug for KeyMap<V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self).finish()
    }
}

/// Counts the keys that are looked up, inserted or sorted one by one, so that tests can check how
/// costs scale.
pub(crate) mod handled_keys {
    #[cfg(test)]
    thread_local! {
        pub(crate) static COUNT: std::cell::Cell<usize> = const { std::cell::Cell::new(0) };
    }

    #[inline]
    pub(crate) fn record() {
        #[cfg(test)]
        COUNT.set(COUNT.get() + 1);
    }
}

#[cfg(test)]
mod tests;
