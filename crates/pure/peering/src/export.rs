//! Converts catalog rows to stream payloads (docs/internals/peering-protocol.md, "What an exporter
//! sends").
//!
//! Payloads are always safe for a Consul importer: rows without a node name are omitted, IDs
//! default to names, and metadata that Consul's store would reject is dropped. The catalog itself
//! guarantees that each node name has one set of node data and each node ID one name.

mod check;
mod flatten;
pub(crate) mod hidden;
mod row;

use std::collections::BTreeSet;

pub use flatten::flatten_namespace;
use model::catalog::SIDECAR_SUFFIX;
use model::mesh::port::{self, PORTS_META};
use model::tenancy::DEFAULT;
use model::{CheckServiceNode, CheckStatus, NodeName, Protocol, ServiceKind, ServiceName, Str};
use wire::common::EnterpriseMeta;
use wire::peerstream::ExportedService;
use wire::service::{
    CheckServiceNode as WireInstance, ConnectProxyConfig, NodeService, PeeringServiceMeta,
    ServiceConnect,
};

use crate::delta::key_hash;
use crate::identity::{ClusterIdentity, WireName, bare_name, proxy_name, wire_tenancy_name};
use crate::source::ChainTarget;

/// Builds the payload of a service: its instances in a deterministic order, each with at most one
/// check. Imported instances, proxies and gateways are omitted.
pub fn service_payload(instances: &[CheckServiceNode]) -> ExportedService {
    let nodes = sorted_exportable(instances)
        .into_iter()
        .filter(|instance| is_typical(instance))
        .map(|instance| {
            let service = row::service(&instance.service);
            let checks =
                check::aggregate(instance, &service, CheckStatus::Passing).into_iter().collect();
            WireInstance { node: Some(row::node(&instance.node)), service: Some(service), checks }
        })
        .collect();
    ExportedService { nodes }
}

/// Parameters of a synthetic proxy, which lets the importer reach a service through local mesh
/// gateways or the service's own sidecars.
#[derive(Clone, Debug)]
pub struct ProxyPlan<'a> {
    /// Exported service name.
    pub service: &'a str,
    /// Identity of the exporting cluster.
    pub identity: &'a ClusterIdentity,
    /// Local name of the importing peer.
    pub peer_name: &'a str,
    /// Protocol of the service's discovery chain; empty means `tcp`.
    pub protocol: &'a str,
    /// Discovery chain targets other than the service itself.
    pub other_targets: &'a [ChainTarget],
    /// Best status of the instances behind the endpoints.
    pub target_health: CheckStatus,
    /// The named ports that the endpoints announce if they are mesh gateways.
    pub gateway_ports: &'a BTreeSet<Str>,
}

/// Builds the payload of the synthetic service `<service>-sidecar-proxy`, with one instance per
/// endpoint. `endpoints` are the mesh gateways, or the service's sidecars if there are no gateways.
/// Instances are numbered in sorted order (`peering/T-27` in `tests/inventory/peering.md`).
pub fn proxy_payload(plan: &ProxyPlan<'_>, endpoints: &[CheckServiceNode]) -> ExportedService {
    let nodes = sorted_exportable(endpoints)
        .into_iter()
        .enumerate()
        .map(|(index, endpoints)| plan.build_instance(index as u64, endpoints))
        .collect();
    ExportedService { nodes }
}

/// Builds an instance of a synthetic proxy that has many endpoints. It is numbered by its key, so
/// that adding an endpoint renumbers no other, and it lacks the SNI, so that all peers can share
/// it.
pub(crate) fn shared_proxy_instance(
    plan: &ProxyPlan<'_>,
    endpoint: &CheckServiceNode,
) -> Option<WireInstance> {
    let endpoint = sorted_exportable(std::slice::from_ref(endpoint)).pop()?;
    let number = key_hash(&endpoint.node.node, &endpoint.service.id);
    let mut instance = plan.build_instance(number, endpoint);
    instance.service.as_mut()?.connect.as_mut()?.peer_meta.as_mut()?.sni.clear();
    Some(instance)
}

/// Rewrites the names in a payload for the `exported` name. `flatten` is for a peer without
/// namespaces.
pub fn adapt_names(payload: &mut ExportedService, exported: &str, flatten: bool) {
    match_listed_case(payload, exported);
    if flatten {
        flatten_namespace(payload, exported);
    }
}

/// Rewrites the service names in `message` to the letter case used on the exported service list.
/// Consul compares names case-sensitively, and would remove instances whose service name is not on
/// the next list.
fn match_listed_case(message: &mut ExportedService, exported: &str) {
    let listed_spelling = |name: &str| {
        let suffix = exported.get(exported.len().checked_sub(name.len())?..)?;
        (suffix != name && ServiceName::of(suffix).matches_ascii(name)).then(|| suffix.to_owned())
    };
    for instance in &mut message.nodes {
        if let Some(service) = &mut instance.service
            && let Some(name) = listed_spelling(&service.service)
        {
            service.service = name;
        }
        for check in &mut instance.checks {
            if let Some(name) = listed_spelling(&check.service_name) {
                check.service_name = name;
            }
        }
    }
}

/// Returns `true` if the two lists of endpoints yield the same payloads. They may differ in the
/// output of a check, for example.
pub(crate) fn is_same_export(old: &[CheckServiceNode], new: &[CheckServiceNode]) -> bool {
    old.len() == new.len()
        && old.iter().zip(new).all(|(old, new)| {
            (&old.node, &old.service, check::overall_status(old), old.is_health_stale())
                == (&new.node, &new.service, check::overall_status(new), new.is_health_stale())
        })
}

