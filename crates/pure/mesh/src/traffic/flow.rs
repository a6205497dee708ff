//! Names the flow that a call belongs to, in the same way for both proxies.

use model::mesh::traffic::{Direction, FlowEnd, FlowKey};

use crate::{
    identity::SpiffeId,
    plan::{self, FilterChain, Forwarding, Listener, Plan, ProxyKind, local_end},
    trust::Trust,
};

/// The `User-Agent` of a trace's own requests, which are not counted.
pub const PROBE_USER_AGENT: &str = "consul-troubleshoot";

impl Plan {
    /// Returns the flow of a filter chain's calls or, without a chain, of the connections that
    /// match none. Returns `None` if they are not counted: reporting is off, or they are requests
    /// for an exposed path, or peering streams.
    ///
    /// [`caller`] supplies the source of an inbound call, and [`plan::Destinations::of_route`] a
    /// destination that depends on the request.
    pub fn flow(&self, listener: &Listener, chain: Option<&FilterChain>) -> Option<FlowKey> {
        let destinations = self.destinations.as_ref()?;
        let own = Some(local_end(&self.tenancy, &self.service));
        let named = chain.and_then(|chain| {
            let cluster = match &chain.forwarding {
                Forwarding::Tcp { cluster, .. } => destinations.clusters.get(cluster),
                _ => None,
            };
            destinations.chains.get(&chain.stat_prefix).or(cluster).cloned()
        });
        let (direction, source, destination) = match self.kind {
            ProxyKind::Sidecar if listener.direction == plan::Direction::Inbound => {
                if listener.name.starts_with("exposed_path_") {
                    return None;
                }
                (Direction::Inbound, None, own)
            }
            ProxyKind::Sidecar | ProxyKind::IngressGateway | ProxyKind::ApiGateway => {
                (Direction::Outbound, own, named)
            }
            ProxyKind::MeshGateway if chain.is_some() && named.is_none() => return None,
            ProxyKind::MeshGateway => (Direction::Inbound, None, named),
            ProxyKind::TerminatingGateway => {
                let service = chain.and_then(|it| Some(&it.authorization.as_ref()?.destination));
                let service = service.map(|it| local_end(&it.tenancy, &it.name));
                (Direction::Inbound, None, service)
            }
        };
        let port = chain.and_then(|chain| destinations.ports.get(&chain.stat_prefix)).cloned();
        Some(FlowKey { direction, source, destination, port })
    }

    /// Returns `true` if the next hop of calls in `direction` is the application, not a proxy.
    pub const fn reaches_application(&self, direction: Direction) -> bool {
        matches!(direction, Direction::Inbound) && !matches!(self.kind, ProxyKind::MeshGateway)
    }
}

/// Identifies the caller whose verified certificate has `uri`. If the certificate belongs to a
/// local mesh gateway, the caller is the peer's service in `forwarded_uri`.
///
/// `trust` is from [`Plan::trust_for`], and `partition` is the proxy's partition.
pub fn caller(
    trust: &Trust,
    partition: &str,
    uri: &str,
    forwarded_uri: Option<&str>,
) -> Option<FlowEnd> {
    let resolve = |uri| trust.callers(uri).ok()?.into_iter().next();
    let caller = match SpiffeId::parse(uri)? {
        SpiffeId::MeshGateway(gateway)
            if gateway.host.eq_ignore_ascii_case(&trust.local.trust_domain)
                && trust.has_datacenter("", &gateway.datacenter)
                && gateway.partition.eq_ignore_ascii_case(partition) =>
        {
            resolve(forwarded_uri?).filter(|caller| !caller.peer.is_local())?
        }
        _ => resolve(uri)?,
    };
    let service = caller.service;
    let partition = if caller.peer.is_local() { &*service.tenancy.partition } else { partition };
    Some(FlowEnd::new(&caller.peer, partition, &service.tenancy.namespace, &service.name))
}
