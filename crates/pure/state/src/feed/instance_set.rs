//! A query result that follows the change feed on a server, and is patched on a client agent.

use std::{borrow::Cow, fmt, sync::Arc};

use imbl::OrdSet;
use model::CheckServiceNode;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::{
    group::{InstanceGroup, node_and_id},
    row::{Instances, Row, RowTree, digest},
};
use crate::{Key, Reader};

/// The old and the new version of an instance. An addition has no old one, a removal no new one.
pub type InstanceChange<'a> = (Option<&'a CheckServiceNode>, Option<&'a CheckServiceNode>);

/// Instances in the order of a query result, serialized as a list. Cloning takes constant time.
/// Comparing a set with one that it was derived from takes time proportional to their difference.
#[derive(Clone, Default)]
pub struct InstanceSet {
    tree: RowTree,
    /// `None` unless the set was read from a store.
    origin: Option<Arc<Origin>>,
}

/// The state needed to refresh a set.
#[derive(Clone)]
struct Origin {
    lineage: Arc<()>,
    cursor: u64,
    /// Highest Raft index of the rows that were read, including those that are not in the set.
    index: u64,
    groups: Vec<InstanceGroup>,
    were_empty: Vec<bool>,
    /// The instances that ACLs removed, by the position of their group and their key.
    hidden: OrdSet<(usize, Key)>,
}

/// A query's decision on whether one instance belongs in its result.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Selection {
    Included,
    Excluded,
    FilteredByAcls,
}

type Select<'a> = &'a dyn Fn(&CheckServiceNode) -> Selection;

/// The difference between two versions of an [`InstanceSet`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct InstanceDelta {
    /// Digest of the old version.
    before: u64,
    /// Digest of the new version.
    after: u64,
    edits: Vec<Edit>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Edit {
    /// Position in the list as the preceding edits left it.
    position: usize,
    remove: bool,
    insert: Option<CheckServiceNode>,
}

impl InstanceDelta {
    /// Returns the number of added, changed and removed instances.
    pub fn len(&self) -> usize {
        self.edits.len()
    }

    pub fn is_empty(&self) -> bool {
        self.edits.is_empty()
    }
}

impl InstanceSet {
    pub fn len(&self) -> usize {
        self.tree.len()
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    pub fn iter(&self) -> Instances<'_> {
        Instances(self.tree.iter())
    }

    pub fn get(&self, position: usize) -> Option<&CheckServiceNode> {
        self.tree.get(position).map(|row| &row.instance)
    }

    /// Returns `true` if both sets share all their contents. Takes constant time.
    pub fn ptr_eq(&self, other: &Self) -> bool {
        self.tree.ptr_eq(&other.tree)
    }

    pub fn to_vec(&self) -> Vec<CheckServiceNode> {
        self.iter().cloned().collect()
    }

    /// Returns the number of instances that ACLs removed. It is not serialized.
    pub fn hidden_count(&self) -> usize {
        self.origin.as_ref().map_or(0, |origin| origin.hidden.len())
    }

    /// Returns a hash of the contents. Each instance is hashed once, on first use.
    pub fn digest(&self) -> u64 {
        digest(&self.tree)
    }

    /// Returns the instances that differ from `old`. One that has moved appears as a removal and
    /// an addition, in either order.
    pub fn changes_from<'a>(&'a self, old: &'a Self) -> Vec<InstanceChange<'a>> {
        let instance = |row: &'a Arc<Row>| &row.instance;
        let differences = self.tree.differences(&old.tree);
        differences.map(|it| (it.old.map(instance), it.new.map(instance))).collect()
    }

    /// Returns the delta that turns `old` into this set, or `None` if the set itself is smaller.
    pub fn delta_since(&self, old: &Self) -> Option<InstanceDelta> {
        let edits = self.tree.differences(&old.tree).map(|it| Edit {
            position: it.position,
            remove: it.old.is_some(),
            insert: it.new.map(|row| row.instance.clone()),
        });
        let edits: Vec<Edit> = edits.take(self.len() + 1).collect();
        (edits.len() <= self.len()).then(|| InstanceDelta {
            before: old.digest(),
            after: self.digest(),
            edits,
        })
    }

    /// Applies a delta. Returns `None` if it was made for another version or is malformed.
    pub fn patched(&self, delta: &InstanceDelta) -> Option<Self> {
        if self.digest() != delta.before {
            return None;
        }
        let mut tree = self.tree.clone();
        for Edit { position, remove, insert } in &delta.edits {
            if position.checked_add(usize::from(*remove))? > tree.len() {
                return None;
            }
            let row = insert.clone().map(|instance| Row::shared(0, instance));
            tree.splice(*position, *remove, row);
        }
        (digest(&tree) == delta.after).then_some(Self { tree, origin: None })
    }

