//! A persistent list of instances: a B-tree that is indexed by position. Versions share their
//! unchanged subtrees, so comparing two versions and hashing a new one skip those.

use std::{
    borrow::Cow,
    cmp::Ordering,
    slice,
    sync::{Arc, OnceLock},
};

use model::CheckServiceNode;
use sha2::{Digest, Sha256};

use crate::{keys::fold_case, msgpack, table::visits};

/// Maximum number of children of a branch. Small in tests, so that they build deep trees.
const MAX_CHILDREN: usize = if cfg!(test) { 4 } else { 32 };

/// The position of an instance's group in its query, its lowercase node name and its lowercase ID.
pub(super) type SortKey<'a> = (usize, Cow<'a, str>, Cow<'a, str>);

#[derive(Debug)]
pub(super) struct Leaf {
    pub(super) group: usize,
    pub(super) instance: CheckServiceNode,
}

impl Leaf {
    fn sort_key(&self) -> SortKey<'_> {
        (self.group, self.instance.node.node.key(), fold_case(&self.instance.service.id))
    }
}

#[derive(Debug)]
enum Content {
    Leaf(Leaf),
    Branch(Vec<Tree>),
}

#[derive(Debug)]
struct Node {
    len: usize,
    digest: OnceLock<u64>,
    content: Content,
}

/// A subtree. The root is always a branch, and no other branch is empty.
#[derive(Clone, Debug)]
pub(super) struct Tree(Arc<Node>);

/// An addition, removal or replacement at `position` in the new version.
pub(super) struct Difference<'a> {
    pub(super) position: usize,
    pub(super) old: Option<&'a CheckServiceNode>,
    pub(super) new: Option<&'a CheckServiceNode>,
}

impl Default for Tree {
    fn default() -> Self {
        Self::branch(Vec::new())
    }
}

impl Tree {
    pub(super) fn from_leaves(leaves: impl IntoIterator<Item = Leaf>) -> Self {
        Self::root(leaves.into_iter().map(Self::leaf).collect())
    }

    fn leaf(leaf: Leaf) -> Self {
        Self(Arc::new(Node { len: 1, digest: OnceLock::new(), content: Content::Leaf(leaf) }))
    }

    fn branch(children: Vec<Self>) -> Self {
        let len = children.iter().map(Self::len).sum();
        Self(Arc::new(Node { len, digest: OnceLock::new(), content: Content::Branch(children) }))
    }

    fn root(mut level: Vec<Self>) -> Self {
        while level.len() > MAX_CHILDREN {
            level = Self::branches(&level);
        }
        match level.as_slice() {
            [only] if only.as_leaf().is_none() => only.clone(),
            _ => Self::branch(level),
        }
    }

    /// Distributes `children` evenly over as few branches as possible.
    fn branches(children: &[Self]) -> Vec<Self> {
        let count = children.len().div_ceil(MAX_CHILDREN).max(1);
        let chunks = children.chunks(children.len().div_ceil(count).max(1));
        chunks.map(|chunk| Self::branch(chunk.to_vec())).collect()
    }

    pub(super) fn len(&self) -> usize {
        self.0.len
    }

