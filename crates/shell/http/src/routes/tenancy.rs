//! `/v1/partition…` and `/v1/namespace…`: creating, reading and deleting partitions and namespaces.

use std::sync::Arc;

use http::{Method, StatusCode};
use model::{Namespace, Partition, Str, Tenancy};
use serde::Serialize;
use server::RpcQuery;
use state::{Command, Refusal, query};

use crate::{
    call::Call,
    error::Failure,
    request::decode::{UNDECODABLE, tenancy},
    response::{meta::Meta, reply::Reply},
};

/// `GET /v1/partitions`
pub(super) async fn partitions(call: Call) -> Result<Reply, Failure> {
    let (partitions, meta) = call.read(&query::PartitionList).await?.into_parts();
    Ok(call.json(&partitions)?.with_meta(&meta))
}

/// `PUT /v1/partition`: creates a partition, and fails if it already exists.
pub(super) async fn create_partition(call: Call) -> Result<Reply, Failure> {
    let partition = call.decode(UNDECODABLE, tenancy::partition)?;
    put_partition(&call, partition, true).await
}

/// `GET`, `PUT`, `DELETE /v1/partition/NAME`
pub(super) async fn partition(call: Call) -> Result<Reply, Failure> {
    let name = named(&call, "Missing partition name")?;
    match call.method {
        Method::PUT => {
            let partition = call.decode(UNDECODABLE, tenancy::partition)?;
            let name = agreed(&name, &partition.name)?;
            put_partition(&call, Partition { name, ..partition }, false).await
        }
        Method::DELETE => written(&call, Command::PartitionDelete { name }).await,
        _ => {
            let (found, meta) = call.read(&query::PartitionGet { name }).await?.into_parts();
            one(&call, found, &meta)
        }
    }
}

async fn put_partition(call: &Call, partition: Partition, create: bool) -> Result<Reply, Failure> {
    partition.validate().map_err(|error| Failure::bad_request(error.to_string()))?;
    let query = query::PartitionGet { name: partition.name.clone() };
    written(call, Command::PartitionPut { partition, create }).await?;
    let (found, meta) = stored(call, &query).await?.into_parts();
    one(call, found, &meta)
}

/// `GET /v1/namespaces`
pub(super) async fn namespaces(call: Call) -> Result<Reply, Failure> {
    let query = query::NamespaceList { partition: call.partition()? };
    let (namespaces, meta) = call.read(&query).await?.into_parts();
    Ok(call.json(&namespaces)?.with_meta(&meta))
}

/// `PUT /v1/namespace`: creates a namespace, and fails if it already exists.
pub(super) async fn create_namespace(call: Call) -> Result<Reply, Failure> {
    let namespace = call.decode(UNDECODABLE, tenancy::namespace)?;
    put_namespace(&call, namespace, true).await
}

/// `GET`, `PUT`, `DELETE /v1/namespace/NAME`
pub(super) async fn namespace(call: Call) -> Result<Reply, Failure> {
    let name = named(&call, "Missing namespace name")?;
    if call.method == Method::PUT {
        let namespace = call.decode(UNDECODABLE, tenancy::namespace)?;
        let name = agreed(&name, &namespace.name)?;
        return put_namespace(&call, Namespace { name, ..namespace }, false).await;
    }
    let tenancy = Tenancy { partition: call.partition()?, namespace: name };
    if call.method == Method::DELETE {
        return written(&call, Command::NamespaceDelete { tenancy }).await;
    }
    let (found, meta) = call.read(&query::NamespaceGet { tenancy }).await?.into_parts();
    one(&call, found, &meta)
}

async fn put_namespace(call: &Call, namespace: Namespace, create: bool) -> Result<Reply, Failure> {
    let partition = call.scope().partition_with(&namespace.partition)?;
    let namespace = Namespace { partition: partition.clone(), ..namespace };
    namespace.validate().map_err(|error| Failure::bad_request(error.to_string()))?;
    if let Some(problem) = namespace.acl_problem() {
        return Err(Failure::bad_request(problem));
    }
    let query =
        query::NamespaceGet { tenancy: Tenancy { partition, namespace: namespace.name.clone() } };
    written(call, Command::NamespacePut { namespace, create }).await?;
    let (found, meta) = stored(call, &query).await?.into_parts();
    one(call, found, &meta)
}

/// Reads an object back from the leader after a write.
async fn stored<Q: RpcQuery>(
    call: &Call,
    query: &Q,
) -> Result<crate::call::read::Read<Q::Output>, Failure> {
    call.ask(query, call.read_request()?.by_leader().at_once()).await
}

/// Responds with the object, or an empty 404.
fn one<T: Serialize>(call: &Call, found: Option<Arc<T>>, meta: &Meta) -> Result<Reply, Failure> {
    let reply = match &found {
        Some(row) => call.json(row)?,
        None => Reply::bare(StatusCode::NOT_FOUND),
    };
    Ok(reply.with_meta(meta))
}

fn named(call: &Call, missing: &str) -> Result<Str, Failure> {
    Ok(call.named(missing)?.to_lowercase().into())
}

/// Returns the name from the path, which the body may repeat but not contradict.
fn agreed(path: &Str, body: &Str) -> Result<Str, Failure> {
    if body.is_empty() || body == path {
        return Ok(path.clone());
    }
    Err(Failure::bad_request(format!("Name of the body is {body:?}, but that of the URL {path:?}")))
}

/// Applies a command. A rejection by the store is a client error, and maps to 400.
async fn written(call: &Call, command: Command) -> Result<Reply, Failure> {
    call.require_datacenter()?;
    match call.command(command).await {
        Ok(_) => Ok(Reply::done()),
        Err(server::RpcError::Rejected(refusal)) => Err(refused(&refusal)),
        Err(error) => Err(error.into()),
    }
}

fn refused(refusal: &Refusal) -> Failure {
    Failure::bad_request(refusal.to_string())
}