    /// Reads the selected instances of `groups`, which must be groups by name or destination.
    /// `previous` must have been read with an equivalent `select`.
    pub(crate) fn read(
        reader: &Reader<'_>,
        groups: &[InstanceGroup],
        select: Select<'_>,
        previous: Option<&Self>,
    ) -> Self {
        let store = reader.store;
        let rows = Reader::index_only(store);
        let refreshed = previous.and_then(|previous| previous.refreshed(&rows, groups, select));
        let (tree, mut origin) = refreshed.unwrap_or_else(|| read_in_full(&rows, groups, select));
        origin.cursor = store.index;
        origin.index = origin.index.max(rows.finish().0);
        origin.were_empty = groups.iter().map(|group| group.is_empty(store)).collect();
        for group in groups {
            reader.depend_on(group.dependency(), origin.index);
        }
        reader.mark_filtered(!origin.hidden.is_empty());
        Self { tree, origin: Some(Arc::new(origin)) }
    }

    /// Rereads the instances that have changed since this set was read. Returns `None` if the feed
    /// cannot tell which those are, so that the caller must read all of them.
    ///
    /// The result has the same Raft index as a full read. A group's index never decreases, so it is
    /// the highest of the previous index, the changed rows' indexes and the tables' floors.
    fn refreshed(
        &self,
        rows: &Reader<'_>,
        groups: &[InstanceGroup],
        select: Select<'_>,
    ) -> Option<(RowTree, Origin)> {
        let store = rows.store;
        let previous = self.origin.as_deref().filter(|it| {
            Arc::ptr_eq(&it.lineage, &store.feed.lineage)
                && it.cursor <= store.index
                && it.groups == groups
                && it.were_empty.contains(&false)
        })?;
        let mut origin = previous.clone();
        let mut tree = self.tree.clone();
        for (number, (group, was_empty)) in groups.iter().zip(&previous.were_empty).enumerate() {
            // A group that was empty has no history, so read all of its keys. Returning `None`
            // instead would let a gateway without instances force a full read of every group.
            let keys = if *was_empty {
                rows.watch(group.table(store), &group.prefix);
                group.keys(store)
            } else {
                origin.index = origin.index.max(group.floor(store));
                group.changes_since(store, previous.cursor)?
            };
            for key in keys {
                let instance = group.read_one(rows, &key);
                let selection = instance.as_ref().map_or(Selection::Excluded, select);
                let (node, id) = node_and_id(&key)?;
                let wanted = (number, Cow::from(node), Cow::from(id));
                let (position, is_present) = tree.search_by(|row| row.key().cmp(&wanted));
                let included = instance.filter(|_| selection == Selection::Included);
                tree.splice(position, is_present, included.map(|it| Row::shared(number, it)));
                if selection == Selection::FilteredByAcls {
                    origin.hidden.insert((number, key));
                } else {
                    origin.hidden.remove(&(number, key));
                }
            }
        }
        Some((tree, origin))
    }
}

fn read_in_full(
    rows: &Reader<'_>,
    groups: &[InstanceGroup],
    select: Select<'_>,
) -> (RowTree, Origin) {
    let mut origin = Origin {
        lineage: Arc::clone(&rows.store.feed.lineage),
        cursor: 0,
        index: 0,
        groups: groups.to_vec(),
        were_empty: Vec::new(),
        hidden: OrdSet::new(),
    };
    let mut items = Vec::new();
    for (number, group) in groups.iter().enumerate() {
        for (key, instance) in group.read_all(rows) {
            match select(&instance) {
                Selection::Included => items.push(Row::shared(number, instance)),
                Selection::FilteredByAcls => drop(origin.hidden.insert((number, key.clone()))),
                Selection::Excluded => {}
            }
        }
    }
    (items.into(), origin)
}

impl From<Vec<CheckServiceNode>> for InstanceSet {
    fn from(instances: Vec<CheckServiceNode>) -> Self {
        let items = instances.into_iter().map(|instance| Row::shared(0, instance));
        Self { tree: items.collect::<Vec<_>>().into(), origin: None }
    }
}

impl<'a> IntoIterator for &'a InstanceSet {
    type Item = &'a CheckServiceNode;
    type IntoIter = Instances<'a>;

    fn into_iter(self) -> Instances<'a> {
        self.iter()
    }
}

impl PartialEq for InstanceSet {
    fn eq(&self, other: &Self) -> bool {
        self.tree == other.tree
    }
}

impl Eq for InstanceSet {}

impl fmt::Debug for InstanceSet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self).finish()
    }
}

impl Serialize for InstanceSet {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        to.collect_seq(self)
    }
}

impl<'de> Deserialize<'de> for InstanceSet {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        Vec::<CheckServiceNode>::deserialize(from).map(Self::from)
    }
}
