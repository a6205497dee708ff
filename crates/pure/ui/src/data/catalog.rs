//! Data for the service and node lists, covering local and imported entries.

use std::collections::{BTreeMap, BTreeSet};

use model::{
    CheckServiceNode, NodeName, PeerName, Scope, ServiceKind, ServiceName, Str, Tenancy,
    catalog::CompoundServiceName,
};
use serde::{Deserialize, Serialize};
use state::{Reader, ServiceQuery, query};
use troubleshoot::topology::{Health, Sidecars};

use super::ServiceRow;
use crate::{
    page::{LOCAL_CLUSTER, ListOptions, Page},
    url::element_id,
};

/// A row of the node list.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeRow {
    pub name: NodeName,
    /// The peer that the node was imported from; empty if local.
    pub peer: PeerName,
    /// IP address or host name.
    pub address: Str,
    /// The Consul version that the node's agent reports; empty without an agent.
    pub version: Str,
    pub is_server: bool,
    /// The worst status among the node-level checks. Service checks are not included.
    pub status: Health,
    /// Number of service instances.
    pub instances: usize,
    /// Number of instances that get no calls.
    pub failing_count: usize,
    /// Name of the worst node check, if it is failing.
    pub trouble: Option<Str>,
    /// `true` if the node's agent is alive, but cannot update its checks.
    #[serde(default)]
    pub has_stale_health: bool,
}

impl NodeRow {
    /// Returns the HTML `id` of the row.
    pub(crate) fn element_id(&self) -> String {
        element_id("n", &[&self.peer, &self.name])
    }
}

/// Returns the catalog scopes that a list page covers. These are the local cluster and every peer,
/// unless the URL selects a single cluster.
fn selected_scopes(reader: &Reader<'_>, page: &Page) -> Vec<Scope> {
    let (partition, filter) = (&page.location.tenancy.partition, &page.list.peer);
    let selected =
        if page.location.peer.is_local() { filter } else { page.location.peer.as_shared() };
    match &**selected {
        "" => {
            // As in the API, imported rows have their own ACL filter and need no `peering:read`.
            let peers =
                reader.query_unfiltered(&query::PeeringList { partition: partition.clone() });
            let imported = peers.iter().map(|row| Scope::peer(partition, &row.peering.name));
            [Scope::local(partition)].into_iter().chain(imported).collect()
        }
        LOCAL_CLUSTER => vec![Scope::local(partition)],
        peer => vec![Scope::peer(partition, peer)],
    }
}

fn instances(reader: &Reader<'_>, scope: Scope, namespace: &Str) -> Vec<CheckServiceNode> {
    reader.query(&query::InstanceList { scope, namespace: namespace.clone() })
}

/// Lists the page's services, local ones first.
pub(super) fn services(reader: &Reader<'_>, page: &Page) -> Vec<ServiceRow> {
    let exported = export_consumers(reader, &page.location.tenancy);
    let linked = behind_gateways(reader, &page.location.tenancy);
    let mut all_rows = Vec::new();
    for scope in selected_scopes(reader, page) {
        let is_local = scope.is_local();
        let instances = instances(reader, scope, &page.location.tenancy.namespace);
        let mut rows = ServiceRow::summarize(&instances);
        for row in rows.iter_mut().filter(|_| is_local) {
            row.exported_to = exported.get(&row.name).cloned().unwrap_or_default();
            row.is_behind_gateway = linked.contains(&(row.namespace.clone(), row.name.clone()));
        }
        let mut matched = matching_instances(&page.list, &instances);
        for row in &mut rows {
            row.matched_instance = matched.remove(&(row.namespace.clone(), row.name.clone()));
        }
        all_rows.append(&mut rows);
    }
    all_rows
}

