//! A persistent list for large query results: a B-tree whose versions share their unchanged nodes.
//!
//! The collections of `imbl` cannot attach data to a subtree. Results need that to update a digest
//! along one path, to pick an item by position or by weight, and to reuse encoded runs of items.

use std::{cmp::Ordering, fmt, iter, sync::Arc};

use crate::table::visits;

/// Maximum number of items or children of a node. Small in tests, so that they build deep trees.
pub const FANOUT: usize = if cfg!(test) { 4 } else { 32 };

pub trait Item: Clone + PartialEq {
    /// Data that the tree's user derives lazily from a subtree. A change resets it.
    type Summary: Default;

    /// Compares the identities of two items, in the order of a sorted list.
    fn cmp_key(&self, other: &Self) -> Ordering;
}

/// A list, or a subtree of one. Cloning takes constant time.
#[derive(Clone)]
pub struct Tree<T: Item>(Arc<Node<T>>);

/// A node has either items or children. Only the root can be empty.
struct Node<T: Item> {
    len: usize,
    items: Vec<T>,
    children: Vec<Tree<T>>,
    summary: T::Summary,
}

/// An addition, removal or replacement at `position` in the new version.
#[derive(Debug)]
pub struct Difference<'a, T> {
    pub position: usize,
    pub old: Option<&'a T>,
    pub new: Option<&'a T>,
}

impl<T: Item> Tree<T> {
    fn node(items: Vec<T>, children: Vec<Self>) -> Self {
        let len = items.len() + children.iter().map(Self::len).sum::<usize>();
        Self(Arc::new(Node { len, items, children, summary: T::Summary::default() }))
    }

    fn leaves_of(items: Vec<T>) -> Vec<Self> {
        split_evenly(items).map(|run| Self::node(run, Vec::new())).collect()
    }

    fn parents_of(children: Vec<Self>) -> Vec<Self> {
        split_evenly(children).map(|run| Self::node(Vec::new(), run)).collect()
    }

    fn root_of(mut level: Vec<Self>) -> Self {
        while level.len() > 1 {
            level = Self::parents_of(level);
        }
        let root = level.pop().unwrap_or_default();
        if let [only] = root.children() { only.clone() } else { root }
    }

    pub fn len(&self) -> usize {
        self.0.len
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Returns `true` if one tree is an unchanged clone of the other.
    pub fn ptr_eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }

    /// Returns the items of a leaf. Other nodes have none.
    pub fn items(&self) -> &[T] {
        &self.0.items
    }

    pub fn children(&self) -> &[Self] {
        &self.0.children
    }

    pub fn summary(&self) -> &T::Summary {
        &self.0.summary
    }

    pub fn iter(&self) -> Iter<'_, T> {
        Iter { items: self.items(), nodes: self.children().iter().rev().collect() }
    }

    pub fn leaves(&self) -> impl Iterator<Item = &Self> {
        let mut stack = vec![self];
        let nodes = iter::from_fn(move || {
            let node = stack.pop()?;
            stack.extend(node.children().iter().rev());
            Some(node)
        });
        nodes.filter(|node| node.children().is_empty())
    }

    /// Returns the number of the child that holds `position`, and the position within it. The last
    /// child holds the positions past the end.
    fn locate(&self, mut position: usize) -> (usize, usize) {
        let mut number = 0;
        for child in self.children() {
            if position < child.len() || number + 1 == self.children().len() {
                break;
            }
            position -= child.len();
            number += 1;
        }
        (number, position)
    }

    pub fn get(&self, position: usize) -> Option<&T> {
        let (number, inner) = self.locate(position);
        self.items().get(position).or_else(|| self.children().get(number)?.get(inner))
    }

    /// Searches a sorted list like [`slice::binary_search_by`]. Returns the position at which the
    /// item is or belongs, and `true` in the first case.
    pub fn search_by(&self, compare: impl Fn(&T) -> Ordering) -> (usize, bool) {
        let starts_before = |child: &Self| child.get(0).is_some_and(|it| compare(it).is_le());
        let count = self.children().partition_point(starts_before);
        let Some((child, before)) = self.children().split_at(count).0.split_last() else {
            let found = self.items().binary_search_by(compare);
            return (found.unwrap_or_else(|gap| gap), found.is_ok());
        };
        let (position, is_found) = child.search_by(compare);
        (before.iter().map(Self::len).sum::<usize>() + position, is_found)
    }

    /// Removes the item at `position` if `remove` is set, and then inserts `item` there.
    ///
    /// # Panics
    /// Panics if the position is out of range.
    pub fn splice(&mut self, position: usize, remove: bool, item: Option<T>) {
        if remove || item.is_some() {
            *self = Self::root_of(self.spliced(position, remove, item));
        }
    }

    /// Returns the nodes that replace this one. Sparse nodes are not merged, but empty ones are
    /// removed, which bounds memory by the length.
    fn spliced(&self, position: usize, remove: bool, item: Option<T>) -> Vec<Self> {
        let (number, inner) = self.locate(position);
        let Some(child) = self.children().get(number) else {
            let mut items = self.items().to_vec();
            items.splice(position..position + usize::from(remove), item);
            return Self::leaves_of(items);
        };
        let mut children = self.children().to_vec();
        children.splice(number..=number, child.spliced(inner, remove, item));
        Self::parents_of(children)
    }

    /// Yields the steps that turn `old` into this list, skipping shared nodes. They are correct for
    /// any two lists, and minimal for sorted ones.
    pub fn differences<'a>(&'a self, old: &'a Self) -> impl Iterator<Item = Difference<'a, T>> {
        let mut before = old.iter();
        let mut after = self.iter();
        let mut next_position = 0;
        iter::from_fn(move || {
            loop {
                let position = next_position + after.skip_shared(&mut before);
                let order = match (before.items.first(), after.items.first()) {
                    (None, None) => return None,
                    (Some(_), None) => Ordering::Less,
                    (None, Some(_)) => Ordering::Greater,
                    (Some(old), Some(new)) if old == new => Ordering::Equal,
                    (Some(old), Some(new)) => old.cmp_key(new),
                };
                let old = if order.is_le() { before.next() } else { None };
                let new = if order.is_ge() { after.next() } else { None };
                next_position = position + usize::from(new.is_some());
                if old != new {
                    return Some(Difference { position, old, new });
                }
            }
        })
    }
}

