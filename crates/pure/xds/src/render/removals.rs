//! Makes Envoy drain the filter chains that may carry a connection from or to a removed host.
//!
//! A removal that concerns a chain changes a mark in its metadata. The mark is derived from the
//! hosts, so a later stream renders the same one unless a removal has begun or ended in between.
//! Within a stream, a removal that ends leaves the mark as it is.

use std::{
    collections::{BTreeMap, BTreeSet},
    mem::take,
    sync::Arc,
};

use mesh::{
    identity::SpiffeId,
    plan::{
        ChainMatch, Cluster, Discovery, EndpointsQuery, FilterChain, Forwarding, Plan,
        RemovedHosts, UpstreamTls,
    },
};
use model::{
    PeerName, Str,
    join::{HostId, ServiceHash},
};
use serde_json::Map;

use crate::proto::{Metadata, json_struct};

/// The mark of each filter chain, by listener, condition and named port.
type Marks = BTreeMap<(Str, ChainMatch, Option<Str>), Option<u64>>;

#[derive(Debug, Default)]
pub(super) struct Removals {
    hosts: Arc<RemovedHosts>,
    /// The hosts that have begun to need a drain since the last rendering.
    new_hosts: BTreeSet<HostId>,
    marks: Marks,
    /// The marks of the rendering in progress.
    next_marks: Marks,
    has_changed_mark: bool,
}

fn draining(hosts: &RemovedHosts) -> impl Iterator<Item = (&PeerName, HostId)> {
    hosts.by_peer.iter().flat_map(|(peer, hosts)| {
        hosts.iter().filter(|it| it.drains).map(move |it| (peer, it.host))
    })
}

impl Removals {
    pub(super) const fn hosts(&self) -> &Arc<RemovedHosts> {
        &self.hosts
    }

    /// Returns `true` if a list has changed.
    pub(super) fn set_hosts(&mut self, hosts: &Arc<RemovedHosts>) -> bool {
        let previous = std::mem::replace(&mut self.hosts, Arc::clone(hosts));
        if previous.by_peer == hosts.by_peer {
            return false;
        }
        let known: BTreeSet<_> = draining(&previous).collect();
        self.new_hosts.extend(draining(hosts).filter(|it| !known.contains(it)).map(|(_, id)| id));
        true
    }

    /// Adds the chain's mark to `metadata`. `callers` are the removed hosts that it has admitted.
    pub(super) fn mark(
        &mut self,
        plan: &Plan,
        listener: &Str,
        chain: &FilterChain,
        callers: &[HostId],
        metadata: &mut Option<Metadata>,
    ) {
        let key = (listener.clone(), chain.matching.clone(), chain.port.clone());
        let previous = self.marks.get(&key).copied();
        let mut mark = previous.flatten();
        if previous.is_none() || !self.new_hosts.is_empty() {
            let mut hosts = self.callees(plan, chain);
            hosts.extend(callers);
            if previous.is_none() || !hosts.is_disjoint(&self.new_hosts) {
                // Host IDs are hashes, so their sum identifies the set.
                mark = hosts.iter().map(|id| id.0).reduce(u64::wrapping_add);
                self.has_changed_mark |= previous.is_some();
            }
        }
        self.next_marks.insert(key, mark);
        if let Some(mark) = mark {
            let fields = Map::from_iter([("hosts".to_owned(), format!("{mark:x}").into())]);
            let namespaces = &mut metadata.get_or_insert_default().filter_metadata;
            namespaces.insert("consul.removals".into(), json_struct(&fields));
        }
    }

    /// Ends a rendering, and forgets the chains that it lacked. Returns `true` if it drains one.
    pub(super) fn finish(&mut self) -> bool {
        self.marks = take(&mut self.next_marks);
        self.new_hosts.clear();
        take(&mut self.has_changed_mark)
    }

    pub(super) fn has_marks(&self) -> bool {
        self.marks.values().any(Option::is_some)
    }

    /// Returns the removed hosts that the chain may have called.
    fn callees(&self, plan: &Plan, chain: &FilterChain) -> BTreeSet<HostId> {
        if self.hosts.by_peer.is_empty() {
            return BTreeSet::new();
        }
        let mut names: BTreeSet<&Str> = match &chain.forwarding {
            Forwarding::Tcp { cluster, .. } => [cluster].into(),
            Forwarding::Http(http) => {
                let routes = http.virtual_hosts.iter().flat_map(|host| &host.routes);
                routes.flat_map(|route| &route.clusters).map(|it| &it.cluster).collect()
            }
            Forwarding::Closed { .. } => BTreeSet::new(),
        };
        for name in names.clone() {
            if let Some(Cluster { discovery: Discovery::Failover(members), .. }) =
                plan.clusters.get(name)
            {
                names.extend(members);
            }
        }
        let mut found = BTreeSet::new();
        let clusters = names.into_iter().filter_map(|name| plan.clusters.get(name));
        for (peer, services) in clusters.filter_map(mesh_services) {
            let hosts = self.hosts.of(peer).iter().filter(|host| host.drains);
            let called = hosts.filter(|host| services.iter().any(|service| host.has(*service)));
            found.extend(called.map(|host| host.host));
        }
        found
    }
}

/// Returns the peer and the services whose proxies a cluster calls, if it calls into the mesh.
fn mesh_services(cluster: &Cluster) -> Option<(&PeerName, Vec<ServiceHash>)> {
    match (&cluster.tls, &cluster.discovery) {
        (Some(UpstreamTls::Mutual { peer, spiffe_ids, .. }), _) => {
            let services = spiffe_ids.iter().filter_map(|uri| match SpiffeId::parse(uri)? {
                SpiffeId::Service(id) => Some(ServiceHash::of(&id.namespace, &id.name)),
                // No host lists this name, so it selects those that may be gateways.
                SpiffeId::MeshGateway(_) => Some(ServiceHash::of("", "")),
                SpiffeId::Other => None,
            });
            Some((peer, services.collect()))
        }
        // A mesh gateway passes TLS through.
        (None, Discovery::Query(EndpointsQuery::Connect { scope, namespace, name, .. })) => {
            Some((&scope.peer, vec![ServiceHash::of(namespace, name)]))
        }
        _ => None,
    }
}
