//! A peer's limits: on its chains at a mesh gateway, and on the server names that it may use.

use std::{
    collections::{BTreeMap, BTreeSet},
    mem,
};

use model::{
    PeerName, Str, Tenancy,
    connect::peered_sni,
    intention::Service,
    mesh::discovery_chain::{Overrides, ServiceId},
};

use super::builder::Builder;
use crate::{
    plan::{DownstreamTls, FilterChain, Protocol, RequiredName},
    trust::exported_partition,
};

/// Applies the limits of `peer` to its chain for one export.
pub(super) fn limit(builder: &Builder<'_>, peer: &PeerName, chain: &mut FilterChain) {
    if let Some(terms) = builder.reader.peering_terms(&builder.plan.tenancy.partition, peer) {
        chain.max_connections = terms.max_connections;
        chain.max_rate = terms.max_rate;
    }
}

/// Makes a sidecar or a terminating gateway accept limited peers only under their own names.
pub(super) fn require_names(builder: &mut Builder<'_>) {
    if builder
        .plan
        .listeners
        .iter()
        .flat_map(|it| &it.filter_chains)
        .all(|it| it.authorization.is_none())
    {
        return;
    }
    let origins = limited_origins(builder);
    if origins.is_empty() {
        return;
    }
    let mut by_service = BTreeMap::new();
    let mut listeners = mem::take(&mut builder.plan.listeners);
    for chain in listeners.iter_mut().flat_map(|listener| &mut listener.filter_chains) {
        if let (Some(authorization), Some(DownstreamTls::Mutual { peers, .. })) =
            (&chain.authorization, &chain.tls)
        {
            let required = by_service
                .entry(authorization.destination.clone())
                .or_insert_with_key(|service| required_names(builder, service, peers, &origins));
            chain.required_names.clone_from(required);
        }
    }
    builder.plan.listeners = listeners;
}

/// The trust domain and the partition of a peer's services, in lowercase.
type Origin = (Str, Str);

fn origin(builder: &Builder<'_>, peer: &PeerName) -> Option<Origin> {
    let bundle = builder.plan.trust.peers.get(peer)?;
    let partition = exported_partition(bundle).to_lowercase();
    Some((bundle.trust_domain.to_ascii_lowercase().into(), partition.into()))
}

/// Returns the origins of the callers with limits. The local trust domain is omitted, because local
/// services use other names, and a peer that shares the CA can pose as one of them.
fn limited_origins(builder: &Builder<'_>) -> BTreeSet<Origin> {
    let plan = &builder.plan;
    let limited = plan.trust.callers.iter().filter(|peer| {
        let terms = builder.reader.peering_terms(&plan.tenancy.partition, peer);
        terms.is_some_and(|it| it.has_limits())
    });
    let origins = limited.filter_map(|peer| origin(builder, peer));
    origins
        .filter(|(domain, _)| !domain.eq_ignore_ascii_case(&plan.trust.local.trust_domain))
        .collect()
}

fn required_names(
    builder: &Builder<'_>,
    service: &Service,
    callers: &BTreeSet<PeerName>,
    origins: &BTreeSet<Origin>,
) -> Vec<RequiredName> {
    let partition = &service.tenancy.partition;
    let local_domain = &builder.plan.trust.local.trust_domain;
    let suffix = |peer: &PeerName| {
        let tenancy = Tenancy { partition: partition.clone(), namespace: "".into() };
        let unnamed = peered_sni("", &tenancy, peer, local_domain).to_ascii_lowercase();
        format!(".{}", unnamed.trim_start_matches('.')).into()
    };
    let mut by_origin = BTreeMap::<Origin, BTreeSet<PeerName>>::new();
    for peer in callers {
        if let Some(limited) = origin(builder, peer).filter(|it| origins.contains(it)) {
            by_origin.entry(limited).or_default().insert(peer.clone());
        }
    }
    let mut required = Vec::new();
    for ((trust_domain, partition), peers) in by_origin {
        let suffixes = peers.iter().map(suffix).collect();
        required.push(RequiredName { trust_domain, partition, peers, suffixes });
    }
    if !required.is_empty() && is_passed_through(builder, service) { required } else { Vec::new() }
}

/// Returns `false` if only HTTP exports lead to `service`. The gateway verifies their callers
/// itself, so their sidecars are spared the change, which makes Envoy drain its connections.
fn is_passed_through(builder: &Builder<'_>, Service { name, tenancy }: &Service) -> bool {
    let own = ServiceId { tenancy: tenancy.clone(), name: name.clone() };
    builder.reader.exports_reaching(&own).into_iter().any(|export| {
        let mut id = ServiceId { name: export.service.name, ..own.clone() };
        id.tenancy.namespace = export.service.namespace;
        let chain = builder.compile(&id, Overrides::default());
        !chain.is_ok_and(|chain| Protocol::from(&chain.protocol).is_http())
    })
}
