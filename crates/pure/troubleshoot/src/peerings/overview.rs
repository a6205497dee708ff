//! The facts about a whole partition that the diagnosis of each of its peerings needs.
//!
//! They are read once and indexed by peer, so that no diagnosis scans the proxies, calls or
//! peerings of the others. The keys are case-folded, and nothing is filtered by ACLs.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Mutex, PoisonError},
};

use mesh::Rule;
use model::{
    CheckServiceNode, PeerName, QualifiedName, Scope, ServiceKind, Str, mesh::traffic::FlowEnd,
    tenancy::DEFAULT,
};
use state::{
    Reader, Store, peer_groups,
    query::{ExportedServices, InstancesOfKind, LeaderView, PeeringList},
};

use super::{imports, shared_credentials::SharedCas};
use crate::{
    destination::service_in,
    groups::ExportConsumers,
    pairs::{Pair, PairFlows, PairPort, folded},
    report::Finding,
    topology::Link,
};

type ByPeer<T> = BTreeMap<PeerName, Vec<T>>;

/// Results that are computed on first use.
#[derive(Debug)]
pub(super) struct Cache<K, V>(Mutex<BTreeMap<K, V>>);

impl<K: Ord, V: Clone> Cache<K, V> {
    const fn new() -> Self {
        Self(Mutex::new(BTreeMap::new()))
    }

    pub(super) fn get(&self, key: K, compute: impl FnOnce() -> V) -> V {
        let mut known = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        known.entry(key).or_insert_with(compute).clone()
    }
}

/// Valid for one version of the store.
#[derive(Debug)]
pub struct Overview {
    store_index: u64,
    partition: Str,
    pub(super) flows: PairFlows,
    pub(super) shared_cas: SharedCas,
    pub(super) consumers: ExportConsumers,
    /// The peer groups that have members, but that no export, intention or terms name.
    pub(super) unused_groups: BTreeSet<Str>,
    /// The sidecars of each local service.
    pub(super) sidecars: BTreeMap<FlowEnd, Vec<CheckServiceNode>>,
    direct_callers: ByPeer<CheckServiceNode>,
    upstreams: ByPeer<Link>,
    pairs: ByPeer<Pair>,
    unreported: BTreeMap<FlowEnd, usize>,
    /// Not case-folded, because consumers are matched exactly.
    exports: ByPeer<QualifiedName>,
    rules: Cache<QualifiedName, Arc<ByPeer<Rule>>>,
    readable_chains: Cache<FlowEnd, bool>,
    /// The root cause of each failing pair. A router can lead one pair to every peer.
    pub(super) causes: Cache<PairPort, Finding>,
    /// The summary and the cause of the failing calls of unidentified callers, by export.
    pub(super) unidentified: Cache<FlowEnd, Option<(String, Finding)>>,
}

impl Overview {
    pub fn read(store: &Store, leader: &dyn LeaderView, partition: &Str, datacenter: &Str) -> Self {
        let links = imports::upstreams(&Reader::new(store), partition, datacenter);
        let upstreams = by_peer(links, |link| link.destination.peer.folded());
        Self::with_upstreams(store, leader, partition, datacenter, upstreams)
    }

    /// Reads the facts again. The upstreams cost the most, and depend only on the store.
    #[must_use]
    pub fn refreshed(self, store: &Store, leader: &dyn LeaderView, datacenter: &Str) -> Self {
        if store.index() == self.store_index {
            Self::with_upstreams(store, leader, &self.partition, datacenter, self.upstreams)
        } else {
            Self::read(store, leader, &self.partition, datacenter)
        }
    }

