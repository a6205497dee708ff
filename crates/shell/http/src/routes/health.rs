//! `/v1/health/…`. Every read honours `?peer=`, even where Consul ignores it.

mod sameness_group;

use std::{collections::BTreeSet, sync::Arc};

use model::{CheckServiceNode, CheckStatus, HealthCheck, PeerName, ServiceName, Str, Tenancy};
use state::{ServiceQuery, feed::InstanceSet, query};

use self::sameness_group::GroupLookup;
use super::query_counters::{INGRESS_COUNTERS, health_counters, record_lookup};
use crate::{
    call::{Call, near::DistanceSorter, peer_meta::PeeringLookup, read::ReadResult},
    error::HttpError,
    filter::fields::{CHECK_SERVICE_NODE, HEALTH_CHECK},
    response::reply::Reply,
};

const MISSING_SERVICE: &str = "Missing service name";

/// `/v1/health/service/NAME`. A request with `?peer=` and no name is a health check of the peering:
/// it returns all instances imported from the peer, or 503 if the peering is not active.
pub(super) async fn service(call: Call) -> Result<Reply, HttpError> {
    if let Some(group) = GroupLookup::requested(&call)? {
        return Box::pin(group.reply(false)).await;
    }
    if call.path_suffix.is_empty() && !call.peer().is_empty() {
        return list_imported_instances(&call).await;
    }
    let name = call.required_suffix(MISSING_SERVICE)?.into();
    list_instances(&call, name, false).await
}

/// `/v1/health/connect/NAME`
pub(super) async fn connect(call: Call) -> Result<Reply, HttpError> {
    if let Some(group) = GroupLookup::requested(&call)? {
        return Box::pin(group.reply(true)).await;
    }
    let name = call.required_suffix(MISSING_SERVICE)?.into();
    list_instances(&call, name, true).await
}

async fn list_imported_instances(call: &Call) -> Result<Reply, HttpError> {
    let peer: PeerName = call.peer().into();
    let Tenancy { partition, namespace } = call.scope().tenancy_or_all_namespaces()?;
    let query = query::ImportedInstances { partition, namespace, peer: peer.clone() };
    // Check that the peering is active both before and after the read, because the read may block
    // for minutes.
    PeeringLookup::requested(call)?.require_active().await?;
    let (instances, meta) = call.read_with_consistency(&query).await?.into_parts();
    let Some(mut instances) = instances else {
        return Err(HttpError::not_found(format!("Peering not found for {peer:?}")));
    };
    PeeringLookup::requested(call)?.require_active().await?;
    let tags: Vec<&str> = call.params.all("tag").collect();
    instances.retain(|instance| {
        let has_tag = |tag: &&str| {
            instance.service.tags.iter().any(|candidate| candidate.eq_ignore_ascii_case(tag))
        };
        tags.iter().all(has_tag)
    });
    let reply = Reply::from_json_bytes(serialize_instances(call, instances, None).await?.into());
    call.with_peer_meta(reply.with_meta(&meta), &meta).await
}

/// `/v1/health/ingress/NAME`: the ingress gateways that expose a service.
pub(super) async fn ingress(call: Call) -> Result<Reply, HttpError> {
    if GroupLookup::requested(&call)?.is_some() {
        return Err(HttpError::bad_request(
            "ingress gateways cannot be looked up by sameness group; remove ?sameness-group=",
        ));
    }
    let service = call.required_suffix(MISSING_SERVICE)?.into();
    let query = query::IngressInstances { tenancy: call.tenancy()?, service };
    let read = call.read_with_central_config(query).await?;
    record_lookup(&call, INGRESS_COUNTERS, read.result.value().len());
    instances_reply(&call, read, Vec::clone).await
}

async fn list_instances(call: &Call, name: ServiceName, connect: bool) -> Result<Reply, HttpError> {
    let (scope, namespace) = call.scope().catalog_namespace()?;
    let tags = call.params.all("tag").map(Str::from).collect();
    let query = query::ServiceInstances(ServiceQuery { scope, namespace, name, connect, tags });
    let read = call.read_with_central_config(query).await?;
    record_lookup(call, health_counters(connect), read.result.value().len());
    instances_reply(call, read, InstanceSet::to_vec).await
}

async fn instances_reply<T: Send + Sync>(
    call: &Call,
    read: ReadResult<T>,
    to_vec: fn(&T) -> Vec<CheckServiceNode>,
) -> Result<Reply, HttpError> {
    let ReadResult { result, meta } = read;
    let serialize = async {
        serialize_instances(call, to_vec(result.value()), call.distance_sorter()?.as_ref()).await
    };
    let reply = call.cached_json_unless_near(result.encodings(), "health", serialize).await?;
    call.with_peer_meta(reply.with_meta(&meta), &meta).await
}

