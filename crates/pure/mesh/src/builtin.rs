//! The parts of a plan that the built-in proxy does not support.
//!
//! The proxy follows these functions, so its behaviour and its warnings cannot disagree. A setting
//! that protects traffic closes what it protects; any other setting is ignored.

use std::{collections::BTreeSet, fmt};

use model::config_entry::{HeaderModifiers, MeshDirectionalTls};

use crate::access_log::Logger;
use crate::plan::{
    ChainMatch, Cluster, Discovery, DownstreamTls, FilterChain, Forwarding, Http, Listener, Plan,
    ProxyKind, UpstreamTls,
};
use crate::request::HeaderEdits;

pub const TRANSPARENT_PROXY: &str = "the built-in proxy ignores transparent mode, and serves only \
    the upstreams that have a port or a socket; list them, or use `consul connect envoy`";
pub const TLS_FROM_FILES: &str =
    "the built-in proxy cannot originate TLS from a CAFile; use `consul connect envoy`";
pub const INGRESS_GATEWAY: &str =
    "the built-in proxy cannot run an ingress gateway; use `consul connect envoy -gateway=ingress`";
pub const API_GATEWAY: &str =
    "the built-in proxy cannot run an API gateway; use `consul connect envoy -gateway=api`";

/// An unsupported setting. Its `Display` is one line with the effect and the remedy.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Unsupported {
    /// A listener or cluster carries no traffic, or not all of it.
    Closed { subject: String, reason: String },
    /// Traffic flows as if the setting were absent.
    Ignored { setting: String },
}

impl fmt::Display for Unsupported {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Closed { subject, reason } => write!(f, "{subject} refuses calls: {reason}"),
            Self::Ignored { setting } => {
                write!(f, "the built-in proxy ignores {setting}; use `consul connect envoy` for it")
            }
        }
    }
}

/// Lists everything in `plan` that the built-in proxy cannot honour, without repetitions.
pub fn unsupported(plan: &Plan) -> BTreeSet<Unsupported> {
    let mut found = BTreeSet::new();
    let mut ignored = Vec::new();
    for listener in plan.all_listeners() {
        for chain in &listener.filter_chains {
            // A port's chain closes with the chain before it, or else the plan has a warning.
            if let Some(reason) = closed_reason(plan, chain).filter(|_| chain.port.is_none()) {
                let subject = match &chain.matching {
                    ChainMatch::ServerNames(names) => format!("server name {}", names.join(", ")),
                    ChainMatch::Any | ChainMatch::Source(_) => {
                        format!("listener {}", listener.name)
                    }
                    _ => format!("the transparent part of listener {}", listener.name),
                };
                found.insert(Unsupported::Closed { subject, reason });
            }
            if let Forwarding::Http(http) = &chain.forwarding {
                ignored.extend(ignored_http_settings(http).map(str::to_owned));
            }
        }
        ignored.extend(listener.balances_connections.then(|| "exact_balance".to_owned()));
    }
    for cluster in plan.clusters.values() {
        if let Some(UpstreamTls::Files { .. }) = cluster.tls {
            let subject = format!("upstream {}", cluster.description);
            found.insert(Unsupported::Closed { subject, reason: TLS_FROM_FILES.to_owned() });
        }
        ignored.extend(ignored_cluster_settings(cluster));
    }
    for (direction, tls) in [("Incoming", &plan.tls.incoming), ("Outgoing", &plan.tls.outgoing)] {
        ignored.extend(
            tls.as_ref().is_some_and(is_outdated).then(|| {
                format!("TLS.{direction} of the mesh entry, which allows only outdated TLS")
            }),
        );
    }
    ignored.extend(Logger::new(&plan.access_logs).into_iter().flat_map(|logger| logger.ignored));
    found.extend(ignored.into_iter().map(|setting| Unsupported::Ignored { setting }));
    found
}