    pub(super) fn ptr_eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }

    fn as_leaf(&self) -> Option<&Leaf> {
        match &self.0.content {
            Content::Leaf(leaf) => Some(leaf),
            Content::Branch(_) => None,
        }
    }

    fn children(&self) -> &[Self] {
        match &self.0.content {
            Content::Leaf(_) => &[],
            Content::Branch(children) => children,
        }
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

    pub(super) fn get(&self, position: usize) -> Option<&Leaf> {
        if let Some(leaf) = self.as_leaf() {
            return (position == 0).then_some(leaf);
        }
        let (number, position) = self.locate(position);
        self.children().get(number)?.get(position)
    }

    /// Returns the position at which `key` is or belongs, and `true` in the first case.
    pub(super) fn search(&self, key: &SortKey<'_>) -> (usize, bool) {
        if let Some(leaf) = self.as_leaf() {
            let order = leaf.sort_key().cmp(key);
            return (usize::from(order.is_lt()), order.is_eq());
        }
        let children = self.children();
        let count =
            children.partition_point(|it| it.get(0).is_some_and(|first| first.sort_key() <= *key));
        let Some((child, before)) = children.split_at(count).0.split_last() else {
            return (0, false);
        };
        let (position, is_found) = child.search(key);
        (before.iter().map(Self::len).sum::<usize>() + position, is_found)
    }

    /// Removes the instance at `position` if `remove` is set, and then inserts `leaf` there. The
    /// position must be in range.
    pub(super) fn splice(&mut self, position: usize, remove: bool, leaf: Option<Leaf>) {
        *self = Self::root(self.spliced_children(position, remove, leaf));
    }

    fn spliced_children(&self, position: usize, remove: bool, leaf: Option<Leaf>) -> Vec<Self> {
        let mut children = self.children().to_vec();
        let (number, inner) = self.locate(position);
        if let Some(branch) = self.children().get(number).filter(|it| it.as_leaf().is_none()) {
            let replacement = Self::branches(&branch.spliced_children(inner, remove, leaf));
            children.splice(number..=number, replacement);
        } else {
            children.splice(position..position + usize::from(remove), leaf.map(Self::leaf));
        }
        children
    }

    /// Returns the sum of the instances' hashes, which does not depend on the shape of the tree.
    pub(super) fn digest(&self) -> u64 {
        *self.0.digest.get_or_init(|| {
            visits::record();
            let Some(leaf) = self.as_leaf() else {
                return self.children().iter().map(Self::digest).fold(0, u64::wrapping_add);
            };
            // Encoding a row into memory cannot fail.
            let bytes = msgpack::write(Vec::with_capacity(1_024), &leaf.instance);
            let hash: [u8; 32] = Sha256::digest(bytes.unwrap_or_default()).into();
            hash.first_chunk().copied().map_or(0, u64::from_be_bytes)
        })
    }

    pub(super) fn instances(&self) -> Instances<'_> {
        Instances { current: self.children().iter(), parents: Vec::new(), remaining: self.len() }
    }

    /// Yields the steps that turn `old` into this list. They are correct for any two lists, and
    /// minimal for sorted ones.
    pub(super) fn differences<'a>(&'a self, old: &'a Self) -> impl Iterator<Item = Difference<'a>> {
        Differences { old: vec![old], new: vec![self], position: 0 }
    }
}

/// An iterator over the instances of a set, in order.
#[derive(Clone, Debug)]
pub struct Instances<'a> {
    current: slice::Iter<'a, Tree>,
    parents: Vec<slice::Iter<'a, Tree>>,
    remaining: usize,
}

impl<'a> Iterator for Instances<'a> {
    type Item = &'a CheckServiceNode;

    fn next(&mut self) -> Option<Self::Item> {
        loop {
            let Some(tree) = self.current.next() else {
                self.current = self.parents.pop()?;
                continue;
            };
            if let Some(leaf) = tree.as_leaf() {
                self.remaining -= 1;
                return Some(&leaf.instance);
            }
            self.parents.push(std::mem::replace(&mut self.current, tree.children().iter()));
        }
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        (self.remaining, Some(self.remaining))
    }
}

impl ExactSizeIterator for Instances<'_> {}

/// A merge of two lists. Each stack holds the remaining subtrees, with the first on top.
struct Differences<'a> {
    old: Vec<&'a Tree>,
    new: Vec<&'a Tree>,
    position: usize,
}

impl Differences<'_> {
    /// Skips shared subtrees and opens others, until neither stack has a branch on top.
    fn advance_to_leaves(&mut self) {
        loop {
            visits::record();
            let tops = [self.old.last().copied(), self.new.last().copied()];
            if let [Some(old), Some(new)] = tops
                && old.ptr_eq(new)
            {
                self.position += new.len();
                self.old.pop();
                self.new.pop();
                continue;
            }
            let [old, new] = tops.map(|top| top.filter(|it| it.as_leaf().is_none()).map(Tree::len));
            if old.or(new).is_none() {
                return;
            }
            // Open the larger branch, because it may contain the smaller one.
            let stack = if old > new { &mut self.old } else { &mut self.new };
            if let Some(branch) = stack.pop() {
                stack.extend(branch.children().iter().rev());
            }
        }
    }
}

impl<'a> Iterator for Differences<'a> {
    type Item = Difference<'a>;

    fn next(&mut self) -> Option<Self::Item> {
        loop {
            self.advance_to_leaves();
            let old = self.old.last().copied().and_then(Tree::as_leaf);
            let new = self.new.last().copied().and_then(Tree::as_leaf);
            let order = match (old, new) {
                (None, None) => return None,
                (Some(_), None) => Ordering::Less,
                (None, Some(_)) => Ordering::Greater,
                (Some(old), Some(new)) if old.instance == new.instance => Ordering::Equal,
                (Some(old), Some(new)) => old.sort_key().cmp(&new.sort_key()),
            };
            let old = old.filter(|_| order.is_le()).map(|leaf| &leaf.instance);
            let new = new.filter(|_| order.is_ge()).map(|leaf| &leaf.instance);
            let position = self.position;
            if old.is_some() {
                self.old.pop();
            }
            if new.is_some() {
                self.new.pop();
                self.position += 1;
            }
            if old != new {
                return Some(Difference { position, old, new });
            }
        }
    }
}
