//! A copy-on-write list of endpoints.
//!
//! The list is a [`Tree`] whose nodes hold the totals of their endpoints. Versions share the nodes
//! that did not change, so an update, a comparison with an earlier version and a weighted choice
//! each visit one path instead of every endpoint. Nodes also cache their totals and encodings for
//! each locality, so callers in all zones share one list.

use std::{
    cmp::Ordering,
    collections::BTreeMap,
    sync::{Arc, OnceLock},
};

use model::{
    Str,
    catalog::{Locality, Proximity},
};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use state::tree::{Difference, Item, Tree};

use crate::sidecar::HostPort;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Endpoint {
    /// IP address or host name.
    pub address: Str,
    pub port: u16,
    /// Relative load balancing weight. Never 0.
    pub weight: u16,
    pub health: Health,
    /// `None` for an imported instance, whose address may be that of a gateway in any zone.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub locality: Option<Arc<Locality>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Health {
    Healthy,
    Unhealthy,
}

impl Endpoint {
    pub fn proximity(&self, caller: &Locality) -> Proximity {
        caller.proximity(self.locality.as_deref())
    }

    pub(crate) fn host_port(&self) -> HostPort {
        HostPort { address: self.address.clone(), port: self.port }
    }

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
        let names = self.locality.iter().flat_map(|it| [&it.region, &it.zone]);
        let bytes = names.flat_map(|name| name.bytes().chain([u8::MAX]));
        let digest = bytes.fold(digest, |state, byte| mix(state ^ u64::from(byte)));
        Totals { healthy: is_healthy.into(), weight: self.healthy_weight(), digest }
    }
}

