//! A proxy's upstreams, from the configuration that it was sent or from Envoy's admin interface.

use std::collections::{BTreeMap, BTreeSet};

use mesh::builtin;
use mesh::plan::{
    ChainMatch, Direction, Discovery, EndpointsQuery, FilterChain, Forwarding, Plan, UpstreamError,
};
use serde::{Deserialize, Serialize};

use crate::report::{Code, Finding};

/// Name of a transparent proxy's listener, without its address.
pub(super) const OUTBOUND_LISTENER: &str = "outbound_listener";

/// An upstream's listener, or its filter chain in a transparent proxy.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct Upstream {
    /// The listener's name without its address. Empty for a transparent upstream.
    #[serde(rename = "EnvoyID")]
    pub envoy_id: String,
    /// The addresses that select a transparent upstream.
    #[serde(rename = "IPs")]
    pub ips: Vec<String>,
    pub is_http: bool,
    /// Reason that the listener carries no traffic.
    pub closed: Option<String>,
    /// Empty if an HTTP upstream has no route.
    pub clusters: BTreeMap<String, ClusterHealth>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum ClusterHealth {
    Healthy,
    /// The cluster dials the address that the application dialed, so it has no endpoints.
    Passthrough,
    /// No endpoint is healthy, for the given reason.
    Unavailable(String),
    Missing,
}

/// Lists the upstreams of a plan. `errors` holds the endpoints that have no healthy member.
pub fn from_plan(
    is_built_in: bool,
    plan: &Plan,
    errors: &BTreeMap<EndpointsQuery, UpstreamError>,
) -> Vec<Upstream> {
    let mut upstreams = Vec::new();
    for listener in plan.listeners.iter().filter(|one| one.direction == Direction::Outbound) {
        let id = envoy_id(&listener.name);
        for chain in &listener.filter_chains {
            let mut upstream = from_chain(plan, chain, errors);
            if is_built_in && upstream.closed.is_none() {
                upstream.closed = builtin::closed_reason(plan, chain);
            }
            match &chain.matching {
                _ if id != OUTBOUND_LISTENER => {
                    upstreams.push(Upstream { envoy_id: id.to_owned(), ..upstream });
                }
                ChainMatch::Destination { addresses, .. } if !addresses.is_empty() => {
                    let ips = addresses.iter().map(ToString::to_string).collect();
                    upstreams.push(Upstream { ips, ..upstream });
                }
                _ => {}
            }
        }
    }
    upstreams
}

/// Returns a listener's name without its address. A prepared query keeps its own name.
pub(super) fn envoy_id(listener: &str) -> &str {
    const QUERY: &str = "prepared_query:";
    let start = if listener.starts_with(QUERY) { QUERY.len() } else { 0 };
    let end = listener.match_indices(':').map(|(at, _)| at).find(|at| *at >= start);
    end.and_then(|end| listener.get(..end)).unwrap_or(listener)
}

fn from_chain(
    plan: &Plan,
    chain: &FilterChain,
    errors: &BTreeMap<EndpointsQuery, UpstreamError>,
) -> Upstream {
    let (names, closed): (BTreeSet<&str>, _) = match &chain.forwarding {
        Forwarding::Tcp { cluster, .. } => ([&**cluster].into(), None),
        Forwarding::Http(http) => {
            let routes = http.virtual_hosts.iter().flat_map(|host| &host.routes);
            (routes.flat_map(|route| &route.clusters).map(|one| &*one.cluster).collect(), None)
        }
        Forwarding::Closed { reason } => (BTreeSet::new(), Some(reason.clone())),
    };
    let simple = |discovery: Option<&Discovery>| {
        let error = match discovery {
            None | Some(Discovery::Failover(_)) => return ClusterHealth::Missing,
            Some(Discovery::OriginalDestination) => return ClusterHealth::Passthrough,
            Some(Discovery::Application(_)) => None,
            Some(Discovery::Static(endpoints)) => endpoints.error.as_ref(),
            Some(Discovery::Query(query)) => errors.get(query),
        };
        error.map_or(ClusterHealth::Healthy, |error| ClusterHealth::Unavailable(error.to_string()))
    };
    let discovery = |name: &str| plan.clusters.get(name).map(|cluster| &cluster.discovery);
    let health = |name: &str| match discovery(name) {
        Some(Discovery::Failover(members)) => {
            failover(members.iter().map(|member| simple(discovery(member))))
        }
        other => simple(other),
    };
    Upstream {
        is_http: matches!(chain.forwarding, Forwarding::Http(_)),
        closed,
        clusters: names.into_iter().map(|name| (name.to_owned(), health(name))).collect(),
        ..Upstream::default()
    }
}

/// Returns the health of a failover cluster: healthy if any member is, or else that of the first.
pub(super) fn failover(members: impl Iterator<Item = ClusterHealth>) -> ClusterHealth {
    members.min_by_key(|health| *health != ClusterHealth::Healthy).unwrap_or(ClusterHealth::Missing)
}

