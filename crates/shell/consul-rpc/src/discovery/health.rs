//! `Health.*`.

use std::{collections::BTreeSet, sync::Arc};

use consul_format::{GoValue, encode, go};
use http_api::catalog_logic::{INGRESS_COUNTERS, count_lookup, health_counters};
use model::{
    CheckServiceNode, CheckStatus, HealthCheck, ServiceName, Tenancy,
    catalog::selectors::{CHECK_SERVICE_NODE, HEALTH_CHECK},
    tenancy::default_name,
};
use server::QueryResult;
use state::query::{self, MergeCentralConfig};

use super::{
    request::param,
    rows,
    selection::{Selection, service_query},
};
use crate::{
    call::Call,
    error::Error,
    reply::{Meta, Reply},
};

pub(super) async fn service_nodes(call: &Call) -> Result<Reply, Error> {
    let body = call.body();
    let selection = Selection::read(&body)?;
    let query = service_query(&body)?;
    let is_ingress = body.flag("Ingress") && !query.connect;
    // The filter type selects the worst status to return, and the key of the cached encoding.
    let (worst, cache_key) = match body.unsigned("HealthFilterType") {
        0 => (CheckStatus::Maintenance, "consul-all"),
        1 => (CheckStatus::Warning, "consul-healthy"),
        _ => (CheckStatus::Passing, "consul-passing"),
    };
    drop(body);
    // The rare paths are boxed to keep the futures of blocking queries small.
    let (meta, instances) = if is_ingress {
        Box::pin(ingress_instances(call, &selection, query.name)).await?
    } else {
        let counters = health_counters(query.connect);
        let query = query::ServiceInstances(query);
        let read = if selection.merge_central_config {
            call.read(&MergeCentralConfig(query)).await?
        } else {
            call.read(&query).await?
        };
        count_lookup(&call.agent, counters, read.result.value().len());
        if selection.is_plain() {
            return Ok(Reply::cached(&read, "Nodes", cache_key, |all| encode_up_to(worst, all)));
        }
        (Meta::from(&read), read.result.value().to_vec())
    };
    let instances = Box::pin(select_instances(call, &selection, instances)).await?;
    Ok(Reply::read(meta, go! { "Nodes": encode_up_to(worst, &instances) }))
}

async fn ingress_instances(
    call: &Call,
    selection: &Selection<'_>,
    service: ServiceName,
) -> Result<(Meta, Vec<CheckServiceNode>), Error> {
    let query = query::IngressInstances { tenancy: Tenancy::default(), service };
    let read = if selection.merge_central_config {
        call.read(&MergeCentralConfig(query)).await?
    } else {
        call.read(&query).await?
    };
    count_lookup(&call.agent, INGRESS_COUNTERS, read.result.value().len());
    Ok((Meta::from(&read), read.result.into_value()))
}

async fn select_instances(
    call: &Call,
    selection: &Selection<'_>,
    mut instances: Vec<CheckServiceNode>,
) -> Result<Vec<CheckServiceNode>, Error> {
    instances.retain(|row| selection.matches(&row.node));
    let mut instances = call.filter(instances, CHECK_SERVICE_NODE).await?;
    selection.sort(call, &mut instances, |row| &row.node.node).await?;
    Ok(instances)
}

fn encode_up_to<'i>(
    worst: CheckStatus,
    instances: impl IntoIterator<Item = &'i CheckServiceNode>,
) -> GoValue {
    let selected = instances.into_iter().filter(|row| row.status() <= worst);
    GoValue::list(selected.map(encode::check_service_node))
}

pub(super) async fn node_checks(call: &Call) -> Result<Reply, Error> {
    let scope = Selection::of(call)?.scope;
    let query = query::NodeChecks { scope, namespace: default_name(), node: param(call, "Node")? };
    Box::pin(checks_reply(call, call.read(&query).await?)).await
}

pub(super) async fn service_checks(call: &Call) -> Result<Reply, Error> {
    let scope = Selection::of(call)?.scope;
    let service = param(call, "ServiceName")?;
    let query = query::ServiceChecks { scope, namespace: default_name(), service };
    Box::pin(checks_reply(call, call.read(&query).await?)).await
}

pub(super) async fn checks_in_state(call: &Call) -> Result<Reply, Error> {
    let scope = Selection::of(call)?.scope;
    let state = param(call, "State")?;
    let query = query::ChecksInState { scope, namespace: default_name(), state };
    Box::pin(checks_reply(call, call.read(&query).await?)).await
}

async fn checks_reply(
    call: &Call,
    read: QueryResult<Vec<Arc<HealthCheck>>>,
) -> Result<Reply, Error> {
    let selection = Selection::of(call)?;
    let mut checks = read.result.value().clone();
    if !selection.node_meta.is_empty() {
        let nodes = call.read_now(&query::NodeList { scope: selection.scope.clone() }).await?;
        let matching = nodes.result.value().iter().filter(|node| selection.matches(node));
        let names: BTreeSet<_> = matching.map(|node| node.node.key()).collect();
        checks.retain(|check| names.contains(&*check.node.key()));
    }
    checks.sort_by(|a, b| (&a.node, &a.check_id).cmp(&(&b.node, &b.check_id)));
    let mut checks = call.filter(checks, HEALTH_CHECK).await?;
    selection.sort(call, &mut checks, |check| &check.node).await?;
    let checks = GoValue::list(checks.iter().map(|check| rows::check_as_sent(check)));
    Ok(Reply::read(&read, go! { "HealthChecks": checks }))
}
