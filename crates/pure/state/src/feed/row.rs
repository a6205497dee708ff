//! An instance as an item of a [`Tree`]: its order and its hash.

use std::{
    borrow::Cow,
    cmp::Ordering,
    sync::{Arc, OnceLock},
};

use model::CheckServiceNode;
use sha2::{Digest, Sha256};

use crate::{
    keys::fold_case,
    msgpack,
    table::visits,
    tree::{Item, Iter, Tree},
};

#[derive(Debug)]
pub(super) struct Row {
    /// Position of the instance's group in its query.
    group: usize,
    pub(super) instance: CheckServiceNode,
    hash: OnceLock<u64>,
}

impl Row {
    pub(super) fn shared(group: usize, instance: CheckServiceNode) -> Arc<Self> {
        Arc::new(Self { group, instance, hash: OnceLock::new() })
    }

    /// Returns the group's position, the lowercase node name and the lowercase ID.
    pub(super) fn key(&self) -> (usize, Cow<'_, str>, Cow<'_, str>) {
        (self.group, self.instance.node.node.key(), fold_case(&self.instance.service.id))
    }

    fn digest(&self) -> u64 {
        *self.hash.get_or_init(|| {
            // Hash the instance without its encoding hints. Client agents of an earlier release
            // drop the hints, and must still compute the same digest as the server.
            let instance = self.instance.without_encoding_hints();
            // Encoding a row into memory cannot fail.
            let bytes = msgpack::write(Vec::with_capacity(1_024), &instance);
            let hash: [u8; 32] = Sha256::digest(bytes.unwrap_or_default()).into();
            hash.first_chunk().copied().map_or(0, u64::from_be_bytes)
        })
    }
}

impl PartialEq for Row {
    fn eq(&self, other: &Self) -> bool {
        self.instance == other.instance
    }
}

impl Eq for Row {}

impl Item for Arc<Row> {
    type Summary = OnceLock<u64>;

    fn cmp_key(&self, other: &Self) -> Ordering {
        self.key().cmp(&other.key())
    }
}

pub(super) type RowTree = Tree<Arc<Row>>;

/// Returns the sum of the instances' hashes, which does not depend on the shape of the tree.
pub(super) fn digest(tree: &RowTree) -> u64 {
    *tree.summary().get_or_init(|| {
        visits::record();
        let own = tree.items().iter().map(|row| row.digest());
        own.chain(tree.children().iter().map(digest)).fold(0, u64::wrapping_add)
    })
}

/// An iterator over the instances of a set, in order.
#[derive(Clone, Debug)]
pub struct Instances<'a>(pub(super) Iter<'a, Arc<Row>>);

impl<'a> Iterator for Instances<'a> {
    type Item = &'a CheckServiceNode;

    fn next(&mut self) -> Option<Self::Item> {
        self.0.next().map(|row| &row.instance)
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        self.0.size_hint()
    }
}

impl ExactSizeIterator for Instances<'_> {}