    fn with_upstreams(
        store: &Store,
        leader: &dyn LeaderView,
        partition: &Str,
        datacenter: &Str,
        upstreams: ByPeer<Link>,
    ) -> Self {
        let reader = &Reader::new(store);
        let flows = PairFlows::read(reader, leader, partition, datacenter);
        let mut pairs = ByPeer::<Pair>::new();
        for pair in flows.pairs() {
            let (Some(source), Some(destination)) = pair else { continue };
            let ends = flows.targets(destination).chain([source]);
            for peer in distinct(ends.map(|end| &end.peer)) {
                pairs.entry(peer).or_default().push(pair.clone());
            }
        }
        let mut unreported = BTreeMap::<FlowEnd, usize>::new();
        for service in &flows.unreported {
            *unreported.entry(folded(service)).or_default() += 1;
        }
        let mut sidecars = BTreeMap::<FlowEnd, Vec<CheckServiceNode>>::new();
        let mut direct_callers = ByPeer::<CheckServiceNode>::new();
        let scope = Scope::local(partition);
        for sidecar in store.query(&InstancesOfKind { scope, kind: ServiceKind::ConnectProxy }) {
            let row = &sidecar.service;
            for peer in distinct(row.proxy.upstreams.iter().map(|it| &it.destination_peer)) {
                direct_callers.entry(peer).or_default().push(sidecar.clone());
            }
            let name = &row.proxy.destination_service_name;
            let service = FlowEnd::new(&PeerName::local(), partition, &row.namespace, name);
            sidecars.entry(folded(&service)).or_default().push(sidecar);
        }
        let rows = store.query(&PeeringList { partition: partition.clone() });
        let groups =
            rows.iter().filter_map(|it| peer_groups::group_of(reader, partition, &it.peering.name));
        let mut unused_groups: BTreeSet<Str> = groups.collect();
        unused_groups.retain(|group| !peer_groups::is_named(reader, partition, group));
        let mut exports = ByPeer::<QualifiedName>::new();
        for row in store.query(&ExportedServices { partition: partition.clone() }) {
            let name = QualifiedName { namespace: row.namespace, name: row.service };
            for peer in row.consumers.peers {
                exports.entry(peer).or_default().push(name.clone());
            }
        }
        Self {
            store_index: store.index(),
            partition: partition.clone(),
            flows,
            shared_cas: SharedCas::read(reader, partition),
            consumers: ExportConsumers::read(reader, partition),
            unused_groups,
            sidecars,
            direct_callers,
            upstreams,
            pairs,
            unreported,
            exports,
            rules: Cache::new(),
            readable_chains: Cache::new(),
            causes: Cache::new(),
            unidentified: Cache::new(),
        }
    }

    /// Returns the sorted names of the services that are exported to `peer`.
    pub fn exports(&self, peer: &PeerName) -> &[QualifiedName] {
        self.exports.get(peer).map(Vec::as_slice).unwrap_or_default()
    }

    /// Returns `true` if the token may read the causes and addresses of `end`. The doctor checks
    /// its permissions only in the default namespace of the peering's partition.
    pub(super) fn may_read(&self, end: &FlowEnd) -> bool {
        &*end.service.namespace == DEFAULT && end.partition == self.partition
    }

    /// Like [`Self::may_read`], for both ends of a call and all of its targets.
    pub(super) fn may_read_call(&self, source: &FlowEnd, destination: &FlowEnd) -> bool {
        let targets = || self.flows.targets(destination).all(|it| self.may_read(it));
        self.may_read(source)
            && self.may_read(destination)
            && self.readable_chains.get(destination.clone(), targets)
    }

    /// Returns the links to `peer` on which local proxies depend.
    pub(super) fn upstreams(&self, peer: &PeerName) -> &[Link] {
        of_peer(&self.upstreams, peer)
    }

    /// Returns the pairs whose recent calls came from `peer`, or may have gone there.
    pub(super) fn pairs(&self, peer: &PeerName) -> &[Pair] {
        of_peer(&self.pairs, peer)
    }

    /// Returns the sidecars with an upstream that names `peer`.
    pub(super) fn direct_callers(&self, peer: &PeerName) -> &[CheckServiceNode] {
        of_peer(&self.direct_callers, peer)
    }

    /// Counts the proxies of `services` that report none, or only some, of their calls.
    pub(super) fn unreported(&self, services: &BTreeSet<FlowEnd>) -> usize {
        services.iter().filter_map(|it| self.unreported.get(it)).sum()
    }

    /// Returns the intentions from `peer` to a local service, in precedence order.
    pub(super) fn rules(&self, store: &Store, name: &QualifiedName, peer: &PeerName) -> Vec<Rule> {
        let rules = self.rules.get(name.clone(), || {
            let all = mesh::rules_for(&Reader::new(store), &service_in(&self.partition, name));
            Arc::new(by_peer(all, |rule| rule.source.peer.folded()))
        });
        of_peer(rules.as_ref(), peer).to_vec()
    }
}

fn distinct<'a>(peers: impl Iterator<Item = &'a PeerName>) -> BTreeSet<PeerName> {
    peers.filter(|peer| !peer.is_local()).map(<PeerName>::folded).collect()
}

fn by_peer<T>(items: Vec<T>, peer_of: impl Fn(&T) -> PeerName) -> ByPeer<T> {
    let mut index = ByPeer::<T>::new();
    for item in items {
        index.entry(peer_of(&item)).or_default().push(item);
    }
    index
}

fn of_peer<'a, T>(index: &'a ByPeer<T>, peer: &PeerName) -> &'a [T] {
    index.get(&peer.folded()).map(Vec::as_slice).unwrap_or_default()
}
