//! A copy-on-write list of endpoints.
//!
//! The list is a B-tree whose nodes hold the totals of their endpoints. Versions share the nodes
//! that did not change, so an update, a comparison with an earlier version and a weighted choice
//! each visit one path instead of every endpoint.

use std::{
    cmp::Ordering,
    fmt, iter,
    sync::{Arc, OnceLock},
};

use model::Str;
use serde::{Deserialize, Deserializer, Serialize, Serializer, ser::SerializeSeq};

/// Maximum number of endpoints or children of a node.
const FANOUT: usize = 32;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Endpoint {
    /// IP address or host name.
    pub address: Str,
    pub port: u16,
    /// Relative load balancing weight. Never 0.
    pub weight: u16,
    pub health: Health,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Health {
    Healthy,
    Unhealthy,
}

impl Endpoint {
    /// Returns the endpoint's identity in a list.
    pub(crate) fn key(&self) -> (&str, u16) {
        (&*self.address, self.port)
    }

    /// Hashes the address and port. Other releases must get the same result.
    pub(crate) fn hash_key(&self, seed: u64) -> u64 {
        let bytes = self.address.bytes().chain(self.port.to_be_bytes());
        bytes.fold(mix(seed), |state, byte| mix(state ^ u64::from(byte)))
    }

    fn healthy_weight(&self) -> u64 {
        if self.health == Health::Healthy { self.weight.into() } else { 0 }
    }

    fn totals(&self) -> Totals {
        let is_healthy = self.health == Health::Healthy;
        let digest = self.hash_key(u64::from(self.weight) * 2 + u64::from(is_healthy));
        Totals { len: 1, healthy: is_healthy.into(), weight: self.healthy_weight(), digest }
    }
}

/// Applies the finalizer of SplitMix64. The standard library's hashes may change between releases.
pub(crate) const fn mix(value: u64) -> u64 {
    let value = (value ^ (value >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let value = (value ^ (value >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    value ^ (value >> 31)
}

/// Endpoints in the order in which they were collected. Only a list that is sorted by address and
/// port, without duplicates, can be updated. It is encoded as an array.
#[derive(Clone, Default)]
pub struct EndpointList(Arc<Node>);

/// A node has either endpoints or children. Only the root can be empty.
#[derive(Clone, Default)]
struct Node {
    totals: Totals,
    endpoints: Vec<Endpoint>,
    children: Vec<Arc<Self>>,
    encoded: OnceLock<Option<Vec<u8>>>,
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
struct Totals {
    len: usize,
    healthy: usize,
    /// Sum of the weights of the healthy endpoints.
    weight: u64,
    digest: u64,
}

/// A difference between two lists.
pub(super) enum Change<'l> {
    Upsert(&'l Endpoint),
    Removal(&'l Endpoint),
}

impl EndpointList {
    pub fn len(&self) -> usize {
        self.0.totals.len
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    pub fn healthy_count(&self) -> usize {
        self.0.totals.healthy
    }

    pub fn first(&self) -> Option<&Endpoint> {
        self.0.first()
    }

    pub fn iter(&self) -> impl Iterator<Item = &Endpoint> {
        self.leaves().flat_map(|leaf| &leaf.endpoints)
    }

    /// Returns the encodings of consecutive runs of endpoints, or `None` if `encode` rejects a run.
    /// Each is cached for all versions that share the run, so `encode` must always be the same.
    pub fn encoded_runs(&self, encode: fn(&[Endpoint]) -> Option<Vec<u8>>) -> Option<Vec<&[u8]>> {
        self.leaves()
            .map(|leaf| leaf.encoded.get_or_init(|| encode(&leaf.endpoints)).as_deref())
            .collect()
    }

    /// Returns the sum of the endpoints' hashes. It detects faults, and does not resist forgery.
    pub(super) fn digest(&self) -> u64 {
        self.0.totals.digest
    }

    /// Picks a healthy endpoint with probability proportional to its weight.
    pub(crate) fn pick(&self, random: u64) -> Option<&Endpoint> {
        let mut node = &self.0;
        let mut remaining = random.checked_rem(node.totals.weight)?;
        let mut is_selected = |weight: u64| {
            let rest = remaining.checked_sub(weight);
            remaining = rest.unwrap_or(remaining);
            rest.is_none()
        };
        while let Some(child) = node.children.iter().find(|it| is_selected(it.totals.weight)) {
            node = child;
        }
        node.endpoints.iter().find(|endpoint| is_selected(endpoint.healthy_weight()))
    }

    pub(super) fn get(&self, key: (&str, u16)) -> Option<&Endpoint> {
        let mut node = &self.0;
        while let Some(child) = node.children.get(node.child_position(key)) {
            node = child;
        }
        node.endpoints.iter().find(|endpoint| endpoint.key() == key)
    }

    /// Adds or replaces the endpoint with `key`, or removes it if `endpoint` is `None`.
    pub(crate) fn set(&mut self, key: (&str, u16), endpoint: Option<Endpoint>) {
        let root = Arc::make_mut(&mut self.0);
        root.set(key, endpoint);
        if let Some(right) = root.split() {
            self.0 = Node::shared(Vec::new(), vec![Arc::clone(&self.0), right]);
        }
    }

    /// Returns the changes that turn `old` into this list. Shared nodes are skipped.
    pub(super) fn changes_since<'l>(&'l self, old: &'l Self) -> impl Iterator<Item = Change<'l>> {
        let mut old = Cursor::new(old);
        let mut new = Cursor::new(self);
        iter::from_fn(move || {
            loop {
                match (old.node(), new.node()) {
                    (Some(a), Some(b)) if Arc::ptr_eq(a, b) => {
                        old.nodes.pop();
                        new.nodes.pop();
                    }
                    // Open the larger node, which may contain the other.
                    (Some(a), Some(b)) if a.totals.len < b.totals.len => new.open(),
                    (Some(_), _) => old.open(),
                    (None, Some(_)) => new.open(),
                    (None, None) => {
                        let order = match (old.endpoints.first(), new.endpoints.first()) {
                            (Some(a), Some(b)) => a.key().cmp(&b.key()),
                            (Some(_), None) => Ordering::Less,
                            (None, _) => Ordering::Greater,
                        };
                        if order.is_lt() {
                            return old.endpoints.split_off_first().map(Change::Removal);
                        }
                        let current = new.endpoints.split_off_first()?;
                        if order.is_gt() || old.endpoints.split_off_first() != Some(current) {
                            return Some(Change::Upsert(current));
                        }
                    }
                }
            }
        })
    }

    fn leaves(&self) -> impl Iterator<Item = &Arc<Node>> {
        // The root is not on the stack, so that iterating over a short list allocates nothing.
        let mut root = Some(&self.0);
        let mut stack: Vec<&Arc<Node>> = Vec::new();
        let nodes = iter::from_fn(move || {
            let node = root.take().or_else(|| stack.pop())?;
            stack.extend(node.children.iter().rev());
            Some(node)
        });
        nodes.filter(|node| node.children.is_empty())
    }
}

/// The rest of a list: some endpoints, followed by a stack of nodes.
struct Cursor<'l> {
    endpoints: &'l [Endpoint],
    nodes: Vec<&'l Arc<Node>>,
}

impl<'l> Cursor<'l> {
    fn new(list: &'l EndpointList) -> Self {
        Self { endpoints: &list.0.endpoints, nodes: list.0.children.iter().rev().collect() }
    }

    /// Returns the next node, unless endpoints precede it.
    fn node(&self) -> Option<&'l Arc<Node>> {
        self.nodes.last().copied().filter(|_| self.endpoints.is_empty())
    }

    fn open(&mut self) {
        if let Some(node) = self.nodes.pop() {
            self.endpoints = &node.endpoints;
            self.nodes.extend(node.children.iter().rev());
        }
    }
}

impl Node {
    fn shared(endpoints: Vec<Endpoint>, children: Vec<Arc<Self>>) -> Arc<Self> {
        let mut node = Self { endpoints, children, ..Self::default() };
        node.refresh();
        Arc::new(node)
    }

    fn refresh(&mut self) {
        let own = self.endpoints.iter().map(Endpoint::totals);
        let all = own.chain(self.children.iter().map(|child| child.totals));
        self.totals = all.fold(Totals::default(), |sum, next| Totals {
            len: sum.len + next.len,
            healthy: sum.healthy + next.healthy,
            weight: sum.weight + next.weight,
            digest: sum.digest.wrapping_add(next.digest),
        });
        self.encoded = OnceLock::new();
    }

    fn first(&self) -> Option<&Endpoint> {
        self.endpoints.first().or_else(|| self.children.first()?.first())
    }

    fn child_position(&self, key: (&str, u16)) -> usize {
        let starts_before = |child: &Arc<Self>| child.first().is_some_and(|it| it.key() <= key);
        self.children.partition_point(starts_before).saturating_sub(1)
    }

    /// Sparse nodes are not merged. Empty ones are removed, which bounds memory by the length.
    fn set(&mut self, key: (&str, u16), endpoint: Option<Endpoint>) {
        let position = self.child_position(key);
        if let Some(child) = self.children.get_mut(position) {
            let child = Arc::make_mut(child);
            child.set(key, endpoint);
            if child.totals.len == 0 {
                self.children.remove(position);
            } else if let Some(right) = child.split() {
                self.children.insert(position + 1, right);
            }
        } else {
            let replaced = match self.endpoints.binary_search_by(|it| it.key().cmp(&key)) {
                Ok(found) => found..found + 1,
                Err(gap) => gap..gap,
            };
            self.endpoints.splice(replaced, endpoint);
        }
        self.refresh();
    }

    /// Moves the second half of an overfull node into a new one.
    fn split(&mut self) -> Option<Arc<Self>> {
        (self.endpoints.len() + self.children.len() > FANOUT).then(|| {
            let endpoints = self.endpoints.split_off(self.endpoints.len() / 2);
            let children = self.children.split_off(self.children.len() / 2);
            self.refresh();
            Self::shared(endpoints, children)
        })
    }
}

impl From<Vec<Endpoint>> for EndpointList {
    fn from(endpoints: Vec<Endpoint>) -> Self {
        if endpoints.len() <= FANOUT {
            return Self(Node::shared(endpoints, Vec::new()));
        }
        let leaves = endpoints.chunks(FANOUT).map(|run| Node::shared(run.to_vec(), Vec::new()));
        let mut level: Vec<Arc<Node>> = leaves.collect();
        while level.len() > FANOUT {
            level =
                level.chunks(FANOUT).map(|run| Node::shared(Vec::new(), run.to_vec())).collect();
        }
        Self(Node::shared(Vec::new(), level))
    }
}

impl FromIterator<Endpoint> for EndpointList {
    fn from_iter<I: IntoIterator<Item = Endpoint>>(endpoints: I) -> Self {
        Self::from(Vec::from_iter(endpoints))
    }
}

impl PartialEq for EndpointList {
    fn eq(&self, other: &Self) -> bool {
        self.0.totals == other.0.totals && self.changes_since(other).next().is_none()
    }
}

impl Eq for EndpointList {}

impl fmt::Debug for EndpointList {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.iter()).finish()
    }
}

impl Serialize for EndpointList {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut array = serializer.serialize_seq(Some(self.len()))?;
        self.iter().try_for_each(|endpoint| array.serialize_element(endpoint))?;
        array.end()
    }
}

impl<'de> Deserialize<'de> for EndpointList {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Vec::<Endpoint>::deserialize(deserializer).map(Self::from)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    fn endpoint(port: u16, random: u64) -> Endpoint {
        let health = if random & 4 == 0 { Health::Healthy } else { Health::Unhealthy };
        Endpoint { address: "h".into(), port, weight: 1 + (random & 3) as u16, health }
    }

    #[test]
    fn list_equals_a_map_while_it_grows_and_shrinks() {
        let mut list = EndpointList::default();
        let mut map = BTreeMap::new();
        for round in 0..60 {
            let old = list.clone();
            let old_map = map.clone();
            for step in round * 100..(round + 1) * 100 {
                // The last rounds remove every port.
                let port = (if round < 40 { mix(step) } else { step } % 2_000) as u16;
                let new = (round < 40 && step % 5 > 0).then(|| endpoint(port, mix(!step)));
                list.set(("h", port), new.clone());
                map.remove(&port);
                map.extend(new.map(|new| (port, new)));
            }
            assert!(list.iter().eq(map.values()) && old.iter().eq(old_map.values()));
            assert_eq!(list, map.values().cloned().collect::<EndpointList>());

            let changes = list.changes_since(&old).map(|change| match change {
                Change::Upsert(it) => (it.port, Some(it)),
                Change::Removal(it) => (it.port, None),
            });
            let all = (0..2_000).map(|port| (port, map.get(&port)));
            assert!(changes.eq(all.filter(|(port, new)| old_map.get(port) != *new)));

            let shares = map.values().flat_map(|it| (0..it.healthy_weight()).map(move |_| it));
            assert!(shares.zip(0..).all(|(expected, random)| list.pick(random) == Some(expected)));
        }
        assert!(list.is_empty() && list.pick(0).is_none());
    }

    #[test]
    fn one_change_encodes_one_run_again() {
        let old: EndpointList = (0..10_000).map(|port| endpoint(port, 0)).collect();
        old.encoded_runs(|_| Some(Vec::new())).unwrap();
        let mut new = old.clone();
        new.set(("h", 5_000), Some(endpoint(5_000, 4)));
        let runs = new.encoded_runs(|run| Some(vec![0; run.len()])).unwrap();
        assert_eq!(runs.concat().len(), FANOUT);
        assert_eq!((old.healthy_count(), new.healthy_count()), (10_000, 9_999));
    }
}
