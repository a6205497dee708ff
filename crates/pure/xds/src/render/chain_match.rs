//! The conditions that select a filter chain, and the listener filters that they need.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
};

use mesh::{
    BindAddress,
    plan::{ChainMatch, Discovery, DownstreamTls, Forwarding, Listener, Plan},
};
use model::{
    Str,
    mesh::port::{ALPN_PREFIX, protocol_name},
};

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
    /// An ALPN protocol. Envoy tries those of the ClientHello in their order.
    protocol: Option<Str>,
}

/// The conditions of a listener, each with the index of its chain in the plan, or with `None` if
/// its connections are closed.
///
/// A chain is repeated for each of its names and addresses, so that a new one, such as a new peer's
/// server name, leaves the connections of the others open.
#[derive(Debug)]
pub(super) struct Conditions(pub(super) BTreeMap<Condition, Option<usize>>);

impl Conditions {
    pub(super) fn new(listener: &Listener, output: &mut Output) -> Self {
        let mut conditions = BTreeMap::new();
        let mut named_ports: BTreeMap<&ChainMatch, Vec<(Str, usize)>> = BTreeMap::new();
        for (index, chain) in listener.filter_chains.iter().enumerate() {
            if let Some(name) = &chain.port {
                let protocol = protocol_name(name).into();
                named_ports.entry(&chain.matching).or_default().push((protocol, index));
                continue;
            }
            for condition in split(&chain.matching) {
                match condition.server_name.as_ref().filter(|name| !is_server_name(name)) {
                    Some(name) => output.warn(format!(
                        "listener {} does not serve {name:?}, which is not a TLS server name",
                        listener.name
                    )),
                    // Envoy rejects a listener in which two chains have the same condition.
                    None => drop(conditions.entry(condition).or_insert(Some(index))),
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
        // Named ports refine each condition of the chain for the default port. A caller offers the
        // bare prefix after its port, so it matches that only if the port is unknown.
        let mut refined = Vec::new();
        for (condition, index) in &conditions {
            let Some(chain) = index.and_then(|index| listener.filter_chains.get(index)) else {
                continue;
            };
            let named = named_ports.get(&chain.matching).map_or(&[][..], Vec::as_slice);
            // A gateway inspects the ClientHello anyway, so it closes such calls even without any
            // port. A caller that learns of the first port before the gateway would otherwise pool
            // a connection to the default one.
            let terminates_name = condition.server_name.is_some()
                && matches!(chain.tls, Some(DownstreamTls::Mutual { .. }));
            if named.is_empty() && !terminates_name {
                continue;
            }
            let offering = |protocol| Condition { protocol: Some(protocol), ..condition.clone() };
            refined.extend(named.iter().map(|(it, index)| (offering(it.clone()), Some(*index))));
            refined.push((offering(ALPN_PREFIX.into()), None));
        }
        conditions.extend(refined);
        Self(conditions)
    }

    /// Returns the chain for a connection that meets only a part of some condition. Envoy does not
    /// return to the chain without a condition in that case.
    pub(super) fn fallback(&self) -> Option<usize> {
        let is_compound = |key: &Condition| {
            key.port.is_some() && (key.address.is_some() || key.server_name.is_some())
        };
        self.0.get(&Condition::default()).copied()?.filter(|_| self.0.keys().any(is_compound))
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
        let inspector = |filter_disabled| ListenerFilter {
            filter_disabled,
            ..listener_filter("tls_inspector", "TlsInspector")
        };
        // An uninspected call for a named port would reach the default one. Exempt only the
        // destination ports whose own chains do not read the ClientHello, such as a permissive one.
        if self.0.keys().any(|key| key.protocol.is_some()) {
            let mut exempt: BTreeSet<u16> = self.0.keys().filter_map(|key| key.port).collect();
            let inspected =
                self.0.keys().filter(|key| key.server_name.is_some() || key.protocol.is_some());
            for port in inspected.filter_map(|key| key.port) {
                exempt.remove(&port);
            }
            let exempt = Vec::from_iter(exempt);
            filters.push(inspector((!exempt.is_empty()).then(|| any_port_of(&exempt))));
            return filters;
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
            filters.push(inspector(ports.map(|ports| all_ports_except(&ports))));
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
            application_protocols: self.protocol.iter().map(Str::to_string).collect(),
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
    ListenerPredicate { not_match: Some(Box::new(any_port_of(ports))), ..Default::default() }
}

fn any_port_of(ports: &[u16]) -> ListenerPredicate {
    let only = |port: &u16| {
        let range = Int32Range { start: i32::from(*port), end: i32::from(*port) + 1 };
        ListenerPredicate { destination_port_range: Some(range), ..Default::default() }
    };
    match ports {
        // Envoy rejects an `or_match` with fewer than two rules.
        [port] => only(port),
        _ => ListenerPredicate {
            or_match: Some(ListenerPredicateSet { rules: ports.iter().map(only).collect() }),
            ..Default::default()
        },
    }
}
