//! `/v1/partition…` and `/v1/namespace…`: creating, reading and deleting partitions and namespaces.

use std::sync::Arc;

use http::{Method, StatusCode};
use model::{Namespace, Partition, Str, Tenancy};
use serde::Serialize;
use server::RpcQuery;
use state::{Command, query};

use super::config::references;
use crate::{
    call::Call,
    error::HttpError,
    request::decode::{DECODE_FAILED, tenancy},
    response::{meta::Meta, reply::Reply},
};

const WITHDRAW_EXPORTS: &str =
    "to prevent that, remove the name from their exported-services and sameness-group entries";

/// `GET /v1/partitions`
pub(super) async fn list_partitions(call: Call) -> Result<Reply, HttpError> {
    let (partitions, meta) = call.read(&query::PartitionList).await?.into_parts();
    Ok(call.json(&partitions)?.with_meta(&meta))
}

/// `PUT /v1/partition`: creates a partition, and fails if it already exists.
pub(super) async fn create_partition(call: Call) -> Result<Reply, HttpError> {
    let partition = call.decode_body(DECODE_FAILED, tenancy::read_partition)?;
    put_partition(&call, partition, true).await
}

/// `GET`, `PUT`, `DELETE /v1/partition/NAME`
pub(super) async fn partition(call: Call) -> Result<Reply, HttpError> {
    let name = name_from_path(&call, "Missing partition name")?;
    match call.method {
        Method::PUT => {
            let partition = call.decode_body(DECODE_FAILED, tenancy::read_partition)?;
            let name = require_matching_name(&name, &partition.name)?;
            put_partition(&call, Partition { name, ..partition }, false).await
        }
        Method::DELETE => delete_partition(&call, name).await,
        _ => {
            let (found, meta) = call.read(&query::PartitionGet { name }).await?.into_parts();
            object_or_404(&call, found, &meta)
        }
    }
}

async fn put_partition(
    call: &Call,
    partition: Partition,
    create: bool,
) -> Result<Reply, HttpError> {
    let query = query::PartitionGet { name: partition.name.clone() };
    apply_and_reply(call, Command::PartitionPut { partition, create }).await?;
    let (found, meta) = read_after_write(call, &query).await?.into_parts();
    // An update also creates an absent partition.
    let is_new = found.as_ref().is_some_and(|it| it.create_index == it.modify_index);
    let reply = object_or_404(call, found, &meta)?;
    let exporters = if is_new { references::exporters_to(call, &query.name).await } else { None };
    let Some(exporters) = exporters else { return Ok(reply) };
    Ok(reply.with_warning(&format!(
        "these partitions already export services to the name {:?}, which its tokens can now read: {exporters}; {WITHDRAW_EXPORTS}",
        query.name
    )))
}

async fn delete_partition(call: &Call, name: Str) -> Result<Reply, HttpError> {
    let reply = apply_and_reply(call, Command::PartitionDelete { name: name.clone() }).await?;
    let Some(exporters) = references::exporters_to(call, &name).await else { return Ok(reply) };
    Ok(reply.with_warning(&format!(
        "these partitions still export services to the name {name:?}, which the next partition of that name can read: {exporters}; {WITHDRAW_EXPORTS}"
    )))
}

/// `GET /v1/namespaces`
pub(super) async fn list_namespaces(call: Call) -> Result<Reply, HttpError> {
    let query = query::NamespaceList { partition: call.partition()? };
    let (namespaces, meta) = call.read(&query).await?.into_parts();
    Ok(call.json(&namespaces)?.with_meta(&meta))
}

/// `PUT /v1/namespace`: creates a namespace, and fails if it already exists.
pub(super) async fn create_namespace(call: Call) -> Result<Reply, HttpError> {
    let namespace = call.decode_body(DECODE_FAILED, tenancy::read_namespace)?;
    put_namespace(&call, namespace, true).await
}