/// Splits `values` into the fewest runs that each fit a node.
fn split_evenly<V>(values: Vec<V>) -> impl Iterator<Item = Vec<V>> {
    let count = values.len().div_ceil(FANOUT);
    let size = values.len().div_ceil(count.max(1));
    let mut values = values.into_iter();
    (0..count).map(move |_| values.by_ref().take(size).collect())
}

/// An iterator over a list. It holds the remaining items of the current leaf, and a stack of the
/// nodes that follow.
#[derive(Clone, Debug)]
pub struct Iter<'a, T: Item> {
    items: &'a [T],
    nodes: Vec<&'a Tree<T>>,
}

impl<'a, T: Item> Iter<'a, T> {
    /// Returns the next node, unless items precede it.
    fn node(&self) -> Option<&'a Tree<T>> {
        self.nodes.last().copied().filter(|_| self.items.is_empty())
    }

    fn open(&mut self) {
        if let Some(node) = self.nodes.pop() {
            self.items = node.items();
            self.nodes.extend(node.children().iter().rev());
        }
    }

    /// Advances both iterators to their next unshared items. Returns the number of skipped items.
    fn skip_shared(&mut self, other: &mut Self) -> usize {
        let mut skipped = 0;
        loop {
            visits::record();
            match (self.node(), other.node()) {
                (Some(a), Some(b)) if a.ptr_eq(b) => {
                    skipped += a.len();
                    self.nodes.pop();
                    other.nodes.pop();
                }
                // Descend into the larger node, because one of its descendants may be the other
                // node.
                (Some(a), b) if b.is_none_or(|b| a.len() >= b.len()) => self.open(),
                (_, Some(_)) => other.open(),
                (_, None) => return skipped,
            }
        }
    }
}

impl<'a, T: Item> Iterator for Iter<'a, T> {
    type Item = &'a T;

    fn next(&mut self) -> Option<&'a T> {
        while self.node().is_some() {
            self.open();
        }
        self.items.split_off_first()
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        let len = self.items.len() + self.nodes.iter().map(|node| node.len()).sum::<usize>();
        (len, Some(len))
    }
}

impl<T: Item> ExactSizeIterator for Iter<'_, T> {}

impl<T: Item> Default for Tree<T> {
    fn default() -> Self {
        Self::node(Vec::new(), Vec::new())
    }
}

impl<T: Item> From<Vec<T>> for Tree<T> {
    fn from(items: Vec<T>) -> Self {
        Self::root_of(Self::leaves_of(items))
    }
}

impl<T: Item> PartialEq for Tree<T> {
    fn eq(&self, other: &Self) -> bool {
        self.ptr_eq(other) || self.len() == other.len() && self.differences(other).next().is_none()
    }
}

impl<T: Item + Eq> Eq for Tree<T> {}

impl<T: Item + fmt::Debug> fmt::Debug for Tree<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.iter()).finish()
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::{collection::vec, prelude::*, test_runner::TestRunner};

    use super::*;

    type Entry = (u8, bool);

    impl Item for Entry {
        type Summary = ();

        fn cmp_key(&self, other: &Self) -> Ordering {
            self.0.cmp(&other.0)
        }
    }

    fn replay(old: &Tree<Entry>, new: &Tree<Entry>) -> Vec<Entry> {
        let mut tree = old.clone();
        for step in new.differences(old) {
            tree.splice(step.position, step.old.is_some(), step.new.copied());
        }
        tree.iter().copied().collect()
    }

    #[test]
    fn sorted_tree_equals_a_map_and_has_minimal_differences() {
        let batches = vec(vec((0..64_u8, any::<Option<bool>>()), 0..30), 1..8);
        let result = TestRunner::default().run(&batches, |mut batches| {
            batches.push((0..64).map(|key| (key, None)).collect());
            let mut tree = Tree::<Entry>::default();
            let mut map: BTreeMap<u8, bool> = BTreeMap::new();
            for batch in batches {
                let old = tree.clone();
                let old_map = map.clone();
                for (key, value) in batch {
                    let entry = value.map(|value| (key, value));
                    let (position, is_found) = tree.search_by(|it| it.0.cmp(&key));
                    assert_eq!(is_found, map.remove(&key).is_some());
                    tree.splice(position, is_found, entry);
                    map.extend(entry);
                }
                let expected: Vec<Entry> = map.clone().into_iter().collect();
                assert!((0..=tree.len()).all(|at| tree.get(at) == expected.get(at)));
                assert!(tree.leaves().flat_map(Tree::items).eq(&expected));
                assert_eq!(replay(&old, &tree), expected);
                let changed = (0..64).filter(|key| map.get(key) != old_map.get(key));
                assert_eq!(tree.differences(&old).count(), changed.count());
            }
            Ok(())
        });
        result.unwrap();
    }

    #[test]
    fn differences_are_correct_for_unsorted_lists() {
        let list = || vec((0..8_u8, any::<bool>()), 0..40);
        let result = TestRunner::default().run(&(list(), list()), |(old, new)| {
            assert_eq!(replay(&old.into(), &new.clone().into()), new);
            Ok(())
        });
        result.unwrap();
    }
}
