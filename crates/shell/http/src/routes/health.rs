//! `/v1/health/…`. Every read honours `?peer=`, even where Consul ignores it.

use std::{collections::BTreeSet, sync::Arc};

use model::{CheckServiceNode, CheckStatus, HealthCheck, Str, Tenancy};
use state::{ServiceQuery, query};

use crate::{
    call::{Call, near::Near, read::Read},
    error::Failure,
    filter::fields::{CHECK_SERVICE_NODE, HEALTH_CHECK},
    response::reply::Reply,
};

const MISSING_SERVICE: &str = "Missing service name";

/// `/v1/health/service/NAME`. With `?peer=` and no name, it checks the peering: it returns all
/// instances imported from the peer, or 503 if the peering is not active.
pub(super) async fn service(call: Call) -> Result<Reply, Failure> {
    refuse_sameness_groups(&call)?;
    if call.rest.is_empty() && !call.peer().is_empty() {
        return imported(&call).await;
    }
    let name = call.named(MISSING_SERVICE)?;
    instances_of(&call, name, false).await
}

/// `/v1/health/connect/NAME`
pub(super) async fn connect(call: Call) -> Result<Reply, Failure> {
    refuse_sameness_groups(&call)?;
    let name = call.named(MISSING_SERVICE)?;
    instances_of(&call, name, true).await
}

async fn imported(call: &Call) -> Result<Reply, Failure> {
    let peer: Str = call.peer().into();
    let Tenancy { partition, namespace } = call.scope().partition_wide()?;
    let query = query::ImportedInstances { partition, namespace, peer: peer.clone() };
    // Checked both before and after the read, which may block for minutes.
    call.require_active_peer().await?;
    let (instances, meta) = call.read_telling(&query).await?.into_parts();
    let Some(mut instances) = instances else {
        return Err(Failure::not_found(format!("Peering not found for {peer:?}")));
    };
    call.require_active_peer().await?;
    let tags: Vec<&str> = call.params.all("tag").collect();
    instances.retain(|instance| {
        let has =
            |tag: &&str| instance.service.tags.iter().any(|own| own.eq_ignore_ascii_case(tag));
        tags.iter().all(has)
    });
    let reply = Reply::encoded(printed(call, instances, None).await?.into());
    call.with_peer_meta(reply.with_meta(&meta), &meta).await
}

/// `/v1/health/ingress/NAME`: the ingress gateways that expose a service.
pub(super) async fn ingress(call: Call) -> Result<Reply, Failure> {
    refuse_sameness_groups(&call)?;
    let service = call.named(MISSING_SERVICE)?;
    let query = query::IngressInstances { tenancy: call.tenancy()?, service };
    answered(&call, super::query_counters::OF_INGRESS, call.read_merged(query).await?).await
}

async fn instances_of(call: &Call, name: Str, connect: bool) -> Result<Reply, Failure> {
    let (scope, namespace) = call.scope().rows()?;
    let tags = call.params.all("tag").map(Str::from).collect();
    let read = call.read_merged(ServiceQuery { scope, namespace, name, connect, tags }).await?;
    answered(call, super::query_counters::of_health(connect), read).await
}

async fn answered(
    call: &Call,
    counted: super::query_counters::Counters,
    read: Read<Vec<CheckServiceNode>>,
) -> Result<Reply, Failure> {
    let Read { answer, meta } = read;
    super::query_counters::count(call, counted, answer.value());
    let print = async { printed(call, answer.value().clone(), call.near()?.as_ref()).await };
    let reply = call.shared_unless_near(answer.encodings(), "health", print).await?;
    call.with_peer_meta(reply.with_meta(&meta), &meta).await
}

