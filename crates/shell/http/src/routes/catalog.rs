//! `/v1/catalog/…`. Every read honours `?peer=`, even where Consul ignores it.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use http::StatusCode;
use model::{CheckServiceNode, Node, ServiceName, ServiceNode, Str, tenancy::ALL_NAMESPACES};
use state::{
    Command, ServiceQuery,
    feed::InstanceSet,
    query::{self, NodeWithServices},
};

use crate::{
    call::{
        Call,
        body_cache::BodyCache,
        near::DistanceSorter,
        read::{ReadResult, with_effective_consistency},
    },
    error::HttpError,
    filter::fields::{NODE, NODE_SERVICE, SERVICE_NODE},
    request::decode::{DECODE_FAILED, deregistration, registration},
    response::{meta::Meta, reply::Reply},
    routes::config::references,
    shape::node_services::{NodeServiceList, NodeServiceMap},
};

const MISSING_SERVICE: &str = "Missing service name";
const MISSING_NODE_MESSAGE: &str = "Missing node name";

/// `PUT /v1/catalog/register`
pub(super) async fn register(call: Call) -> Result<Reply, HttpError> {
    let body = call.decode_body(DECODE_FAILED, registration::read)?;
    let registration =
        body.resolve(call.datacenter(), |names| call.scope().tenancy_with_body(names))?;
    let referenced = registration.service.as_ref().map(references::of_instance);
    let reply = apply_and_reply(&call, Command::Register(registration)).await?;
    Ok(Box::pin(references::warn(&call, referenced.unwrap_or_default(), reply)).await)
}

/// `PUT /v1/catalog/deregister`
pub(super) async fn deregister(call: Call) -> Result<Reply, HttpError> {
    let body = call.decode_body(DECODE_FAILED, deregistration::read)?;
    let deregistration =
        body.resolve(call.datacenter(), |names| call.scope().tenancy_with_body(names))?;
    apply_and_reply(&call, Command::Deregister(deregistration)).await
}

async fn apply_and_reply(call: &Call, command: Command) -> Result<Reply, HttpError> {
    call.require_datacenter()?;
    call.apply_command(command).await?;
    call.json(&true)
}

/// `/v1/catalog/datacenters`
pub(super) async fn datacenters(call: Call) -> Result<Reply, HttpError> {
    let reply = call.json(&[call.datacenter()])?;
    if !call.read_options()?.cached {
        return Ok(reply);
    }
    Ok(reply.with_cache_status(call.api.cached_queries().record_local("datacenters")))
}

/// `/v1/catalog/nodes`
pub(super) async fn nodes(call: Call) -> Result<Reply, HttpError> {
    let (scope, _) = call.scope().catalog_namespace_for_list()?;
    let (mut nodes, meta) =
        call.read_with_consistency(&query::NodeList { scope }).await?.into_parts();
    let meta_filter = call.node_meta_filter();
    nodes.retain(|node| meta_filter.matches(&node.meta));
    if let Some(near) = call.distance_sorter()? {
        near.sort(&mut nodes, |node| &node.node).await?;
    }
    let nodes = call.apply_filter(nodes, NODE).await?;
    with_meta_headers(&call, call.json(&nodes)?, &meta).await
}

/// `/v1/catalog/services`: returns each service name with the tags of its instances.
pub(super) async fn services(call: Call) -> Result<Reply, HttpError> {
    let (scope, namespace) = call.scope().catalog_namespace_for_list()?;
    let query = query::ServiceList { scope: scope.clone(), namespace };
    if call.node_meta_filter().is_empty() && call.params.value("filter").is_none() {
        let ReadResult { result, meta } = call.read_cacheable(&query).await?;
        let reply = BodyCache::new(result.encodings(), "names", &call.params)
            .reply(|| call.serialize_json(result.value()))?;
        return with_meta_headers(&call, reply, &meta).await;
    }
    // The filtered result depends on node data, so query the nodes too. A blocking query then wakes
    // up when a node changes.
    let query = (query, query::NodeList { scope });
    let request = call.read_options()?;
    let ((_, nodes), meta) = call.query(&query, request).await?.into_parts();
    let names = tags_by_name(&matching_instances(&call, nodes).await?);
    with_meta_headers(&call, call.json(&names)?, &with_effective_consistency(meta, request)).await
}

/// Returns the instances on `nodes` that match `?node-meta=` and `?filter=`.
async fn matching_instances(
    call: &Call,
    mut nodes: Vec<Arc<Node>>,
) -> Result<Vec<ServiceNode>, HttpError> {
    let meta_filter = call.node_meta_filter();
    let (scope, namespace) = call.scope().catalog_namespace_for_list()?;
    nodes.retain(|node| meta_filter.matches(&node.meta));
    let services_query = |node: &Arc<Node>| query::NodeServices {
        scope: scope.clone(),
        namespace: namespace.clone(),
        node: node.node.clone(),
    };
    let mut instances = Vec::new();
    for batch in nodes.chunks(server::MAX_BATCH_QUERIES) {
        let queries: Vec<_> = batch.iter().map(&services_query).collect();
        let (found, _) = call.read_non_blocking(&queries).await?.into_parts();
        for (node, services) in found.into_iter().flatten() {
            instances.extend(services.iter().map(|service| ServiceNode::new(&node, service)));
        }
    }
    call.apply_filter(instances, SERVICE_NODE).await
}