/// Scrambles `value` with the finalizer of `SplitMix64`. The standard library's hashers are not
/// used, because their results may change between releases.
pub(crate) const fn mix(value: u64) -> u64 {
    let value = (value ^ (value >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let value = (value ^ (value >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    value ^ (value >> 31)
}

/// Endpoints in the order in which they were collected. Only a list that is sorted by address and
/// port, without duplicates, can be updated. It is encoded as an array.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct EndpointList(Tree<Endpoint>);

impl Item for Endpoint {
    type Summary = Summary;

    fn cmp_key(&self, other: &Self) -> Ordering {
        self.key().cmp(&other.key())
    }
}

#[derive(Debug, Default)]
pub struct Summary {
    totals: OnceLock<Totals>,
    /// Cached encoding of the node's endpoints. Used only in the tree's leaves.
    encoded: OnceLock<Option<Vec<u8>>>,
    /// Sums of the weights of the healthy endpoints.
    weights: OnceLock<ByLocality<u64>>,
    /// Cached encodings of the node's endpoints, by locality. Used only in the tree's leaves.
    encoded_by_locality: OnceLock<Option<ByLocality<Vec<u8>>>>,
}

type ByLocality<T> = Box<[(Option<Arc<Locality>>, T)]>;
type Encoder = fn(&[Endpoint]) -> Option<Vec<u8>>;

#[derive(Clone, Copy, Debug, Default)]
struct Totals {
    healthy: usize,
    /// Sum of the weights of the healthy endpoints.
    weight: u64,
    digest: u64,
}

fn totals(node: &Tree<Endpoint>) -> Totals {
    *node.summary().totals.get_or_init(|| {
        let own = node.items().iter().map(Endpoint::totals);
        own.chain(node.children().iter().map(totals)).fold(Totals::default(), |sum, next| Totals {
            healthy: sum.healthy + next.healthy,
            weight: sum.weight + next.weight,
            digest: sum.digest.wrapping_add(next.digest),
        })
    })
}

fn weights(node: &Tree<Endpoint>) -> &ByLocality<u64> {
    node.summary().weights.get_or_init(|| {
        let own = node.items().iter().map(|it| (it.locality.clone(), it.healthy_weight()));
        let below = node.children().iter().flat_map(|child| weights(child).iter().cloned());
        let mut sums = BTreeMap::new();
        for (locality, weight) in own.chain(below) {
            *sums.entry(locality).or_insert(0_u64) += weight;
        }
        sums.into_iter().collect()
    })
}

fn encode_by_locality(endpoints: &[Endpoint], encode: Encoder) -> Option<ByLocality<Vec<u8>>> {
    let mut sorted = endpoints.to_vec();
    sorted.sort_by(|a, b| a.locality.cmp(&b.locality));
    let runs = sorted.chunk_by(|a, b| a.locality == b.locality);
    runs.map(|run| Some((run.first()?.locality.clone(), encode(run)?))).collect()
}

impl EndpointList {
    pub fn len(&self) -> usize {
        self.0.len()
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn healthy_count(&self) -> usize {
        totals(&self.0).healthy
    }

    pub fn first(&self) -> Option<&Endpoint> {
        self.0.get(0)
    }

    pub fn iter(&self) -> impl Iterator<Item = &Endpoint> {
        self.0.iter()
    }

    /// Returns the encodings of consecutive runs of endpoints, or `None` if `encode` rejects a run.
    ///
    /// A run's encoding is cached for all versions of the list that share the run, so every call
    /// must pass the same `encode`.
    pub fn encoded_runs(&self, encode: Encoder) -> Option<Vec<&[u8]>> {
        let leaves = self.0.leaves();
        leaves
            .map(|it| it.summary().encoded.get_or_init(|| encode(it.items())).as_deref())
            .collect()
    }

    /// Like [`Self::encoded_runs`], with the runs grouped by their proximity to `caller`, nearest
    /// first. No group is empty.
    pub fn encoded_by_proximity(
        &self,
        caller: &Locality,
        encode: Encoder,
    ) -> Option<Vec<Vec<&[u8]>>> {
        let mut groups: BTreeMap<Proximity, Vec<&[u8]>> = BTreeMap::new();
        for leaf in self.0.leaves() {
            let cached = &leaf.summary().encoded_by_locality;
            let runs = cached.get_or_init(|| encode_by_locality(leaf.items(), encode));
            for (locality, run) in runs.as_deref()? {
                groups.entry(caller.proximity(locality.as_deref())).or_default().push(run);
            }
        }
        Some(groups.into_values().collect())
    }

    /// Returns the proximity of the healthy endpoints that are nearest to `caller`.
    pub fn nearest(&self, caller: &Locality) -> Option<Proximity> {
        let healthy = weights(&self.0).iter().filter(|(_, weight)| *weight > 0);
        healthy.map(|(locality, _)| caller.proximity(locality.as_deref())).min()
    }

    /// Returns the sum of the endpoints' hashes. It reveals accidental differences between two
    /// copies of a list, but is not cryptographically secure.
    pub(crate) fn digest(&self) -> u64 {
        totals(&self.0).digest
    }

    /// Picks a healthy endpoint with probability proportional to its weight.
    pub(crate) fn pick(&self, random: u64) -> Option<&Endpoint> {
        self.pick_by(random, |node| totals(node).weight, Endpoint::healthy_weight)
    }

    /// Like [`Self::pick`], among the healthy endpoints that are nearest to `caller`.
    pub(crate) fn pick_nearest(&self, caller: &Locality, random: u64) -> Option<&Endpoint> {
        let nearest = self.nearest(caller)?;
        let share = |locality: Option<&Locality>, weight: u64| {
            if caller.proximity(locality) == nearest { weight } else { 0 }
        };
        self.pick_by(
            random,
            |node| weights(node).iter().map(|(at, weight)| share(at.as_deref(), *weight)).sum(),
            |endpoint| share(endpoint.locality.as_deref(), endpoint.healthy_weight()),
        )
    }

    /// Picks an endpoint with probability proportional to `weight`. `total` must return the sum of
    /// `weight` over the endpoints under a node.
    fn pick_by(
        &self,
        random: u64,
        total: impl Fn(&Tree<Endpoint>) -> u64,
        weight: impl Fn(&Endpoint) -> u64,
    ) -> Option<&Endpoint> {
        let mut node = &self.0;
        let mut remaining = random.checked_rem(total(node))?;
        let mut is_selected = |weight: u64| {
            let rest = remaining.checked_sub(weight);
            remaining = rest.unwrap_or(remaining);
            rest.is_none()
        };
        while let Some(child) = node.children().iter().find(|it| is_selected(total(it))) {
            node = child;
        }
        node.items().iter().find(|endpoint| is_selected(weight(endpoint)))
    }

    pub(crate) fn get(&self, key: (&str, u16)) -> Option<&Endpoint> {
        let (position, is_found) = self.search(key);
        self.0.get(position).filter(|_| is_found)
    }

    /// Adds or replaces the endpoint with `key`, or removes it if `endpoint` is `None`.
    pub(super) fn set(&mut self, key: (&str, u16), endpoint: Option<Endpoint>) {
        let (position, is_found) = self.search(key);
        self.0.splice(position, is_found, endpoint);
    }

    pub(super) fn changes_since<'l>(
        &'l self,
        old: &'l Self,
    ) -> impl Iterator<Item = Difference<'l, Endpoint>> {
        self.0.differences(&old.0)
    }

    fn search(&self, key: (&str, u16)) -> (usize, bool) {
        self.0.search_by(|endpoint| endpoint.key().cmp(&key))
    }
}

impl From<Vec<Endpoint>> for EndpointList {
    fn from(endpoints: Vec<Endpoint>) -> Self {
        Self(endpoints.into())
    }
}

impl FromIterator<Endpoint> for EndpointList {
    fn from_iter<I: IntoIterator<Item = Endpoint>>(endpoints: I) -> Self {
        Self::from(Vec::from_iter(endpoints))
    }
}

impl Serialize for EndpointList {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_seq(self.iter())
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
        let locality =
            Locality::checked("r", if random & 8 == 0 { "a" } else { "b" }).map(Arc::new);
        Endpoint { address: "h".into(), port, weight: 1 + (random & 3) as u16, health, locality }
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
            assert_eq!(list.digest(), map.values().cloned().collect::<EndpointList>().digest());

            let changes =
                list.changes_since(&old).map(|it| (it.new.or(it.old).unwrap().port, it.new));
            let all = (0..2_000).map(|port| (port, map.get(&port)));
            assert!(changes.eq(all.filter(|(port, new)| old_map.get(port) != *new)));

            let shares = map.values().flat_map(|it| (0..it.healthy_weight()).map(move |_| it));
            assert!(shares.zip(0..).all(|(expected, random)| list.pick(random) == Some(expected)));
        }
        assert!(list.is_empty() && list.pick(0).is_none());
    }

    #[test]
    fn picks_the_nearest_endpoints_in_proportion_to_weight() {
        let list: EndpointList = (0..2_000).map(|port| endpoint(port, mix(port.into()))).collect();
        let caller = Locality::checked("r", "b").unwrap();
        let near = list.iter().filter(|it| it.proximity(&caller) == Proximity::Zone);
        let shares = near.flat_map(|it| (0..it.healthy_weight()).map(move |_| it));
        assert!(shares.zip(0..).all(|(it, random)| list.pick_nearest(&caller, random) == Some(it)));
    }

    #[test]
    fn callers_in_all_zones_share_the_runs_that_did_not_change() {
        let [a, b] = ["a", "b"].map(|zone| Locality::checked("r", zone).unwrap());
        let old: EndpointList = (0..2_000).map(|port| endpoint(port, 0)).collect();
        assert_eq!(old.encoded_by_proximity(&a, |_| Some(Vec::new())).unwrap().len(), 1);
        let mut new = old.clone();
        new.set(("h", 1_000), Some(endpoint(1_000, 8)));
        let groups = new.encoded_by_proximity(&b, |run| Some(vec![0; run.len()])).unwrap();
        let sizes: Vec<usize> = groups.iter().map(|runs| runs.concat().len()).collect();
        assert_eq!(sizes, [1, state::tree::FANOUT - 1]);
        assert_ne!(old.digest(), new.digest());
    }

    #[test]
    fn one_change_encodes_one_run_again() {
        let old: EndpointList = (0..10_000).map(|port| endpoint(port, 0)).collect();
        old.encoded_runs(|_| Some(Vec::new())).unwrap();
        let mut new = old.clone();
        new.set(("h", 5_000), Some(endpoint(5_000, 4)));
        let runs = new.encoded_runs(|run| Some(vec![0; run.len()])).unwrap();
        assert_eq!(runs.concat().len(), state::tree::FANOUT);
        assert_eq!((old.healthy_count(), new.healthy_count()), (10_000, 9_999));
    }
}