async fn printed(
    call: &Call,
    mut instances: Vec<CheckServiceNode>,
    near: Option<&Near<'_>>,
) -> Result<Vec<u8>, Failure> {
    if let Some(near) = near {
        near.sort(&mut instances, |instance| &instance.node.node);
    }
    let (passing_only, wanted) = (call.flag("passing")?, call.node_meta());
    instances.retain(|instance| {
        wanted.matches(&instance.node.meta)
            && (!passing_only || instance.status() == CheckStatus::Passing)
    });
    let instances = call.filtered(instances, CHECK_SERVICE_NODE).await?;
    call.printed(&instances)
}

/// `/v1/health/node/NAME`
pub(super) async fn node(call: Call) -> Result<Reply, Failure> {
    let node = call.named("Missing node name")?;
    let (scope, namespace) = call.scope().listed_rows()?;
    let query = query::NodeChecks { scope, namespace, node };
    checks_reply(&call, call.read_telling(&query).await?).await
}

/// `/v1/health/checks/SERVICE`
pub(super) async fn checks(call: Call) -> Result<Reply, Failure> {
    let service = call.named(MISSING_SERVICE)?;
    let (scope, namespace) = call.scope().rows()?;
    let query = query::ServiceChecks { scope, namespace, service };
    checks_reply(&call, call.read_telling(&query).await?).await
}

/// `/v1/health/state/STATE`
pub(super) async fn state(call: Call) -> Result<Reply, Failure> {
    let state = call.named("Missing check state")?;
    let (scope, namespace) = call.scope().listed_rows()?;
    let query = query::ChecksInState { scope, namespace, state };
    checks_reply(&call, call.read_telling(&query).await?).await
}

async fn checks_reply(call: &Call, read: Read<Vec<Arc<HealthCheck>>>) -> Result<Reply, Failure> {
    let meta = read.meta.clone();
    let reply = if call.node_meta().is_empty() {
        let print = async {
            printed_checks(call, read.answer.value().clone(), call.near()?.as_ref()).await
        };
        call.shared_unless_near(read.answer.encodings(), "checks", print).await?
    } else {
        let (checks, _) = read.into_parts();
        let (checks, near) = (on_wanted_nodes(call, checks).await?, call.near()?);
        Reply::encoded(printed_checks(call, checks, near.as_ref()).await?.into())
    };
    call.with_peer_meta(reply.with_meta(&meta), &meta).await
}

/// Returns the checks whose node matches `?node-meta=`.
async fn on_wanted_nodes(
    call: &Call,
    mut checks: Vec<Arc<HealthCheck>>,
) -> Result<Vec<Arc<HealthCheck>>, Failure> {
    let (nodes, _) =
        call.read_now(&query::NodeList { scope: call.scope().catalog()? }).await?.into_parts();
    let wanted = call.node_meta();
    let nodes: BTreeSet<&str> =
        nodes.iter().filter(|node| wanted.matches(&node.meta)).map(|node| &*node.node).collect();
    checks.retain(|check| nodes.contains(&*check.node));
    Ok(checks)
}

async fn printed_checks(
    call: &Call,
    mut checks: Vec<Arc<HealthCheck>>,
    near: Option<&Near<'_>>,
) -> Result<Vec<u8>, Failure> {
    checks.sort_by(|a, b| key(a).cmp(&key(b)));
    if let Some(near) = near {
        near.sort(&mut checks, |check| &check.node);
    }
    call.printed(&call.filtered(checks, HEALTH_CHECK).await?)
}

fn key(check: &Arc<HealthCheck>) -> (&str, &str) {
    (&check.node, &check.check_id)
}

/// Rejects `?sameness-group=`. Ignoring it would look like a service without instances.
fn refuse_sameness_groups(call: &Call) -> Result<(), Failure> {
    let group = call.params.value("sg").or_else(|| call.params.value("sameness-group"));
    match (group, call.peer()) {
        (None, _) => Ok(()),
        (Some(group), "") => Err(Failure::internal(format!(
            "sameness groups are not supported by this version: {group:?}"
        ))),
        (Some(_), _) => {
            Err(Failure::bad_request("peer-name and sameness-group are mutually exclusive"))
        }
    }
}
