//! `Catalog.*`.

use consul_format::{GoValue, encode, go};
use http_api::catalog_logic::{SERVICE_NODE, catalog_counters, count_lookup, tags_by_name};
use model::{
    CheckServiceNode, ServiceNode, Str,
    catalog::selectors::{NODE, NODE_SERVICE},
    tenancy::default_name,
};
use server::{RpcError, RpcQuery};
use state::{
    Command,
    feed::InstanceSet,
    query::{self, MergeCentralConfig, NodeWithServices},
};

use super::{
    request::{self, param},
    rows,
    selection::{Selection, service_query},
};
use crate::{
    call::Call,
    error::Error,
    reply::{Meta, Reply},
};

pub(super) async fn register(call: &Call) -> Result<Reply, Error> {
    let registration = rows::registration(&call.body(), call.datacenter())?;
    call.command(Command::Register(registration)).await?;
    Ok(Reply::empty())
}

pub(super) async fn deregister(call: &Call) -> Result<Reply, Error> {
    let deregistration = rows::deregistration(&call.body())?;
    call.command(Command::Deregister(deregistration)).await?;
    Ok(Reply::empty())
}

pub(super) async fn list_datacenters(call: &Call) -> Result<Reply, Error> {
    Ok(Reply::value(vec![GoValue::from(call.datacenter())]))
}

pub(super) async fn list_nodes(call: &Call) -> Result<Reply, Error> {
    let selection = Selection::of(call)?;
    let read = call.read(&query::NodeList { scope: selection.scope.clone() }).await?;
    let matching = read.result.value().iter().filter(|node| selection.matches(node));
    let nodes: Vec<_> = matching.cloned().collect();
    let mut nodes = call.filter(nodes, NODE).await?;
    selection.sort(call, &mut nodes, |node| &node.node).await?;
    let nodes = GoValue::list(nodes.iter().map(|node| encode::node(node)));
    Ok(Reply::read(&read, go! { "Nodes": nodes }))
}

pub(super) async fn list_services(call: &Call) -> Result<Reply, Error> {
    let selection = Selection::of(call)?;
    let scope = selection.scope.clone();
    if !selection.is_filtered() {
        let read = call.read(&query::ServiceList { scope, namespace: default_name() }).await?;
        return Ok(Reply::cached(&read, "Services", "consul-tags", GoValue::of));
    }
    let read = call.read(&query::InstanceList { scope, namespace: default_name() }).await?;
    let rows = flatten(&selection, read.result.value());
    let names = tags_by_name(&call.filter(rows, SERVICE_NODE).await?);
    Ok(Reply::read(&read, go! { "Services": GoValue::of(&names) }))
}

pub(super) async fn service_list(call: &Call) -> Result<Reply, Error> {
    let scope = Selection::of(call)?.scope;
    let read = call.read(&query::ServiceList { scope, namespace: default_name() }).await?;
    Ok(Reply::cached(&read, "Services", "consul-names", |names| {
        GoValue::list(names.keys().map(|name| go! { "Name": &**name }))
    }))
}

pub(super) async fn service_nodes(call: &Call) -> Result<Reply, Error> {
    let selection = Selection::of(call)?;
    let address: Str = param(call, "ServiceAddress")?;
    let (meta, rows) = if address.is_empty() {
        let merged = MergeCentralConfig(query::ServiceInstances(service_query(&call.body())?));
        let connect = merged.0.0.connect;
        let query =
            if selection.merge_central_config { merged.erased() } else { merged.0.erased() };
        let read = match call.cluster().query_any(&call.caller, query, call.options).await {
            // Consul returns an empty list here, but an error from `Health.ServiceNodes`.
            Err(RpcError::PermissionDenied(_)) if connect => return Ok(Reply::empty()),
            read => read?.downcast::<InstanceSet>()?,
        };
        count_lookup(&call.agent, catalog_counters(connect), read.result.value().len());
        if selection.is_plain() {
            return Ok(Reply::cached(&read, "ServiceNodes", "consul-catalog", |instances| {
                GoValue::list(flatten(&selection, instances).iter().map(encode::service_node))
            }));
        }
        (Meta::from(&read), flatten(&selection, read.result.value()))
    } else {
        // Find the instances by address, which agents do for a reverse DNS lookup.
        let scope = selection.scope.clone();
        let read = call.read(&query::InstanceList { scope, namespace: default_name() }).await?;
        let found = read.result.value().iter().filter(|row| {
            let mut tagged = row.service.tagged_addresses.values();
            row.service.address == address || tagged.any(|tagged| tagged.address == address)
        });
        (Meta::from(&read), flatten(&selection, found))
    };
    let mut rows = call.filter(rows, SERVICE_NODE).await?;
    selection.sort(call, &mut rows, |row| &row.node).await?;
    let rows = GoValue::list(rows.iter().map(encode::service_node));
    Ok(Reply::read(meta, go! { "ServiceNodes": rows }))
}

/// Returns the catalog's view of the instances whose node matches the selection.
fn flatten<'i>(
    selection: &Selection<'_>,
    instances: impl IntoIterator<Item = &'i CheckServiceNode>,
) -> Vec<ServiceNode> {
    let matching = instances.into_iter().filter(|row| selection.matches(&row.node));
    matching.map(|row| ServiceNode::new(&row.node, &row.service)).collect()
}

pub(super) async fn node_services(call: &Call) -> Result<Reply, Error> {
    let (meta, found) = read_node(call).await?;
    let found = found.map(|(node, services)| {
        let services = services.iter().map(|row| (&row.id, rows::service_as_sent(row)));
        go! { "Node": encode::node(&node), "Services": GoValue::map(services) }
    });
    Ok(Reply::read(meta, go! { "NodeServices": found }))
}

pub(super) async fn node_service_list(call: &Call) -> Result<Reply, Error> {
    let (meta, found) = read_node(call).await?;
    let found = found.map(|(node, services)| {
        let services = services.iter().map(|row| rows::service_as_sent(row));
        go! { "Node": encode::node(&node), "Services": GoValue::list(services) }
    });
    Ok(Reply::read(meta, go! { "NodeServices": found }))
}

async fn read_node(call: &Call) -> Result<(Meta, Option<NodeWithServices>), Error> {
    let Selection { scope, merge_central_config, .. } = Selection::of(call)?;
    let node = request::required(&call.body(), "Node", "node")?;
    let query = query::NodeServicesByNameOrId { scope, namespace: default_name(), node };
    let read = if merge_central_config {
        call.read(&MergeCentralConfig(query)).await?
    } else {
        call.read(&query).await?
    };
    let meta = Meta::from(&read);
    let (node, services) = read.result.into_value().unzip();
    let services = call.filter(services.unwrap_or_default(), NODE_SERVICE).await?;
    Ok((meta, node.map(|node| (node, services))))
}