impl ProxyPlan<'_> {
    fn service_name(&self) -> WireName {
        WireName::parse(self.service, &self.identity.partition)
    }

    /// Returns the service name as it appears in the certificate that `endpoint` presents. It can
    /// differ in case from the exported name, because sidecars match their service
    /// case-insensitively.
    fn certificate_name(&self, endpoint: &CheckServiceNode) -> WireName {
        let service = &endpoint.service;
        let name = match service.kind {
            ServiceKind::Typical => &service.service,
            ServiceKind::ConnectProxy => &service.proxy.destination_service_name,
            _ => return self.service_name(),
        };
        WireName { name: name.clone(), ..self.service_name() }
    }

    fn peer_meta(&self, endpoint: &CheckServiceNode) -> PeeringServiceMeta {
        let protocol = if self.protocol.is_empty() { Protocol::Tcp } else { self.protocol.into() };
        let name = self.service_name();
        let certificate_name = self.certificate_name(endpoint);
        let main = self.identity.service_spiffe_id(&certificate_name, &self.identity.datacenter);
        let mut ids = vec![main, self.identity.gateway_spiffe_id()];
        // A mesh gateway terminates HTTP-like traffic, so the importer sees only its identity.
        if !protocol.is_http_like() {
            ids.extend(self.other_spiffe_ids(&name));
        }
        PeeringServiceMeta {
            sni: vec![self.identity.sni(&name, self.peer_name)],
            spiffe_id: ids,
            protocol: protocol.to_string(),
        }
    }

    /// Returns the SPIFFE IDs of the discovery chain targets other than `main`. Without these IDs,
    /// the importer's sidecars would reject failover targets (`peering/T-26` in
    /// `tests/inventory/peering.md`). Targets in other peers are skipped, because they have no
    /// identity in this cluster.
    fn other_spiffe_ids(&self, main: &WireName) -> Vec<String> {
        let mut targets: Vec<&ChainTarget> = self
            .other_targets
            .iter()
            .filter(|target| !target.datacenter.is_empty())
            .filter(|target| {
                target.service != *main || target.datacenter != self.identity.datacenter
            })
            .collect();
        targets.sort_by_cached_key(|target| target.id());
        targets
            .into_iter()
            .map(|target| self.identity.service_spiffe_id(&target.service, &target.datacenter))
            .collect()
    }

    /// Returns the value of [`PORTS_META`]. The names are not sent as `Ports`, because Proconsul
    /// 0.6 rejects a list whose default differs from the endpoint's `Port`.
    fn port_names(&self, endpoint: &CheckServiceNode) -> Option<String> {
        match endpoint.service.kind {
            ServiceKind::MeshGateway => port::meta_value(self.gateway_ports),
            ServiceKind::ConnectProxy => port::meta_value(&port::local_names(&endpoint.service)),
            _ => None,
        }
    }

    fn build_instance(&self, index: u64, endpoint: &CheckServiceNode) -> WireInstance {
        let bare = bare_name(self.service);
        let proxy = proxy_name(bare);
        // If the endpoint has no service ID, the name is used without an `-instance-N` suffix.
        let numbered = |name: &str| {
            if endpoint.service.id.is_empty() {
                name.to_owned()
            } else {
                format!("{name}-instance-{index}")
            }
        };
        let name = self.service_name();
        let service = NodeService {
            kind: ServiceKind::ConnectProxy.to_string(),
            id: numbered(&proxy),
            service: proxy.clone(),
            meta: self
                .port_names(endpoint)
                .map(|it| (PORTS_META.to_owned(), it))
                .into_iter()
                .collect(),
            proxy: Some(ConnectProxyConfig {
                destination_service_name: bare.to_owned(),
                destination_service_id: numbered(bare),
                ..ConnectProxyConfig::default()
            }),
            connect: Some(ServiceConnect {
                peer_meta: Some(self.peer_meta(endpoint)),
                ..ServiceConnect::default()
            }),
            enterprise_meta: Some(EnterpriseMeta {
                namespace: wire_tenancy_name(&name.namespace),
                partition: wire_tenancy_name(&name.partition),
            }),
            ..row::endpoint_fields(&endpoint.service)
        };
        let checks = check::aggregate(endpoint, &service, self.target_health).into_iter().collect();
        WireInstance { node: Some(row::node(&endpoint.node)), service: Some(service), checks }
    }
}

fn is_typical(instance: &CheckServiceNode) -> bool {
    instance.service.kind.is_typical() && !instance.service.service.ends_with(SIDECAR_SUFFIX)
}

/// Returns the exportable local rows, sorted by partition, node, namespace and ID.
fn sorted_exportable(instances: &[CheckServiceNode]) -> Vec<&CheckServiceNode> {
    let mut rows: Vec<&CheckServiceNode> = instances
        .iter()
        .filter(|row| row.service.peer_name.is_empty() && row.node.peer_name.is_empty())
        .filter(|row| !row.node.node.is_empty() && !row.service.service.is_empty())
        .collect();
    rows.sort_by(|a, b| sort_key(a).cmp(&sort_key(b)));
    rows
}

fn sort_key(row: &CheckServiceNode) -> (&str, &NodeName, &str, &Str) {
    let is_default = |name: &'_ Str| name.is_empty() || &**name == DEFAULT;
    let partition = if is_default(&row.node.partition) { "" } else { &row.node.partition };
    let namespace = if is_default(&row.service.namespace) { "" } else { &row.service.namespace };
    (partition, &row.node.node, namespace, &row.service.id)
}

#[cfg(test)]
mod tests;
