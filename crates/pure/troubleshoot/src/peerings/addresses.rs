//! Findings about the addresses at which calls across a peering arrive.
//!
//! A suspect address may still work: loopback does if both clusters share a machine, and a firewall
//! may admit the callers but not the leader's test connection. A finding is therefore a problem
//! only if the catalog rules out these explanations.

use std::{collections::BTreeMap, net::IpAddr};

use model::{
    CheckServiceNode, QualifiedName, Scope, ServiceKind, ServiceName, Str,
    peering::{Finding, StoredPeering},
    tenancy::ALL_NAMESPACES,
};
use peering::Export;
use state::{Reader, Store, exports::is_mesh_service, query};

use super::{
    DiagnosisInput, Findings,
    services::{display_name, is_critical},
};
use crate::address::{
    ServerMachines, has_loopback, is_link_local, is_loopback, parse_ip, shares_node_address,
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

    fn address(&self) -> String {
        let Self { host, port, .. } = self;
        if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
    }
}

/// Returns the imported endpoints that the leader at `leader_address` should dial, starting with
/// those that have a caller on its machine. Returns none if the partition has no proxies.
pub fn imported_endpoints(
    store: &Store,
    row: &StoredPeering,
    leader_address: IpAddr,
) -> Vec<ImportedEndpoint> {
    let reader = Reader::new(store);
    let peering = &row.peering;
    let scope = Scope::local(&peering.partition);
    let sidecars = store.query(&query::InstancesOfKind { scope, kind: ServiceKind::ConnectProxy });
    let gateways = reader.mesh_gateways(&peering.partition);
    if sidecars.is_empty() && gateways.is_empty() {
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
    for proxy in imported_rows(&reader, row) {
        let is_healthy_proxy = !proxy.service.kind.is_typical() && !is_critical(&proxy);
        if !is_healthy_proxy || machines.is_misdirected(&proxy, row) {
            continue;
        }
        let (host, port) = proxy.dial_address(true);
        let name = imported_name(&proxy);
        let sni = proxy.service.connect.peer_meta.as_ref().and_then(|meta| meta.sni.first());
        let endpoint = ImportedEndpoint {
            host: host.clone(),
            port,
            service: display_name(&name),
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

pub(super) fn add_findings(reader: &Reader<'_>, input: &DiagnosisInput<'_>, found: &mut Findings) {
    let machines = ServerMachines::read(input.store);
    add_loopback_exports(reader, input, &machines, found);
    found.conclusive.extend(find_loopback_imports(reader, input.row, &machines));
    add_dials(&input.observed.dials, found);
}

fn add_loopback_exports(
    reader: &Reader<'_>,
    input: &DiagnosisInput<'_>,
    machines: &ServerMachines,
    found: &mut Findings,
) {
    let row = input.row;
    let datacenter = &Str::from(input.local_name);
    let partition = &*row.peering.partition;
    let gateways = reader.mesh_gateways(partition);
    let mut services = Vec::new();
    let mut is_problem = false;
    for service in &reader.exports(partition).to_peer(&row.peering.name) {
        let export = Export { reader, datacenter, partition, service };
        let dialed = match is_mesh_service(reader, partition, service) {
            false => reader.exported_instances(partition, service),
            true if gateways.is_empty() => export.route(false).direct_endpoints,
            true => gateways.clone(),
        };
        let is_misdirected = dialed.iter().any(|instance| machines.is_misdirected(instance, row));
        let is_suspect = |it: &CheckServiceNode| has_loopback(it) && !is_loopback(&it.node.address);
        if is_misdirected || dialed.iter().any(is_suspect) {
            services.push(display_name(service));
        }
        is_problem |= is_misdirected;
    }
    if !services.is_empty() {
        found.add(Finding::LoopbackExported { services }, is_problem);
    }
}

/// Finds the imports with an unusable loopback address. If a service has proxies, only they count,
/// because the application behind a sidecar may listen on loopback.
fn find_loopback_imports(
    reader: &Reader<'_>,
    row: &StoredPeering,
    machines: &ServerMachines,
) -> Option<Finding> {
    let mut by_service: BTreeMap<QualifiedName, (bool, Option<bool>)> = BTreeMap::new();
    for instance in imported_rows(reader, row) {
        let (instances, proxies) = by_service.entry(imported_name(&instance)).or_default();
        let flag = if instance.service.kind.is_typical() {
            instances
        } else {
            proxies.get_or_insert(false)
        };
        *flag |= machines.is_misdirected(&instance, row);
    }
    by_service.retain(|_, (instances, proxies)| proxies.unwrap_or(*instances));
    let services: Vec<Str> = by_service.keys().map(display_name).collect();
    (!services.is_empty()).then_some(Finding::LoopbackImported { services })
}

fn add_dials(dials: &[(ImportedEndpoint, DialOutcome)], found: &mut Findings) {
    let mut results = BTreeMap::<_, (Vec<Str>, bool)>::new();
    for (endpoint, outcome) in dials {
        let (services, has_caller) = results.entry((endpoint.address(), outcome)).or_default();
        services.push(endpoint.service.clone());
        *has_caller |= endpoint.has_caller_on_leader;
    }
    let mut inconclusive = Vec::new();
    let mut skipped = 0;
    for ((address, outcome), (services, has_caller_on_leader)) in results {
        let address = Str::from(address);
        let closed = "it closes the connection".to_owned();
        match (outcome.clone(), has_caller_on_leader) {
            (DialOutcome::Responded, _) => {}
            (DialOutcome::Skipped, _) => skipped += services.len(),
            (DialOutcome::Failed { reason }, true) => {
                found.conclusive.push(Finding::EndpointUnreachable { address, services, reason });
            }
            (DialOutcome::NoHandshake { reason }, _) => {
                found.conclusive.push(Finding::EndpointUnresponsive { address, services, reason });
            }
            (DialOutcome::Closed, true) => {
                found.conclusive.push(Finding::EndpointUnresponsive {
                    address,
                    services,
                    reason: closed,
                });
            }
            (DialOutcome::Failed { reason }, false) => {
                inconclusive.push(format!("{address} ({reason})"))
            }
            (DialOutcome::Closed, false) => inconclusive.push(format!("{address} ({closed})")),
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
        found.inconclusive.push(Finding::EndpointsUnchecked { count, reason: reasons.join("; ") });
    }
}

fn imported_rows(reader: &Reader<'_>, row: &StoredPeering) -> Vec<CheckServiceNode> {
    let partition = row.peering.partition.clone();
    let peer = row.peering.name.clone();
    let query = query::ImportedInstances { partition, namespace: ALL_NAMESPACES.into(), peer };
    reader.query(&query).unwrap_or_default()
}

fn imported_name(CheckServiceNode { service, .. }: &CheckServiceNode) -> QualifiedName {
    let is_proxy = !service.kind.is_typical();
    let name = if is_proxy { &service.proxy.destination_service_name } else { &service.service };
    QualifiedName { namespace: service.namespace.clone(), name: name.clone() }
}
