//! Tests whether each mesh gateway's node can connect to each proxy behind it.
//!
//! A call through a gateway reaches one instance, which the caller cannot choose, and health checks
//! run on the instance's own node. Neither finds the one instance that a gateway cannot reach.

use std::{collections::BTreeMap, net::SocketAddr};

use model::NodeName;
use serde::{Deserialize, Serialize};

use super::{names::plain_name, proxies::Proxy};
use crate::{
    address::{is_loopback, shares_node_address},
    proxies::is_synthetic,
    report::{Code, Finding},
};

const MAX_GATEWAYS: usize = 8;
const MAX_PROXIES: usize = 256;
const MAX_LISTED: usize = 8;

/// The connections to attempt. The addresses come from the catalog, never from a request.
#[derive(Clone, Debug, Default)]
pub struct GatewayDials {
    nodes: Vec<NodeName>,
    /// The node of each address, whether the peer imports its name, and whether only the node can
    /// reach the address.
    endpoints: BTreeMap<SocketAddr, (NodeName, bool, bool)>,
    /// The listeners of the gateways on `nodes`, which are dialed after the endpoints.
    listeners: Vec<(NodeName, SocketAddr)>,
    pairs: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum DialResult {
    Connected,
    Refused,
    Unreachable,
    Timeout,
    /// The kernel accepted the connection, but the proxy did not close its side after the dialer
    /// had, so the proxy is probably frozen.
    Unresponsive,
    /// The attempt says nothing about the network.
    #[serde(other)]
    Untested,
}

/// The results for all pairs of a gateway and a proxy.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct Reachability {
    pairs: usize,
    tested: usize,
    failed: usize,
    listed: Vec<FailedDial>,
    /// The node of a gateway that is itself unresponsive.
    frozen_gateway: Option<NodeName>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct FailedDial {
    gateway: NodeName,
    node: NodeName,
    is_replicated: bool,
    /// The address that was dialed. It is never sent to a peer.
    address: Option<SocketAddr>,
    result: DialResult,
    /// `true` if the address is loopback although the proxy is on another machine.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    is_loopback: bool,
}

impl GatewayDials {
    pub const MAX_ADDRESSES: usize = MAX_PROXIES + MAX_GATEWAYS;

    /// Lists the connections from `gateways` to `proxies`. Each proxy is paired with `true` if its
    /// service is the exported one.
    pub(super) fn new<'p>(
        gateways: &[Proxy],
        proxies: impl Iterator<Item = (&'p Proxy, bool)>,
    ) -> Self {
        let gateways = gateways.iter().filter(|it| it.is_in_service).map(|it| &it.row);
        let proxies: Vec<_> = proxies.filter(|(it, _)| it.is_in_service).collect();
        let pairs = gateways.clone().count().saturating_mul(proxies.len());
        // A gateway's agent dials in its place, so skip the gateways that have no agent, and those
        // with their own address, whose network may differ from the agent's.
        let gateways = gateways.filter(|it| shares_node_address(it) && !is_synthetic(&it.node));
        let endpoints = proxies.into_iter().filter_map(|(proxy, is_exported)| {
            let (host, port) = proxy.row.dial_address(false);
            let is_local = is_loopback(host) && !is_loopback(&proxy.row.node.address);
            let node = (proxy.row.node.node.clone(), is_exported && proxy.is_replicated, is_local);
            Some((SocketAddr::new(host.parse().ok()?, port), node))
        });
        let endpoints: BTreeMap<_, _> = endpoints.take(MAX_PROXIES).collect();
        let count = if endpoints.is_empty() { 0 } else { MAX_GATEWAYS };
        let listeners = gateways.clone().take(count).filter_map(|it| {
            let (host, port) = it.dial_address(false);
            Some((it.node.node.clone(), SocketAddr::new(host.parse().ok()?, port)))
        });
        let nodes = gateways.take(count).map(|it| it.node.node.clone()).collect();
        Self { nodes, endpoints, listeners: listeners.collect(), pairs }
    }

    /// Returns the nodes whose agents dial.
    pub fn nodes(&self) -> &[NodeName] {
        &self.nodes
    }

    pub fn addresses(&self) -> Vec<SocketAddr> {
        self.endpoints.keys().copied().chain(self.listeners.iter().map(|it| it.1)).collect()
    }