/// Returns the namespace and name of each service that is linked to a terminating gateway with at
/// least one instance.
fn behind_gateways(reader: &Reader<'_>, tenancy: &Tenancy) -> BTreeSet<(Str, ServiceName)> {
    let mut links =
        reader.query(&query::AllGatewayServices { partition: tenancy.partition.clone() });
    links.retain(|link| link.gateway_kind == ServiceKind::TerminatingGateway);
    let is_registered = |gateway: &CompoundServiceName| {
        let (namespace, name) = (gateway.namespace.clone(), gateway.name.clone());
        let scope = Scope::local(&tenancy.partition);
        let query = ServiceQuery { scope, namespace, name, connect: false, tags: Vec::new() };
        !reader.query(&query).is_empty()
    };
    links
        .chunk_by(|a, b| a.gateway == b.gateway)
        .filter(|links| links.first().is_some_and(|link| is_registered(&link.gateway)))
        .flatten()
        .map(|link| (link.service.namespace.clone(), link.service.name.clone()))
        .collect()
}

/// Maps the namespace and name of each service to the first node name, address or instance ID
/// that contains the search text.
fn matching_instances(
    list: &ListOptions,
    instances: &[CheckServiceNode],
) -> BTreeMap<(Str, ServiceName), Str> {
    let mut matched = BTreeMap::new();
    if list.text.is_empty() {
        return matched;
    }
    for CheckServiceNode { node, service, .. } in instances {
        let host = if service.address.is_empty() { &node.address } else { &service.address };
        let endpoint = Str::from(format!("{host}:{}", service.port));
        let texts = [node.node.as_shared(), &endpoint, &node.address, &service.id];
        if let Some(text) = texts.into_iter().find(|text| list.matches_text(text)) {
            let key = (service.namespace.clone(), service.service.clone());
            matched.entry(key).or_insert_with(|| text.clone());
        }
    }
    matched
}

/// Maps each exported service of the namespace to the peers that it is exported to.
pub(super) fn export_consumers(
    reader: &Reader<'_>,
    tenancy: &Tenancy,
) -> BTreeMap<ServiceName, BTreeSet<PeerName>> {
    reader
        .query(&query::ExportedServices { partition: tenancy.partition.clone() })
        .into_iter()
        .filter(|service| service.namespace == tenancy.namespace)
        .map(|service| (service.service, service.consumers.peers))
        .collect()
}

/// Lists the page's nodes, local ones first.
pub(super) fn nodes(reader: &Reader<'_>, page: &Page) -> Vec<NodeRow> {
    let mut all = Vec::new();
    for scope in selected_scopes(reader, page) {
        let namespace = &page.location.tenancy.namespace;
        let nodes = reader.query(&query::NodeList { scope: scope.clone() });
        let mut counts: BTreeMap<NodeName, (usize, usize)> = BTreeMap::new();
        let mut servers = BTreeSet::new();
        let instances = instances(reader, scope.clone(), namespace);
        let sidecars = Sidecars::from_instances(&instances);
        for instance in &instances {
            if &*instance.service.id == "consul" {
                servers.insert(instance.node.node.clone());
            }
            let (all, failing_count) = counts.entry(instance.node.node.clone()).or_default();
            *all += 1;
            *failing_count += usize::from(!sidecars.is_healthy(instance));
        }
        let (namespace, state) = (namespace.clone(), "any".into());
        let mut worst: BTreeMap<NodeName, (Health, Str)> = BTreeMap::new();
        let checks = reader.query(&query::ChecksInState { scope, namespace, state });
        for check in checks.iter().filter(|check| check.service_id.is_empty()) {
            let found = (Health::from_status(&check.status), check.name.clone());
            let worst = worst.entry(check.node.clone()).or_insert_with(|| found.clone());
            if found.0 > worst.0 {
                *worst = found;
            }
        }
        let stale: BTreeSet<_> =
            checks.iter().filter(|it| it.marks_stale_health()).map(|it| &it.node).collect();
        all.extend(nodes.iter().map(|node| {
            let (status, check) = match worst.remove(&node.node) {
                Some((status, check)) => (status, Some(check)),
                None => (Health::Unchecked, None),
            };
            let (instances, failing_count) = counts.remove(&node.node).unwrap_or_default();
            NodeRow {
                name: node.node.clone(),
                peer: node.peer_name.clone(),
                address: node.address.clone(),
                version: node.meta.get("consul-version").cloned().unwrap_or_default(),
                is_server: servers.contains(&node.node),
                status,
                instances,
                failing_count,
                has_stale_health: stale.contains(&node.node),
                trouble: check.filter(|_| status.is_failing()),
            }
        }));
    }
    all
}
