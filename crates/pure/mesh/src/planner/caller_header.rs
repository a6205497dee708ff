//! Applies `caller_header` to a plan whose listeners are already planned.
//!
//! The application trusts the header, so each way into it must remove a caller's copy, or close.

use std::collections::BTreeMap;

use model::{
    catalog::ConnectProxy,
    mesh::caller_header::{KEY, is_requested},
    peering::TrustBundle,
};
use state::query::shared_ca::SharedCa;

use super::{
    builder::Builder,
    protections::{UPGRADE_PROXY, serves_application, unsupported},
};
use crate::{
    plan::{CallerHeader, Direction, FilterChain, Forwarding, Plan, ProxyKind},
    trust::exported_partition,
};

/// A boolean `false` counts as unset, and so would not override `proxy-defaults`.
const NEEDS_HTTP: &str = "caller_header needs an HTTP service; set its Protocol, or set \
    caller_header to the string \"false\" in the proxy's config";

/// `merged` is the `registered` proxy after merging central configuration.
pub(super) fn apply(builder: &mut Builder<'_>, registered: &ConnectProxy, merged: &ConnectProxy) {
    let requested = is_requested(&merged.config);
    if requested == Ok(false) {
        return;
    }
    let kind = builder.plan.kind;
    if kind != ProxyKind::Sidecar || !serves_application(&builder.plan) {
        // `proxy-defaults` covers every proxy, so its key is no mistake here. The services behind
        // a terminating gateway may still expect the header.
        if kind == ProxyKind::TerminatingGateway || is_requested(&registered.config) != Ok(false) {
            builder
                .warn(format!("{KEY} has no effect: it needs a sidecar and an application port"));
        }
        if builder.supports_named_ports {
            inbound_chains(&mut builder.plan).for_each(|it| treat(it, CallerHeader::Remove));
        }
        return;
    }

    // Remove the plain-text chain instead of closing it, because a closed inbound chain would take
    // the instance out of service for all callers.
    let mut was_permissive = false;
    for listener in &mut builder.plan.listeners {
        let chains = &mut listener.filter_chains;
        if chains.iter().any(|chain| chain.authorization.is_some()) {
            was_permissive |= chains.iter().any(|chain| chain.tls.is_none());
            chains.retain(|chain| chain.tls.is_some());
        }
    }
    if was_permissive {
        builder.warn(format!(
            "MutualTLSMode=permissive has no effect: plain-text callers could forge {KEY}; \
             remove one of the two"
        ));
    }

    let problem = match requested {
        Err(error) => Some(format!("{error}; correct it in the proxy's config or proxy-defaults")),
        Ok(_) => (!builder.supports_named_ports).then(|| unsupported(KEY, UPGRADE_PROXY)),
    };
    let is_built_in = builder.is_built_in;
    for chain in inbound_chains(&mut builder.plan).filter(|it| !it.is_closed()) {
        if let Some(reason) = &problem {
            chain.forwarding = Forwarding::Closed { reason: reason.clone() };
        } else if matches!(chain.forwarding, Forwarding::Tcp { .. }) {
            chain.forwarding = Forwarding::Closed { reason: NEEDS_HTTP.to_owned() };
        } else if is_built_in && chain.authorization.is_some() {
            treat(chain, CallerHeader::Set);
        } else {
            treat(chain, CallerHeader::Remove);
        }
    }
    match problem {
        None if is_built_in => list_ambiguous_callers(builder),
        None => builder.warn(format!(
            "{KEY} only removes X-Consul-Caller: Envoy cannot set it; use the built-in proxy"
        )),
        Some(_) => {}
    }
}

/// Lists the callers that share their CA, datacenter and remote partition with another peering of
/// this partition. That one needs no export to call under their name.
fn list_ambiguous_callers(builder: &mut Builder<'_>) {
    let partition = builder.plan.tenancy.partition.clone();
    for ca in SharedCa::read_all(builder.reader) {
        let mut by_origin = BTreeMap::<_, Vec<&TrustBundle>>::new();
        for (bundle, datacenter) in ca.peers.iter().filter(|(it, _)| *it.partition == *partition) {
            let origin = (datacenter, exported_partition(bundle).to_ascii_lowercase());
            by_origin.entry(origin).or_default().push(bundle);
        }
        for bundles in by_origin.values() {
            for TrustBundle { peer_name: peer, root_pems, .. } in bundles {
                let is_twin = |other: &&&TrustBundle| {
                    other.peer_name != *peer
                        && other.root_pems.iter().any(|it| root_pems.contains(it))
                };
                if builder.plan.trust.callers.contains(peer)
                    && let Some(twin) = bundles.iter().find(is_twin)
                {
                    builder.plan.trust.ambiguous_callers.insert(peer.clone());
                    builder.warn(format!(
                        "callers from peer {peer} get no X-Consul-Caller: peer {} has the same CA \
                         and datacenter; delete one peering, or give its cluster its own CA",
                        twin.peer_name
                    ));
                }
            }
        }
    }
}

/// Returns the chains that lead to an application.
fn inbound_chains(plan: &mut Plan) -> impl Iterator<Item = &mut FilterChain> {
    let kind = plan.kind;
    let inbound = plan.listeners.iter_mut().filter(move |listener| match kind {
        ProxyKind::Sidecar => listener.direction == Direction::Inbound,
        kind => kind == ProxyKind::TerminatingGateway,
    });
    inbound.flat_map(|listener| &mut listener.filter_chains)
}

fn treat(chain: &mut FilterChain, treatment: CallerHeader) {
    if let Forwarding::Http(http) = &mut chain.forwarding {
        http.caller_header = treatment;
    }
}
