//! The `Internal.*` methods from whose rows an agent builds the pages of Consul's UI.

use std::collections::BTreeMap;

use consul_format::{GoValue, encode, go};
use http_api::catalog_logic::{
    CatalogOverview, Link, NODE_ROW, NodeRow, group_by_node, retain_visible_links,
    service_topology, topology_query,
};
use model::{
    CheckServiceNode, NodeName, Scope, ServiceKind, Tenancy,
    catalog::selectors::CHECK_SERVICE_NODE,
    tenancy::{DEFAULT, default_name},
};
use state::query::{self, CatalogDump, CatalogRows, CatalogTables};

use super::{
    request::{self, param},
    rows,
    selection::Selection,
};
use crate::{
    call::Call,
    error::Error,
    reply::{Meta, Reply},
};

pub(super) async fn node_info(call: &Call) -> Result<Reply, Error> {
    let scope = Selection::of(call)?.scope;
    let node: NodeName = param(call, "Node")?;
    let query = (
        query::NodeServices { scope: scope.clone(), namespace: default_name(), node: node.clone() },
        query::NodeChecks { scope, namespace: default_name(), node },
    );
    let read = call.read(&query).await?;
    let mut meta = Meta::from(&read);
    let (found, checks) = read.result.into_value();
    // Clear `filtered_by_acls` if the node is not returned, because the flag would reveal that a
    // hidden node exists.
    meta.filtered_by_acls &= found.is_some();
    let row = found.map(|(node, services)| NodeRow::new(node, services, checks));
    Ok(Reply::read(meta, go! { "Dump": encode_nodes(row.as_slice()) }))
}

pub(super) async fn node_dump(call: &Call) -> Result<Reply, Error> {
    let query = catalog_dump(Selection::of(call)?.scope, CatalogTables::All);
    let read = call.read(&query).await?;
    let CatalogRows { nodes, instances, checks } = read.result.value().clone();
    let rows = call.filter(group_by_node(nodes, instances, checks), NODE_ROW).await?;
    let (local, imported): (Vec<_>, Vec<_>) =
        rows.into_iter().partition(|row| row.node.peer_name.is_local());
    let fields = go! { "Dump": encode_nodes(&local), "ImportedDump": encode_nodes(&imported) };
    Ok(Reply::read(&read, fields))
}

fn catalog_dump(scope: Scope, tables: CatalogTables) -> CatalogDump {
    CatalogDump { partition: scope.partition, peer: scope.peer, namespace: default_name(), tables }
}

fn encode_nodes(nodes: &[NodeRow]) -> GoValue {
    GoValue::list(nodes.iter().map(|NodeRow { node, services, checks }| {
        encode::node(node)
            .with("Services", GoValue::list(services.iter().map(|it| rows::service_as_sent(it))))
            .with("Checks", GoValue::list(checks.iter().map(|it| rows::check_as_sent(it))))
    }))
}

/// Lists all instances for the UI, or those of one kind for a proxy that looks for mesh gateways.
pub(super) async fn service_dump(call: &Call) -> Result<Reply, Error> {
    let scope = Selection::of(call)?.scope;
    let kind: ServiceKind = param(call, "ServiceKind")?;
    let kind = call.body().flag("UseServiceKind").then_some(kind);
    let (meta, mut instances, gateways) = match kind.clone().filter(|kind| !kind.is_typical()) {
        // Query only this kind, so that changes to other services do not wake the proxies.
        Some(kind) => {
            let read = call.read(&query::InstancesOfKind { scope, kind }).await?;
            (Meta::from(&read), read.result.into_value(), Vec::new())
        }
        None => {
            let is_local = scope.is_local();
            let gateways = query::AllGatewayServices { partition: default_name() };
            let read =
                call.read(&(catalog_dump(scope, CatalogTables::Instances), gateways)).await?;
            let (rows, mut gateways) = read.result.value().clone();
            gateways.retain(|link| is_local && &*link.gateway.namespace == DEFAULT);
            (Meta::from(&read), rows.instances, gateways)
        }
    };
    instances.retain(|row| {
        &*row.service.namespace == DEFAULT && kind.as_ref().is_none_or(|it| row.service.kind == *it)
    });
    let instances = call.filter(instances, CHECK_SERVICE_NODE).await?;
    let encode = |is_local: bool| {
        let rows = instances.iter().filter(|row| row.node.peer_name.is_local() == is_local);
        GoValue::list(rows.map(encode::check_service_node))
    };
    let fields = go! {
        "Nodes": encode(true),
        "ImportedNodes": encode(false),
        "Gateways": GoValue::of(&gateways)
    };
    Ok(Reply::read(meta, fields))
}