/// Returns the reason that the built-in proxy closes every connection of `chain`.
pub fn closed_reason(plan: &Plan, chain: &FilterChain) -> Option<String> {
    match plan.kind {
        ProxyKind::IngressGateway => return Some(INGRESS_GATEWAY.to_owned()),
        ProxyKind::ApiGateway => return Some(API_GATEWAY.to_owned()),
        ProxyKind::Sidecar | ProxyKind::MeshGateway | ProxyKind::TerminatingGateway => {}
    }
    let is_passthrough = match &chain.forwarding {
        Forwarding::Closed { reason } => return Some(reason.clone()),
        Forwarding::Tcp { cluster, .. } => plan
            .clusters
            .get(cluster)
            .is_some_and(|cluster| cluster.discovery == Discovery::OriginalDestination),
        Forwarding::Http(_) => false,
    };
    let is_redirected = !matches!(
        chain.matching,
        ChainMatch::Any | ChainMatch::ServerNames(_) | ChainMatch::Source(_)
    );
    if is_passthrough || is_redirected {
        return Some(TRANSPARENT_PROXY.to_owned());
    }
    match chain.tls.as_ref()? {
        DownstreamTls::Mutual { .. } => None,
        DownstreamTls::Server { .. } | DownstreamTls::Sds { .. } => Some(INGRESS_GATEWAY.into()),
        DownstreamTls::Certificates { .. } => Some(API_GATEWAY.into()),
    }
}

/// Returns `false` if all of the listener's filter chains are closed. A gateway without chains is
/// usable, because it is healthy before its first export.
pub fn is_usable(plan: &Plan, listener: &Listener) -> bool {
    let chains = &listener.filter_chains;
    chains.is_empty() || chains.iter().any(|chain| closed_reason(plan, chain).is_none())
}

/// Returns the TLS parameters that the built-in proxy applies in one direction.
///
/// If the configured maximum version leaves no cipher suite that the proxy supports, the result is
/// the proxy's defaults, which are stronger.
pub fn tls_parameters(configured: Option<&MeshDirectionalTls>) -> MeshDirectionalTls {
    match configured {
        Some(configured) if !is_outdated(configured) => configured.clone(),
        _ => MeshDirectionalTls::default(),
    }
}

fn is_outdated(parameters: &MeshDirectionalTls) -> bool {
    let suites = &parameters.cipher_suites;
    let is_supported = |suite: &str| suite.starts_with("TLS_ECDHE_") && !suite.contains("_CBC_");
    match &*parameters.tls_max_version {
        "TLSv1_0" | "TLSv1_1" => true,
        "TLSv1_2" => !suites.is_empty() && !suites.iter().any(|suite| is_supported(suite)),
        _ => false,
    }
}

fn ignored_http_settings(http: &Http) -> impl Iterator<Item = &'static str> {
    let has_variable = |headers: [&HeaderModifiers; 2]| {
        let mut values =
            headers.into_iter().flat_map(|all| all.add.values().chain(all.set.values()));
        values.any(|value| HeaderEdits::literal(value).is_none())
    };
    let has_variables = http.virtual_hosts.iter().any(|host| {
        has_variable([&host.request_headers, &host.response_headers])
            || host.routes.iter().any(|route| {
                let mut splits = route.clusters.iter();
                has_variable([&route.request_headers, &route.response_headers])
                    || splits.any(|to| has_variable([&to.request_headers, &to.response_headers]))
            })
    });
    let tracing = http.tracing_json.is_some().then_some("envoy_listener_tracing_json");
    let variables =
        has_variables.then_some("%VARIABLES% in header values, and sends them as written");
    let header_limit = http.max_request_headers_kb.map(|_| "max_request_headers_kb");
    tracing.into_iter().chain(header_limit).chain(variables)
}

fn ignored_cluster_settings(cluster: &Cluster) -> impl Iterator<Item = String> {
    let policy = cluster.load_balancer.as_ref().map(|balancer| &*balancer.policy);
    let policy = policy.filter(|policy| *policy == "round_robin");
    let policy = policy.map(|policy| format!("the load balancer policy {policy}"));
    let has_zero_limit = cluster.limits.as_ref().is_some_and(|it| {
        [it.max_connections, it.max_pending_requests, it.max_concurrent_requests].contains(&Some(0))
    });
    policy.into_iter().chain(has_zero_limit.then(|| "a limit of 0".to_owned()))
}
