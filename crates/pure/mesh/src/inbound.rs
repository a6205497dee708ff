//! Reads the intentions and trust bundles that govern calls to a service, regardless of ACLs.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use model::{
    PeerName, Str,
    intention::{Caller, Service},
    mesh::discovery_chain::ServiceId,
    peering::TrustBundle,
};
use state::{
    Reader,
    query::{
        self,
        shared_ca::{SharedCa, local_datacenter},
    },
};

use crate::{
    authorize::DefaultPolicy,
    jwt::{self, Provider},
    plan::UpstreamError,
    rule::{Rule, rules},
    trust::Trust,
};

/// Returns the intentions that apply to `service`, in precedence order.
pub fn rules_for(reader: &Reader<'_>, service: &Service) -> Vec<Rule> {
    let entries = reader.query_unfiltered(&query::IntentionsTo { services: vec![service.clone()] });
    rules(entries.iter().map(|entry| &**entry), service)
}

/// Returns `true` if intentions allow at least some calls from `source` to another `service`.
pub(crate) fn is_upstream(
    reader: &Reader<'_>,
    source: &Service,
    service: &Service,
    default: DefaultPolicy,
) -> bool {
    if service == source || service.name.is_consul() {
        return false;
    }
    let caller = Caller { peer: PeerName::local(), service: source.clone() };
    match rules_for(reader, service).iter().find(|rule| rule.matches_caller(&caller)) {
        Some(rule) => rule.allows() || rule.decides_requests(),
        None => default.allows(),
    }
}

/// Returns the JWT providers that the `rules` of `service` name, or the reason that its proxies
/// must admit no caller.
pub(crate) fn jwt_providers_for(
    reader: &Reader<'_>,
    service: &Service,
    rules: &[Rule],
    is_http: bool,
) -> Result<Vec<Provider>, String> {
    let Some(first) = rules.iter().find(|rule| rule.jwt_requirements().next().is_some()) else {
        return Ok(Vec::new());
    };
    if !is_http {
        return Err(format!(
            "service-intentions {:?} requires a JWT, which a TCP connection cannot carry; set an \
             HTTP protocol in service-defaults or proxy-defaults, or remove JWT from the entry",
            first.destination
        ));
    }
    let requirements: Vec<_> = rules.iter().flat_map(Rule::jwt_requirements).collect();
    jwt::providers(reader, &service.tenancy.partition, &requirements)
}

/// Returns the CA roots trusted for callers of `service`: the local roots and the roots of each
/// peer that the service, or a chain that leads to it, is exported to. Returns `None` until the
/// cluster has a CA.
pub fn trust_for(reader: &Reader<'_>, service: &Service) -> Option<Trust> {
    let partition = &service.tenancy.partition;
    let mut trust = local_trust(reader, partition, local_datacenter(reader.store()).as_deref())?;
    for peer in consumer_peers(reader, service) {
        if let Ok(bundle) = peer_bundle(reader, partition, &peer)
            // Exports match peer names case-sensitively, as the peering stream does.
            && bundle.peer_name == peer
        {
            trust.peers.insert(peer.clone(), bundle);
            trust.callers.insert(peer);
        }
    }
    Some(trust)
}

pub(crate) fn local_trust(
    reader: &Reader<'_>,
    partition: &str,
    datacenter: Option<&str>,
) -> Option<Trust> {
    let roots = reader.query_unfiltered(&query::CaRootsGet)?;
    let local = TrustBundle {
        trust_domain: roots.trust_domain.into(),
        root_pems: roots.roots.into_iter().map(|root| root.root_cert).collect(),
        ..TrustBundle::default()
    };
    // Record the datacenter of every cluster that shares a CA. That includes peers without an
    // export, whose callers would otherwise be mistaken for those of another cluster.
    let mut datacenters = BTreeMap::new();
    for ca in SharedCa::read_all(reader).into_iter().filter(SharedCa::spans_clusters) {
        if let Some(datacenter) = datacenter.filter(|_| ca.is_local) {
            datacenters.insert(PeerName::local(), datacenter.to_ascii_lowercase().into());
        }
        let peers = ca.peers.into_iter().filter(|(bundle, _)| *bundle.partition == *partition);
        datacenters.extend(peers.map(|(bundle, name)| (bundle.peer_name.clone(), name)));
    }
    Some(Trust { local: Arc::new(local), datacenters, ..Trust::default() })
}

/// Returns the peers of every export that can resolve to the service.
pub(crate) fn consumer_peers(reader: &Reader<'_>, service: &Service) -> BTreeSet<PeerName> {
    let Service { name, tenancy } = service.clone();
    reader.consumer_peers(&ServiceId { tenancy, name })
}

/// Returns the trust bundle of a peering that is not deleted or terminated.
pub(crate) fn peer_bundle(
    reader: &Reader<'_>,
    partition: &Str,
    peer: &PeerName,
) -> Result<Arc<TrustBundle>, UpstreamError> {
    let query = query::PeeringGet { partition: partition.clone(), name: peer.clone() };
    let Some(row) = reader.query_unfiltered(&query) else { return Err(UpstreamError::UnknownPeer) };
    if !row.peering.state.is_live() {
        return Err(UpstreamError::UnknownPeer);
    }
    let query = query::TrustBundleGet { partition: partition.clone(), peer: peer.clone() };
    reader.query_unfiltered(&query).ok_or(UpstreamError::MissingTrustBundle)
}