/// Checks the listener, routes, clusters and endpoints of the upstream with this Envoy ID or IP.
pub fn validate(upstreams: &[Upstream], name: &str) -> Vec<Finding> {
    let is_selected = |one: &&Upstream| {
        // Consul calls every prepared query `prepared_query`.
        let short_id = one.envoy_id.split(':').next();
        one.envoy_id == name || short_id == Some(name) || one.ips.iter().any(|ip| ip == name)
    };
    let mut findings: Vec<Finding> =
        upstreams.iter().filter(is_selected).flat_map(|one| validate_one(one, name)).collect();
    if findings.is_empty() {
        let summary = format!("No listener for upstream {name:?}");
        findings.push(Finding::new(Code::ListenerMissing, summary));
    } else if !findings.iter().any(Finding::is_broken) {
        findings.push(Finding::new(Code::Upstream, "Upstream resources are valid"));
    }
    findings
}

fn validate_one(upstream: &Upstream, name: &str) -> Vec<Finding> {
    let of = format!("for upstream {name:?}");
    if let Some(reason) = &upstream.closed {
        let summary = format!("Listener {of} accepts no connections");
        return vec![Finding::new(Code::ListenerClosed, summary).evidence(reason)];
    }
    let mut findings = vec![Finding::new(Code::Listener, format!("Listener {of} found"))];
    match (upstream.is_http, upstream.clusters.is_empty()) {
        (true, false) => findings.push(Finding::new(Code::Route, format!("Route {of} found"))),
        (true, true) => findings.push(Finding::new(Code::RouteMissing, format!("No route {of}"))),
        (false, true) => {
            findings.push(Finding::new(Code::ClusterMissing, format!("No cluster {of}")));
        }
        (false, false) => {}
    }
    for (cluster, health) in &upstream.clusters {
        let found = Finding::new(Code::Cluster, format!("Cluster {cluster:?} {of} found"));
        let endpoints = format!("endpoints for cluster {cluster:?} {of}");
        findings.extend(match health {
            ClusterHealth::Missing => {
                let summary = format!("No cluster {cluster:?} {of}");
                vec![Finding::new(Code::ClusterMissing, summary)]
            }
            ClusterHealth::Passthrough => {
                let summary = format!("Cluster {cluster:?} is a passthrough cluster: no endpoints");
                vec![found, Finding::new(Code::Endpoints, summary)]
            }
            ClusterHealth::Healthy => {
                vec![found, Finding::new(Code::Endpoints, format!("Healthy {endpoints} found"))]
            }
            ClusterHealth::Unavailable(reason) => {
                let finding = Finding::new(Code::EndpointsNone, format!("No healthy {endpoints}"));
                vec![found, finding.evidence(reason)]
            }
        });
    }
    findings
}

#[cfg(test)]
mod tests {
    use super::*;

    fn codes(upstream: Upstream, name: &str) -> Vec<String> {
        validate(&[upstream], name).into_iter().map(|finding| finding.code.to_string()).collect()
    }

    #[test]
    fn an_upstream_is_valid_only_if_every_cluster_is() {
        let upstream = |canary| Upstream {
            ips: vec!["240.0.0.1".into()],
            is_http: true,
            clusters: [("a".into(), ClusterHealth::Healthy), ("b".into(), canary)].into(),
            ..Upstream::default()
        };
        let last = |canary| codes(upstream(canary), "240.0.0.1").pop().unwrap();
        assert_eq!(last(ClusterHealth::Healthy), "upstream");
        assert_eq!(last(ClusterHealth::Missing), "cluster.missing");
        assert_eq!(last(ClusterHealth::Unavailable("down".into())), "endpoints.none");
        assert_eq!(codes(upstream(ClusterHealth::Healthy), "240.0.0.2"), ["listener.missing"]);
    }

    #[test]
    fn a_closed_or_unrouted_listener_is_broken() {
        let db = || Upstream { envoy_id: "db".into(), is_http: true, ..Upstream::default() };
        assert_eq!(codes(db(), "db"), ["listener", "route.missing"]);
        assert_eq!(codes(Upstream { closed: Some("x".into()), ..db() }, "db"), ["listener.closed"]);
    }

    #[test]
    fn a_prepared_query_is_also_found_by_consuls_identifier() {
        let query = || Upstream { envoy_id: "prepared_query:geo".into(), ..Upstream::default() };
        let first = |name| codes(query(), name).swap_remove(0);
        let names = ["prepared_query:geo", "prepared_query", "prepared_query:other"];
        assert_eq!(names.map(first), ["listener", "listener", "listener.missing"]);
    }

    #[test]
    fn failover_is_healthy_while_any_member_is() {
        let down = |reason: &str| ClusterHealth::Unavailable(reason.into());
        let health = |members: [ClusterHealth; 2]| failover(members.into_iter());
        assert_eq!(health([down("a"), ClusterHealth::Healthy]), ClusterHealth::Healthy);
        assert_eq!(health([down("a"), down("b")]), down("a"));
    }

    #[test]
    fn envoy_id_omits_the_address() {
        let names = ["db?peer=east:127.0.0.1:1", "prepared_query:geo:[::1]:1", "db"];
        assert_eq!(names.map(envoy_id), ["db?peer=east", "prepared_query:geo", "db"]);
    }
}
