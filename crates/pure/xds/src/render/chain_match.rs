//! The conditions that select a filter chain, and the listener filters that they need.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
};

use mesh::{
    BindAddress,
    plan::{ChainMatch, Discovery, Forwarding, Listener, Plan},
};
use model::Str;

use super::output::Output;
use crate::proto::{
    Any, CidrRange, Empty, FilterChainMatch, Int32Range, ListenerFilter, ListenerPredicate,
    ListenerPredicateSet,
};

/// The condition of one of Envoy's filter chains. The default matches every connection.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Condition {
    port: Option<u16>,
    address: Option<IpAddr>,
    server_name: Option<Str>,
    source: Option<(IpAddr, u8)>,
}

/// The conditions of a listener, each with the index of its chain in the plan.
///
/// A chain is repeated for each of its names and addresses, so that a new one, such as a new peer's
/// server name, leaves the connections of the others open.
#[derive(Debug)]
pub(super) struct Conditions(pub(super) BTreeMap<Condition, usize>);

impl Conditions {
    pub(super) fn new(listener: &Listener, output: &mut Output) -> Self {
        let mut conditions = BTreeMap::new();
        for (index, chain) in listener.filter_chains.iter().enumerate() {
            for condition in split(&chain.matching) {
                match condition.server_name.as_ref().filter(|name| !is_server_name(name)) {
                    Some(name) => output.warn(format!(
                        "listener {} does not serve {name:?}, which is not a TLS server name",
                        listener.name
                    )),
                    // Envoy rejects a listener in which two chains have the same condition.
                    None => drop(conditions.entry(condition).or_insert(index)),
                }
            }
        }
        // Once a port matches, Envoy ignores the chains that name no port. Repeat those chains for
        // each port, so that they still apply.
        let ports: BTreeSet<u16> = conditions.keys().filter_map(|key| key.port).collect();
        let mut portless = conditions.clone();
        portless.retain(|key, _| key.port.is_none() && *key != Condition::default());
        for port in ports {
            for (condition, index) in &portless {
                let with_port = Condition { port: Some(port), ..condition.clone() };
                conditions.entry(with_port).or_insert(*index);
            }
        }
        Self(conditions)
    }

    /// Returns the chain for a connection that meets only a part of some condition. Envoy does not
    /// return to the chain without a condition in that case.
    pub(super) fn fallback(&self) -> Option<usize> {
        let is_compound = |key: &Condition| {
            key.port.is_some() && (key.address.is_some() || key.server_name.is_some())
        };
        self.0.get(&Condition::default()).copied().filter(|_| self.0.keys().any(is_compound))
    }

    /// Returns `true` if only some connections are expected to start with a ClientHello.
    pub(super) fn has_optional_tls(&self) -> bool {
        self.0.keys().any(|key| key.server_name.is_some() && key.port.is_some())
    }

    pub(super) fn listener_filters(&self, listener: &Listener, plan: &Plan) -> Vec<ListenerFilter> {
        let mut filters = Vec::new();
        if is_redirected(listener, plan) {
            filters.push(listener_filter("original_dst", "OriginalDst"));
        }
        let named = self.0.keys().filter(|key| key.server_name.is_some());
        let mut ports: BTreeSet<Option<u16>> = named.map(|key| key.port).collect();
        // RBAC knows the server name only from the inspector. Beside a permissive chain, only the
        // listener's own port has TLS.
        if listener.filter_chains.iter().any(|chain| !chain.required_names.is_empty()) {
            let is_permissive = self.0.keys().any(|key| key.port.is_some());
            ports.insert(match &listener.address {
                BindAddress::Tcp(own) if is_permissive => Some(own.port),
                _ => None,
            });
        }
        if !ports.is_empty() {
            // The inspector waits for the client's first bytes, which would stall a protocol in
            // which the server speaks first.
            let ports: Option<Vec<u16>> = ports.into_iter().collect();
            let filter_disabled = ports.map(|ports| all_ports_except(&ports));
            let inspector = listener_filter("tls_inspector", "TlsInspector");
            filters.push(ListenerFilter { filter_disabled, ..inspector });
        }
        filters
    }
}

impl Condition {
    pub(super) fn to_proto(&self) -> Option<FilterChainMatch> {
        let range = |(address, length): (IpAddr, u8)| CidrRange {
            address_prefix: address.to_string(),
            prefix_len: Some(length.min(if address.is_ipv4() { 32 } else { 128 }).into()),
        };
        (*self != Self::default()).then(|| FilterChainMatch {
            destination_port: self.port.map(u32::from),
            prefix_ranges: self.address.map(|ip| range((ip, u8::MAX))).into_iter().collect(),
            server_names: self.server_name.iter().map(Str::to_string).collect(),
            source_prefix_ranges: self.source.map(range).into_iter().collect(),
        })
    }
}

fn split(matching: &ChainMatch) -> Vec<Condition> {
    let any = Condition::default;
    let named = |name: &Str| Condition {
        server_name: (&**name != "*").then(|| name.to_ascii_lowercase().into()),
        ..any()
    };
    match matching {
        ChainMatch::Any => vec![any()],
        ChainMatch::ServerNames(names) => names.iter().map(named).collect(),
        ChainMatch::ServerNameAndPort { name, port } => {
            vec![Condition { port: Some(*port), ..named(name) }]
        }
        ChainMatch::Destination { addresses, port } if addresses.is_empty() => {
            vec![Condition { port: *port, ..any() }]
        }
        ChainMatch::Destination { addresses, port } => {
            let to = |address: &IpAddr| Condition { port: *port, address: Some(*address), ..any() };
            addresses.iter().map(to).collect()
        }
        ChainMatch::Source(ranges) => {
            ranges.iter().map(|range| Condition { source: Some(*range), ..any() }).collect()
        }
    }
}

/// Envoy takes a wildcard only as the whole first label.
fn is_server_name(name: &str) -> bool {
    !name.is_empty() && !name.strip_prefix("*.").unwrap_or(name).contains('*')
}

fn is_redirected(listener: &Listener, plan: &Plan) -> bool {
    listener.filter_chains.iter().any(|chain| match (&chain.matching, &chain.forwarding) {
        (ChainMatch::Destination { .. } | ChainMatch::ServerNameAndPort { .. }, _) => true,
        (_, Forwarding::Tcp { cluster, .. }) => {
            let cluster = plan.clusters.get(cluster);
            cluster.is_some_and(|cluster| cluster.discovery == Discovery::OriginalDestination)
        }
        _ => false,
    })
}

fn listener_filter(name: &str, message: &str) -> ListenerFilter {
    let type_name = format!("envoy.extensions.filters.listener.{name}.v3.{message}");
    ListenerFilter {
        name: format!("envoy.filters.listener.{name}"),
        typed_config: Some(Any::pack(&type_name, &Empty {})),
        filter_disabled: None,
    }
}

fn all_ports_except(ports: &[u16]) -> ListenerPredicate {
    let only = |port: &u16| {
        let range = Int32Range { start: i32::from(*port), end: i32::from(*port) + 1 };
        ListenerPredicate { destination_port_range: Some(range), ..Default::default() }
    };
    let listed = match ports {
        // Envoy rejects an `or_match` with fewer than two rules.
        [port] => only(port),
        _ => ListenerPredicate {
            or_match: Some(ListenerPredicateSet { rules: ports.iter().map(only).collect() }),
            ..Default::default()
        },
    };
    ListenerPredicate { not_match: Some(Box::new(listed)), ..Default::default() }
}