/// `GET`, `PUT`, `DELETE /v1/namespace/NAME`
pub(super) async fn namespace(call: Call) -> Result<Reply, HttpError> {
    let name = name_from_path(&call, "Missing namespace name")?;
    if call.method == Method::PUT {
        let namespace = call.decode_body(DECODE_FAILED, tenancy::read_namespace)?;
        let name = require_matching_name(&name, &namespace.name)?;
        return put_namespace(&call, Namespace { name, ..namespace }, false).await;
    }
    let tenancy = Tenancy { partition: call.partition()?, namespace: name };
    if call.method == Method::DELETE {
        return apply_and_reply(&call, Command::NamespaceDelete { tenancy }).await;
    }
    let (found, meta) = call.read(&query::NamespaceGet { tenancy }).await?.into_parts();
    object_or_404(&call, found, &meta)
}

async fn put_namespace(
    call: &Call,
    namespace: Namespace,
    create: bool,
) -> Result<Reply, HttpError> {
    let partition = call.scope().partition_with_body(&namespace.partition)?;
    let namespace = Namespace { partition: partition.clone(), ..namespace };
    let query =
        query::NamespaceGet { tenancy: Tenancy { partition, namespace: namespace.name.clone() } };
    apply_and_reply(call, Command::NamespacePut { namespace, create }).await?;
    let (found, meta) = read_after_write(call, &query).await?.into_parts();
    object_or_404(call, found, &meta)
}

/// Reads an object back from the leader after a write.
async fn read_after_write<Q: RpcQuery>(
    call: &Call,
    query: &Q,
) -> Result<crate::call::read::ReadResult<Q::Output>, HttpError> {
    call.query(query, call.read_options()?.on_leader().non_blocking()).await
}

/// Responds with the object as JSON, or with an empty 404 if it was not found.
fn object_or_404<T: Serialize>(
    call: &Call,
    found: Option<Arc<T>>,
    meta: &Meta,
) -> Result<Reply, HttpError> {
    let reply = match &found {
        Some(row) => call.json(row)?,
        None => Reply::from_status(StatusCode::NOT_FOUND),
    };
    Ok(reply.with_meta(meta))
}

fn name_from_path(call: &Call, missing: &str) -> Result<Str, HttpError> {
    Ok(call.required_suffix(missing)?.to_lowercase().into())
}

/// Returns the name from the URL path. Fails if the body has a different, non-empty name.
fn require_matching_name(path: &Str, body: &Str) -> Result<Str, HttpError> {
    if body.is_empty() || body == path {
        return Ok(path.clone());
    }
    Err(HttpError::bad_request(format!(
        "Name is {body:?} in the request body but {path:?} in the URL"
    )))
}

/// Returns the fix for a write to a namespace outside the token's partition. The token does not
/// supply that partition, because namespaces are read without a permission.
fn partition_hint(call: &Call, command: &Command) -> Option<String> {
    let partition = match command {
        Command::NamespacePut { namespace, .. } => &namespace.partition,
        Command::NamespaceDelete { tenancy } => &tenancy.partition,
        _ => return None,
    };
    let own = &call.tenancy_source.as_ref()?.token()?.partition;
    (own != partition).then(|| {
        format!("; for the token's own partition, use -partition {own} or ?partition={own}")
    })
}

/// Applies a command. An invalid command and a rejection by the store are client errors, and map to
/// 400.
async fn apply_and_reply(call: &Call, mut command: Command) -> Result<Reply, HttpError> {
    command.validate(None).map_err(|error| HttpError::bad_request(error.to_string()))?;
    call.require_datacenter()?;
    let hint = partition_hint(call, &command).unwrap_or_default();
    match call.apply_command(command).await {
        Ok(_) => Ok(Reply::empty_ok()),
        Err(server::RpcError::Rejected(error)) => Err(HttpError::bad_request(error.to_string())),
        Err(server::RpcError::PermissionDenied(message)) => {
            Err(server::RpcError::PermissionDenied(message + &hint).into())
        }
        Err(error) => Err(error.into()),
    }
}