async fn serialize_instances(
    call: &Call,
    mut instances: Vec<CheckServiceNode>,
    near: Option<&DistanceSorter<'_>>,
) -> Result<Vec<u8>, HttpError> {
    if let Some(near) = near {
        near.sort(&mut instances, |instance| &instance.node.node).await?;
    }
    call.serialize_json(&filter_instances(call, instances).await?)
}

/// Applies `?passing`, `?node-meta=` and `?filter=`.
async fn filter_instances(
    call: &Call,
    mut instances: Vec<CheckServiceNode>,
) -> Result<Vec<CheckServiceNode>, HttpError> {
    let passing_only = call.flag_param("passing")?;
    let meta_filter = call.node_meta_filter();
    instances.retain(|instance| {
        meta_filter.matches(&instance.node.meta)
            && (!passing_only || instance.status() == CheckStatus::Passing)
    });
    call.apply_filter(instances, CHECK_SERVICE_NODE).await
}

/// `/v1/health/node/NAME`
pub(super) async fn node(call: Call) -> Result<Reply, HttpError> {
    let node = call.required_suffix("Missing node name")?.into();
    let (scope, namespace) = call.scope().catalog_namespace_for_list()?;
    let query = query::NodeChecks { scope, namespace, node };
    checks_reply(&call, call.read_with_consistency(&query).await?).await
}

/// `/v1/health/checks/SERVICE`
pub(super) async fn checks(call: Call) -> Result<Reply, HttpError> {
    let service = call.required_suffix(MISSING_SERVICE)?.into();
    let (scope, namespace) = call.scope().catalog_namespace()?;
    let query = query::ServiceChecks { scope, namespace, service };
    checks_reply(&call, call.read_with_consistency(&query).await?).await
}

/// `/v1/health/state/STATE`
pub(super) async fn state(call: Call) -> Result<Reply, HttpError> {
    let state = call.required_suffix("Missing check state")?;
    let (scope, namespace) = call.scope().catalog_namespace_for_list()?;
    let query = query::ChecksInState { scope, namespace, state };
    checks_reply(&call, call.read_with_consistency(&query).await?).await
}

async fn checks_reply(
    call: &Call,
    read: ReadResult<Vec<Arc<HealthCheck>>>,
) -> Result<Reply, HttpError> {
    let meta = read.meta.clone();
    let reply = if call.node_meta_filter().is_empty() {
        let serialize = async {
            serialize_checks(call, read.result.value().clone(), call.distance_sorter()?.as_ref())
                .await
        };
        call.cached_json_unless_near(read.result.encodings(), "checks", serialize).await?
    } else {
        let (checks, _) = read.into_parts();
        let (checks, near) = (filter_by_node_meta(call, checks).await?, call.distance_sorter()?);
        Reply::from_json_bytes(serialize_checks(call, checks, near.as_ref()).await?.into())
    };
    call.with_peer_meta(reply.with_meta(&meta), &meta).await
}

/// Returns the checks whose node matches `?node-meta=`.
async fn filter_by_node_meta(
    call: &Call,
    mut checks: Vec<Arc<HealthCheck>>,
) -> Result<Vec<Arc<HealthCheck>>, HttpError> {
    let (nodes, _) = call
        .read_non_blocking(&query::NodeList { scope: call.scope().catalog_scope()? })
        .await?
        .into_parts();
    let meta_filter = call.node_meta_filter();
    let nodes: BTreeSet<&str> = nodes
        .iter()
        .filter(|node| meta_filter.matches(&node.meta))
        .map(|node| &*node.node)
        .collect();
    checks.retain(|check| nodes.contains(&*check.node));
    Ok(checks)
}

async fn serialize_checks(
    call: &Call,
    mut checks: Vec<Arc<HealthCheck>>,
    near: Option<&DistanceSorter<'_>>,
) -> Result<Vec<u8>, HttpError> {
    checks.sort_by(|a, b| sort_key(a).cmp(&sort_key(b)));
    if let Some(near) = near {
        near.sort(&mut checks, |check| &check.node).await?;
    }
    call.serialize_json(&call.apply_filter(checks, HEALTH_CHECK).await?)
}

fn sort_key(check: &Arc<HealthCheck>) -> (&str, &str) {
    (&check.node, &check.check_id)
}
