//! `PreparedQuery.*`.

use consul_format::{GoValue, encode, go};
use http_api::catalog_logic::{PreparedQueryView, read_prepared_query};
use model::{PreparedQuery, sanitize_name, tenancy::default_name};
use server::SetPreparedQuery;
use state::{Command, ExecuteRequest, query};

use super::{
    request::{param, text},
    rows::read_json,
};
use crate::{call::Call, error::Error, reply::Reply};

pub(super) async fn apply(call: &Call) -> Result<Reply, Error> {
    let body = call.body();
    let sent = body.field("Query");
    let id = text(sent, "ID")?;
    match (body.text("Op"), id.is_empty()) {
        ("create", true) | ("update", false) => {
            let query = read_json(&sent.json().unwrap_or_default(), read_prepared_query)?;
            let query = PreparedQuery { partition: default_name(), ..query };
            Ok(Reply::value(call.operate(SetPreparedQuery(query)).await?))
        }
        ("create", false) => Err("ID must be empty when creating a new prepared query".into()),
        ("update", true) => Err("Must provide ID".into()),
        ("delete", _) => {
            let command = Command::PreparedQueryDelete { partition: default_name(), id: id.into() };
            call.command(command).await?;
            Ok(Reply::value(id))
        }
        (other, _) => {
            Err(format!("Unknown prepared query operation: {}", sanitize_name(other)).into())
        }
    }
}

pub(super) async fn get(call: &Call) -> Result<Reply, Error> {
    let query = query::PreparedQueryGet { partition: default_name(), id: param(call, "QueryID")? };
    // Read without blocking first, because a missing query must fail at once, also in a blocking
    // request.
    let mut read = call.read_now(&query).await?;
    if read.result.value().is_ok() && call.options.min_index > 0 {
        read = call.read(&query).await?;
    }
    let found = read.result.value().as_ref().map_err(ToString::to_string)?;
    Ok(Reply::read(&read, go! { "Queries": vec![encode_query(found)] }))
}

pub(super) async fn list(call: &Call) -> Result<Reply, Error> {
    let read = call.read(&query::PreparedQueryList { partition: default_name() }).await?;
    let queries = GoValue::list(read.result.value().iter().map(|query| encode_query(query)));
    Ok(Reply::read(&read, go! { "Queries": queries }))
}

fn encode_query(query: &PreparedQuery) -> GoValue {
    GoValue::of(&PreparedQueryView::from(query))
}

pub(super) async fn explain(call: &Call) -> Result<Reply, Error> {
    let name = param(call, "QueryIDOrName")?;
    let read =
        call.read_now(&query::PreparedQueryResolve { partition: default_name(), name }).await?;
    let found = read.result.value().as_ref().map_err(ToString::to_string)?;
    Ok(Reply::read(&read, go! { "Query": GoValue::of(&PreparedQueryView::explained(found)) }))
}

pub(super) async fn execute(call: &Call) -> Result<Reply, Error> {
    let body = call.body();
    let source = body.field("Source");
    let execution = ExecuteRequest {
        partition: default_name(),
        query: text(&body, "QueryIDOrName")?.into(),
        limit: usize::try_from(body.unsigned("Limit")).unwrap_or_default(),
        connect: body.flag("Connect"),
        near: source.text("Node").into(),
        agent: body.field("Agent").text("Node").into(),
        address: source.text("Ip").parse().ok(),
        seed: rand::random(),
        tracks_all_targets: false,
        aliases: call.agent.startup_config().datacenter_aliases.clone(),
    };
    // Agents poll this method and expect it not to block.
    let read = call.read_now(&execution).await?;
    let executed = read.result.value().as_ref().map_err(ToString::to_string)?;
    let datacenter = if executed.scope.is_local() { &**call.datacenter() } else { "" };
    let fields = go! {
        "Service": &*executed.service,
        "Nodes": GoValue::list(executed.nodes.iter().map(encode::check_service_node)),
        "DNS": go! { "TTL": &executed.ttl },
        "Datacenter": datacenter,
        "PeerName": &*executed.scope.peer,
        "Failovers": executed.failovers
    };
    Ok(Reply::read(&read, fields))
}