    /// Summarizes `results`, which has one list for each node, in the order of the dialed
    /// addresses. A connection without a result counts as untested.
    pub fn evaluate(&self, results: &[Vec<DialResult>]) -> Reachability {
        let mut found = Reachability { pairs: self.pairs, ..Reachability::default() };
        for (gateway, results) in self.nodes.iter().zip(results) {
            let mut own = self.listeners.iter().zip(results.iter().skip(self.endpoints.len()));
            if own.any(|((node, _), result)| node == gateway && *result == DialResult::Unresponsive)
            {
                found.frozen_gateway = Some(gateway.clone());
            }
            for ((address, (node, is_known, is_local)), result) in
                self.endpoints.iter().zip(results)
            {
                found.tested += usize::from(*result != DialResult::Untested);
                if !matches!(result, DialResult::Connected | DialResult::Untested) {
                    found.failed += 1;
                    found.listed.push(FailedDial {
                        gateway: gateway.clone(),
                        node: node.clone(),
                        is_replicated: *is_known,
                        is_loopback: *is_local && node != gateway,
                        address: Some(*address),
                        result: *result,
                    });
                }
            }
        }
        found.listed.truncate(MAX_LISTED);
        found
    }
}

impl Reachability {
    pub(super) fn restricted(&self) -> Self {
        let listed = self.listed.iter().take(MAX_LISTED).map(|it| FailedDial {
            gateway: plain_name(&it.gateway).into(),
            node: plain_name(if it.is_replicated { &it.node } else { "" }).into(),
            is_replicated: it.is_replicated,
            address: None,
            result: it.result,
            is_loopback: it.is_loopback,
        });
        Self {
            pairs: self.pairs,
            tested: self.tested,
            failed: self.failed,
            listed: listed.collect(),
            frozen_gateway: self.frozen_gateway.as_ref().map(|it| plain_name(it).into()),
        }
    }

    pub(super) fn remove_names(&mut self) {
        let listed = self.listed.iter_mut().flat_map(|it| [&mut it.gateway, &mut it.node]);
        for node in listed.chain(&mut self.frozen_gateway) {
            *node = NodeName::default();
        }
    }

    /// Returns `true` if every gateway has just connected to every proxy.
    pub(super) const fn is_proven(&self) -> bool {
        self.pairs > 0 && self.tested == self.pairs && self.failed == 0
    }

    /// Returns `true` if a gateway is frozen, or if a listed failure is at an address in `dials`.
    pub(super) fn affects(&self, dials: &GatewayDials) -> bool {
        let mut addresses = self.listed.iter().filter_map(|it| it.address);
        self.frozen_gateway.is_some() || addresses.any(|it| dials.endpoints.contains_key(&it))
    }

    /// Describes how many connections from gateways to proxies were tested, and how many failed.
    /// Returns `None` if there were none to test.
    pub(super) fn coverage(&self) -> Option<String> {
        let Self { pairs, tested, failed, .. } = self;
        (*pairs > 0).then(|| {
            format!(
                "Tested {tested} of {pairs} connections from gateways to proxies; {failed} failed."
            )
        })
    }

    pub(super) fn finding(&self, service: &str) -> Option<Finding> {
        let on = |node: &NodeName| {
            if node.is_empty() { String::new() } else { format!(" on node {node}") }
        };
        let frozen = |code: Code, proxy: String| {
            let summary = format!("{proxy} accepts connections, but does not serve them");
            Finding::new(code, summary)
        };
        if let Some(node) = &self.frozen_gateway {
            let gateway = format!("the mesh gateway{}", on(node));
            return Some(frozen(Code::GatewayUnresponsive, gateway).on_host(&**node));
        }
        if let Some(it) = self.listed.iter().find(|it| it.result == DialResult::Unresponsive) {
            let proxy = format!("the proxy of {service}{}", on(&it.node));
            return Some(frozen(Code::SidecarUnresponsive, proxy).on_host(&*it.node));
        }
        let mut lines = self.listed.iter().map(|it| {
            let address = it.address.map(|it| format!(" at {it}")).unwrap_or_default();
            let result = match it.result {
                _ if it.is_loopback => "it is registered with a loopback or unspecified address",
                DialResult::Refused => "the connection is refused",
                DialResult::Timeout => "the connection times out",
                _ => "there is no route",
            };
            format!(
                "the mesh gateway{} cannot reach the proxy of {service}{}{address}: {result}",
                on(&it.gateway),
                on(&it.node)
            )
        });
        let mut finding = Finding::new(Code::GatewayCannotReach, lines.next()?);
        finding.evidence.extend(lines.map(|line| format!("Also, {line}.")).chain(self.coverage()));
        let first = self.listed.first()?;
        if first.is_loopback {
            finding = finding.fix(Code::SidecarLoopback.advice());
        }
        Some(finding.on_host(&*first.node))
    }
}
