//! Test connections from the leader to the imported sidecars and mesh gateways.
//!
//! A firewall may admit the callers but not the leader. A failed connection is therefore a problem
//! only if a caller shares the leader's machine.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
};

use mesh::HostPort;
use model::{
    CheckServiceNode, ServiceName, Str,
    peering::{Finding, StoredPeering},
};
use state::{Reader, Store, exports::is_outbound_only};

use super::{
    Findings, Overview, imports,
    instances::shown,
    report::{Report, pluralize, split_host_port},
};
use crate::{
    address::{ServerMachines, is_link_local, parse_ip, shares_node_address},
    commands::Command,
    health::is_critical,
    report::Code,
};

/// Maximum number of addresses that one finding names.
const MAX_ADDRESSES: usize = 5;

/// A healthy imported sidecar, or one service behind a mesh gateway.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ImportedEndpoint {
    pub host: Str,
    pub port: u16,
    pub service: Str,
    /// The SNI of the service, by which a mesh gateway routes.
    pub server_name: Str,
    /// `true` if a proxy on the leader's machine calls this endpoint, so that the leader's test
    /// connection must succeed too.
    pub has_caller_on_leader: bool,
}

/// The result of a test connection from the leader.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum DialOutcome {
    /// The endpoint answered the start of a TLS handshake.
    Responded,
    /// No TCP connection was made.
    Failed {
        reason: String,
    },
    /// The endpoint closed the connection without a response, which a firewall may also do.
    Closed,
    /// The endpoint accepted the connection, and then was silent or did not speak TLS.
    NoHandshake {
        reason: String,
    },
    Skipped,
}

impl ImportedEndpoint {
    pub fn is_dialable(&self) -> bool {
        !is_link_local(&self.host)
    }
}

/// Returns the imported endpoints that the leader at `leader_address` should dial, starting with
/// those that have a caller on its machine. Returns none if the partition has no proxies.
pub fn imported_endpoints(
    store: &Store,
    overview: &Overview,
    row: &StoredPeering,
    leader_address: IpAddr,
) -> Vec<ImportedEndpoint> {
    let reader = Reader::new(store);
    let peering = &row.peering;
    // A site has no address, and only its gateways may connect to other clusters.
    if row.tunnel.is_some() || is_outbound_only(&reader, &peering.partition) {
        return Vec::new();
    }
    let sidecars = overview.direct_callers(&peering.name);
    let gateways = reader.mesh_gateways(&peering.partition);
    if overview.sidecars.is_empty() && gateways.is_empty() {
        return Vec::new();
    }
    let is_on_leader = |proxy: &&CheckServiceNode| {
        parse_ip(&proxy.node.address) == Some(leader_address) && shares_node_address(proxy)
    };
    let has_gateway_on_leader = gateways.iter().any(|gateway| is_on_leader(&gateway));
    // Count a sidecar as a direct caller only if there is no mesh gateway. With one, a firewall may
    // intentionally keep sidecars from dialing the peer.
    let direct = sidecars.iter().filter(|_| gateways.is_empty()).filter(is_on_leader);
    let called: Vec<&ServiceName> = (direct.flat_map(|sidecar| &sidecar.service.proxy.upstreams))
        .filter(|upstream| upstream.destination_peer.matches(&peering.name))
        .map(|upstream| &upstream.destination_name)
        .collect();

    let machines = ServerMachines::read(store);
    let mut by_address = BTreeMap::<_, BTreeMap<Str, ImportedEndpoint>>::new();
    let imports = imports::read(&reader, peering);
    let proxies = imports.iter().flat_map(|(name, it)| it.proxies.iter().map(move |it| (name, it)));
    for (name, proxy) in proxies {
        if is_critical(proxy) || machines.is_misdirected(proxy, row) {
            continue;
        }
        let (host, port) = proxy.dial_address(true);
        let sni = proxy.service.connect.peer_meta.as_ref().and_then(|meta| meta.sni.first());
        let endpoint = ImportedEndpoint {
            host: host.clone(),
            port,
            service: shown(name),
            server_name: sni.cloned().unwrap_or_default(),
            has_caller_on_leader: has_gateway_on_leader || called.contains(&&name.name),
        };
        let services = by_address.entry((host.clone(), port)).or_default();
        services.insert(endpoint.service.clone(), endpoint);
    }
    // The number of dials is limited, so list each address once before repeating any for another
    // service.
    let ranked = by_address.into_values().flat_map(|services| services.into_values().enumerate());
    let mut ranked: Vec<_> = ranked.collect();
    ranked.sort_by_key(|(rank, endpoint)| (!endpoint.has_caller_on_leader, *rank));
    ranked.into_iter().map(|(_, endpoint)| endpoint).collect()
}