/// Returns each service name with the sorted tags of its instances.
pub fn tags_by_name(instances: &[ServiceNode]) -> BTreeMap<ServiceName, Vec<Str>> {
    let mut names: BTreeMap<ServiceName, BTreeSet<Str>> = BTreeMap::new();
    for instance in instances {
        let tags = names.entry(instance.service_name.clone()).or_default();
        tags.extend(instance.service_tags.iter().cloned());
    }
    names.into_iter().map(|(name, tags)| (name, tags.into_iter().collect())).collect()
}

/// `/v1/catalog/service/NAME`
pub(super) async fn service(call: Call) -> Result<Reply, HttpError> {
    list_instances(&call, false).await
}

/// `/v1/catalog/connect/NAME`
pub(super) async fn connect(call: Call) -> Result<Reply, HttpError> {
    list_instances(&call, true).await
}

async fn list_instances(call: &Call, connect: bool) -> Result<Reply, HttpError> {
    let (scope, namespace) = call.scope().catalog_namespace()?;
    let query = ServiceQuery {
        scope,
        namespace,
        name: call.required_suffix(MISSING_SERVICE)?.into(),
        connect,
        tags: call.params.all("tag").map(Str::from).collect(),
    };
    let read = match call.read_with_central_config(query::ServiceInstances(query)).await {
        // As in Consul, `/v1/catalog/connect` returns an empty list if permission is denied,
        // whereas `/v1/health/connect` returns 403.
        Err(failure) if connect && failure.status == StatusCode::FORBIDDEN => {
            return call.json::<[ServiceNode]>(&[]);
        }
        read => read?,
    };
    let ReadResult { result, meta } = read;
    super::query_counters::record_lookup(
        call,
        super::query_counters::catalog_counters(connect),
        result.value().len(),
    );
    let serialize =
        async { serialize_instances(call, result.value(), call.distance_sorter()?.as_ref()).await };
    let reply = call.cached_json_unless_near(result.encodings(), "services", serialize).await?;
    with_meta_headers(call, reply, &meta).await
}

async fn serialize_instances(
    call: &Call,
    instances: &InstanceSet,
    near: Option<&DistanceSorter<'_>>,
) -> Result<Vec<u8>, HttpError> {
    let meta_filter = call.node_meta_filter();
    let row = |instance: &CheckServiceNode| ServiceNode::new(&instance.node, &instance.service);
    let matching = instances.iter().filter(|instance| meta_filter.matches(&instance.node.meta));
    let mut rows: Vec<ServiceNode> = matching.map(row).collect();
    if let Some(near) = near {
        near.sort(&mut rows, |row| &row.node).await?;
    }
    call.serialize_json(&call.apply_filter(rows, SERVICE_NODE).await?)
}

/// `/v1/catalog/node/NAME`: returns `null` for an unknown node.
pub(super) async fn node(call: Call) -> Result<Reply, HttpError> {
    let (found, meta) = read_node(&call, false).await?;
    let all_namespaces = &*call.scope().tenancy_for_list()?.namespace == ALL_NAMESPACES;
    let body = found.map(|(node, services)| NodeServiceMap::new(node, services, all_namespaces));
    with_meta_headers(&call, call.json(&body)?, &meta).await
}

/// `/v1/catalog/node-services/NAME`: for an unknown node, `Node` and `Services` are both `null`.
pub(super) async fn node_services(call: Call) -> Result<Reply, HttpError> {
    let (found, meta) = read_node(&call, call.merges_central_config()).await?;
    // Record a filtered read of a single proxy, so that this client may open the proxy's xDS
    // stream. `consul connect envoy -node-name` finds its proxy with such a read.
    if let Some((node, services)) = &found
        && let [only] = services.as_slice()
        && !only.kind.is_typical()
        && !call.params.get("filter").is_empty()
    {
        super::proxy_config::record_registration_read(&call, node, &only.namespace, &only.id);
    }
    with_meta_headers(&call, call.json(&NodeServiceList::new(found))?, &meta).await
}

async fn read_node(
    call: &Call,
    merge: bool,
) -> Result<(Option<NodeWithServices>, Meta), HttpError> {
    let (scope, namespace) = call.scope().catalog_namespace_for_list()?;
    let query = query::NodeServicesByNameOrId {
        scope,
        namespace,
        node: call.required_suffix(MISSING_NODE_MESSAGE)?,
    };
    let read = if merge {
        call.read_with_consistency(&query::MergeCentralConfig(query)).await?
    } else {
        call.read_with_consistency(&query).await?
    };
    let (found, meta) = read.into_parts();
    let found = match found {
        Some((node, services)) => Some((node, call.apply_filter(services, NODE_SERVICE).await?)),
        None => None,
    };
    Ok((found, meta))
}

async fn with_meta_headers(call: &Call, reply: Reply, meta: &Meta) -> Result<Reply, HttpError> {
    call.with_peer_meta(reply.with_meta(meta), meta).await
}