pub(super) async fn gateway_service_dump(call: &Call) -> Result<Reply, Error> {
    let gateway = request::required(&call.body(), "ServiceName", "gateway name")?.into();
    let query = (
        query::GatewayServices { tenancy: Tenancy::default(), gateway },
        query::InstanceList { scope: Scope::local(DEFAULT), namespace: default_name() },
    );
    let read = call.read(&query).await?;
    let (mut links, instances) = read.result.value().clone();
    let identity = call.cluster().identify(&call.caller)?;
    retain_visible_links(&mut links, &instances, &identity, &default_name());
    let mut by_name: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for instance in &instances {
        by_name.entry(instance.service.service.key()).or_default().push(instance);
    }
    let mut dump = Vec::new();
    for link in links.iter().filter(|link| &*link.service.namespace == DEFAULT) {
        let linked = |row: GoValue| row.with("GatewayService", GoValue::of(link));
        match by_name.get(&*link.service.name.key()) {
            Some(rows) => dump.extend(rows.iter().map(|it| linked(encode::check_service_node(it)))),
            None => dump.push(linked(GoValue::Nil)),
        }
    }
    Ok(Reply::read(&read, go! { "Dump": dump }))
}

pub(super) async fn topology(call: &Call) -> Result<Reply, Error> {
    let name = request::required(&call.body(), "ServiceName", "a service name")?;
    let tenancy = Tenancy::default();
    let read = call.read(&topology_query(&tenancy, &name, "")).await?;
    let rows = read.result.value().clone();
    let (topology, instances) = service_topology(&call.agent, rows, &tenancy, &name, "");
    let [upstreams, upstream_decisions, upstream_sources] =
        encode_links(&topology.upstreams, &instances);
    let [downstreams, downstream_decisions, downstream_sources] =
        encode_links(&topology.downstreams, &instances);
    let topology = go! {
        "MetricsProtocol": topology.protocol.as_str(),
        "TransparentProxy": topology.transparent_proxy,
        "Upstreams": upstreams,
        "UpstreamDecisions": upstream_decisions,
        "UpstreamSources": upstream_sources,
        "Downstreams": downstreams,
        "DownstreamDecisions": downstream_decisions,
        "DownstreamSources": downstream_sources
    };
    let fields = go! { "ServiceTopology": topology, "FilteredByACLs": read.filtered_by_acls };
    Ok(Reply::read(&read, fields))
}

/// Returns the instances and sidecars of the linked services, and each link's decision and source.
/// Omits links to other partitions and to peers, because Consul identifies a link by name alone.
fn encode_links(links: &[Link], instances: &[CheckServiceNode]) -> [GoValue; 3] {
    let local = links.iter().filter_map(|link| match link.service() {
        [name, DEFAULT, ""] => Some((name, link)),
        _ => None,
    });
    let links: BTreeMap<&str, &Link> = local.collect();
    let linked = instances.iter().filter(|CheckServiceNode { service, .. }| {
        let is_sidecar = service.kind == ServiceKind::ConnectProxy;
        let name =
            if is_sidecar { &service.proxy.destination_service_name } else { &service.service };
        service.peer_name.is_local()
            && &*service.namespace == DEFAULT
            && links.contains_key(&**name)
    });
    [
        GoValue::list(linked.map(encode::check_service_node)),
        GoValue::map(links.iter().map(|(name, link)| (name, GoValue::of(&link.intention)))),
        GoValue::map(links.iter().map(|(name, link)| (name, link.source))),
    ]
}

pub(super) async fn catalog_overview(call: &Call) -> Result<Reply, Error> {
    let scope = Selection::of(call)?.scope;
    let read = call.read_now(&query::CatalogOverview { scope, namespace: default_name() }).await?;
    let CatalogRows { nodes, instances, checks } = read.result.value();
    Ok(Reply::value(GoValue::of(&CatalogOverview::new(nodes, instances, checks))))
}