pub(super) fn add_findings(
    dials: &[(ImportedEndpoint, DialOutcome)],
    reached: &BTreeSet<ServiceName>,
    found: &mut Findings<'_>,
) {
    // Successful calls verify an address only if the service has no other.
    let verifies_address = |service: &Str| {
        reached.contains(&ServiceName::of(service).folded())
            && dials.iter().filter(|(it, _)| it.service == *service).nth(1).is_none()
    };
    let has_spare = |service: &Str| {
        dials
            .iter()
            .any(|(it, outcome)| it.service == *service && *outcome == DialOutcome::Responded)
    };
    let mut results = BTreeMap::<_, (Vec<Str>, bool)>::new();
    for (endpoint, outcome) in dials {
        let address = HostPort { address: endpoint.host.clone(), port: endpoint.port }.to_string();
        let (services, has_caller) = results.entry((address, outcome)).or_default();
        services.push(endpoint.service.clone());
        *has_caller |= endpoint.has_caller_on_leader;
    }
    let mut inconclusive = Vec::new();
    let mut skipped = 0;
    for ((address, outcome), (services, has_caller_on_leader)) in results {
        let reason = match outcome {
            DialOutcome::Responded => continue,
            DialOutcome::Skipped => {
                skipped += services.len();
                continue;
            }
            DialOutcome::Closed => "it closes the connection".to_owned(),
            DialOutcome::Failed { reason } | DialOutcome::NoHandshake { reason } => reason.clone(),
        };
        if !has_caller_on_leader && !matches!(outcome, DialOutcome::NoHandshake { .. }) {
            if !services.iter().any(verifies_address) {
                inconclusive.push(format!("{address} ({reason})"));
            }
        } else if matches!(outcome, DialOutcome::Failed { .. }) {
            let (host, port) = split_host_port(&address);
            let command = Command::TestPort { host, port };
            let report = Report::new("an imported sidecar or mesh gateway is unreachable".into())
                .with_cause(&services, &format!("cannot connect to {address} ({reason})"))
                .with_step("From a caller's machine:", command, "tests TCP connectivity");
            let finding =
                Finding::EndpointUnreachable { address: address.into(), services, reason };
            found.add_with_remedy(finding, true, report);
        } else {
            let report = Report::new("an imported sidecar or mesh gateway does not respond".into())
                .with_cause(&services, &format!("no TLS handshake with {address} ({reason})"));
            // Callers avoid the address, and any calls that fail have a finding of their own.
            let finding = if services.iter().all(has_spare) {
                let code = Code::ReachNoHandshake.as_str().into();
                Finding::Coded { code, reason: format!("{address}: {reason}"), is_broken: false }
            } else {
                Finding::EndpointUnresponsive { address: address.into(), services, reason }
            };
            found.add_with_remedy(finding, true, report);
        }
    }
    let count = inconclusive.len() + skipped;
    let mut reasons = Vec::new();
    if !inconclusive.is_empty() {
        let more = if inconclusive.len() > MAX_ADDRESSES { " and others" } else { "" };
        inconclusive.truncate(MAX_ADDRESSES);
        reasons.push(format!(
            "the leader gets no response from {}{more}, but a firewall may admit only the callers",
            inconclusive.join(", ")
        ));
    }
    reasons.extend((skipped > 0).then(|| format!("{skipped} not dialed")));
    if count > 0 {
        let reason = reasons.join("; ");
        let endpoints = pluralize(count, "imported endpoint");
        let report = Report::new(format!("reachability of {endpoints} unknown"))
            .with_detail(format!("Reachability is unknown: {reason}."));
        found.add_with_remedy(Finding::EndpointsUnchecked { count, reason }, false, report);
    }
}
