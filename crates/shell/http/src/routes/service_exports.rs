//! `/api/multicluster/v2/exportedservices…`: exports as resources of the v2 API.

use http::{Method, StatusCode};
use model::{ServiceExport, Str, config_entry::Consumer};
use serde_json::{Map, Value, json};
use state::{Command, query};
use syntax::decoder::Fields;
use uuid::Uuid;

use crate::{call::Call, error::Failure, response::reply::Reply};

/// The error for a caller that cannot read all services of an export.
const UNREADABLE: &str =
    "Permission denied: exports need 'service:read' on every service that they name";

/// `GET /api/multicluster/v2/exportedservices?name_prefix=`
pub(super) async fn list(call: Call) -> Result<Reply, Failure> {
    let name = call.params.get("name_prefix").into();
    let query =
        query::ServiceExportList { tenancy: call.scope().listed_tenancy()?, name, is_exact: false };
    let (exports, _) = call.read(&query).await?.into_parts();
    let resources: Vec<Value> = exports.iter().map(|export| printed(export)).collect();
    call.json(&json!({"resources": resources}))
}

/// `GET`, `PUT`, `DELETE /api/multicluster/v2/exportedservices/NAME?version=`
pub(super) async fn one(call: Call) -> Result<Reply, Failure> {
    let name = call.named("resource.id.name is required")?;
    match call.method {
        Method::PUT => put(&call, name).await,
        Method::DELETE => delete(&call, name).await,
        _ => get(&call, name).await,
    }
}

async fn get(call: &Call, name: Str) -> Result<Reply, Failure> {
    let query = query::ServiceExportList { tenancy: call.tenancy()?, name, is_exact: true };
    let (exports, meta) = call.read(&query).await?.into_parts();
    match exports.first() {
        Some(export) => call.json(&printed(export)),
        None if meta.is_cut => Err(Failure::new(StatusCode::FORBIDDEN, UNREADABLE)),
        None => Err(Failure::not_found("resource not found")),
    }
}

async fn put(call: &Call, name: Str) -> Result<Reply, Failure> {
    call.require_datacenter()?;
    if !is_resource_name(&name) {
        return Err(Failure::bad_request(format!(
            "resource.id.name invalid: a resource name must consist of lower case alphanumeric characters or '-', must start and end with an alphanumeric character and be less than 64 characters, got: {:?}",
            &*name
        )));
    }
    let tenancy = call.tenancy()?;
    let read = |fields: &mut Fields<'_, '_>| ServiceExport::read(fields, &tenancy, name.clone());
    let mut export = call.decode("Request body didn't follow the resource schema: ", read)?;
    if let Some(problem) = export.problem() {
        return Err(Failure::bad_request(problem));
    }
    export.uid = Uuid::new_v4().to_string().into();
    export.generation = Uuid::new_v4().to_string().into();
    let command = Command::ServiceExportPut { export, cas: call.number("version")? };
    written(call, command).await?;
    get(call, name).await
}

/// Returns `true` if `name` is a valid v2 resource name, which is stricter than other names.
fn is_resource_name(name: &str) -> bool {
    let is_plain = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-';
    name.len() < 64 && name.bytes().all(is_plain) && !name.starts_with('-') && !name.ends_with('-')
}

async fn delete(call: &Call, name: Str) -> Result<Reply, Failure> {
    call.require_datacenter()?;
    let cas = call.number("version")?;
    written(call, Command::ServiceExportDelete { tenancy: call.tenancy()?, name, cas }).await?;
    Ok(Reply::bare(StatusCode::NO_CONTENT))
}

async fn written(call: &Call, command: Command) -> Result<(), Failure> {
    if call.command(command).await?.is_done() {
        return Ok(());
    }
    let text = "the stored version differs from the requested one; read the resource again";
    Err(Failure::new(StatusCode::CONFLICT, text))
}

/// Converts an export to Consul's resource JSON. The version is its modify index.
fn printed(export: &ServiceExport) -> Value {
    let consumer = |Consumer { peer, partition }: &Consumer| match partition.is_empty() {
        true => json!({"peer": peer}),
        false => json!({"partition": partition}),
    };
    let mut data = Map::new();
    data.insert("services".to_owned(), json!(export.services));
    if !export.consumers.is_empty() {
        let consumers: Vec<Value> = export.consumers.iter().map(consumer).collect();
        data.insert("consumers".to_owned(), consumers.into());
    }
    let kind = json!({"group": "multicluster", "groupVersion": "v2", "kind": "ExportedServices"});
    let tenancy = json!({"partition": export.partition, "namespace": export.namespace});
    let mut resource = json!({
        "data": data,
        "generation": export.generation,
        "id": {"name": export.name, "tenancy": tenancy, "type": kind, "uid": export.uid},
        "version": export.modify_index.to_string(),
    });
    if !export.metadata.is_empty() {
        resource["metadata"] = json!(export.metadata);
    }
    resource
}
