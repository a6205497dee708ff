//! `/api/multicluster/v2/exportedservices…`: manages exported services through the v2 resource API.

use http::{Method, StatusCode};
use model::{
    ServiceExport, Str, Tenancy,
    config_entry::{Consumer, EntryKind, ExportedServices},
};
use serde_json::{Map, Value, json};
use state::{
    Command, query,
    validation::{ValidationError, validate_resource_name},
};
use syntax::decoder::Fields;
use uuid::Uuid;

use super::config::references;
use crate::{call::Call, error::HttpError, response::reply::Reply};

const MISSING_NAME: &str = "resource.id.name is required";
/// The error message for a caller that lacks read permission on one of an export's services.
const PERMISSION_DENIED: &str =
    "Permission denied: exports need 'service:read' on every service that they name";

/// `GET /api/multicluster/v2/exportedservices?name_prefix=`
pub(super) async fn list(call: Call) -> Result<Reply, HttpError> {
    let name = call.params.get("name_prefix").into();
    let query = query::ServiceExportList {
        tenancy: call.scope().tenancy_for_list()?,
        name,
        is_exact: false,
    };
    let (exports, _) = call.read(&query).await?.into_parts();
    let resources: Vec<Value> = exports.iter().map(|export| to_resource(export)).collect();
    call.json(&json!({"resources": resources}))
}

/// `GET`, `PUT`, `DELETE /api/multicluster/v2/exportedservices/NAME?version=`
pub(super) async fn by_name(call: Call) -> Result<Reply, HttpError> {
    let name = call.required_suffix(MISSING_NAME)?;
    match call.method {
        Method::PUT => put(&call, name).await,
        Method::DELETE => delete(&call).await,
        _ => get(&call, name).await,
    }
}

async fn get(call: &Call, name: Str) -> Result<Reply, HttpError> {
    let query = query::ServiceExportList { tenancy: call.tenancy()?, name, is_exact: true };
    let (exports, meta) = call.read(&query).await?.into_parts();
    match exports.first() {
        Some(export) => call.json(&to_resource(export)),
        None if meta.filtered_by_acls => {
            Err(HttpError::new(StatusCode::FORBIDDEN, PERMISSION_DENIED))
        }
        None => Err(HttpError::not_found("resource not found")),
    }
}

/// Returns the command of a `PUT` or a `DELETE`, without applying it.
pub(super) fn plan(call: &Call) -> Result<Command, HttpError> {
    let name = call.required_suffix(MISSING_NAME)?;
    call.require_datacenter()?;
    if call.method == Method::DELETE {
        let cas = call.number_param("version")?;
        return Ok(Command::ServiceExportDelete { tenancy: call.tenancy()?, name, cas });
    }
    let invalid = |error: ValidationError| HttpError::bad_request(error.to_string());
    // An invalid name is reported in preference to an undecodable body.
    validate_resource_name(&name).map_err(invalid)?;
    let tenancy = call.tenancy()?;
    let read = |fields: &mut Fields<'_, '_>| ServiceExport::read(fields, &tenancy, name.clone());
    let mut export = call.decode_body("Request body didn't follow the resource schema: ", read)?;
    export.uid = Uuid::new_v4().to_string().into();
    export.generation = Uuid::new_v4().to_string().into();
    let mut command = Command::ServiceExportPut { export, cas: call.number_param("version")? };
    command.validate(None).map_err(invalid)?;
    Ok(command)
}

async fn put(call: &Call, name: Str) -> Result<Reply, HttpError> {
    let command = plan(call)?;
    let referenced = references::of_command(&command);
    apply_versioned_command(call, command).await?;
    let reply = warn_if_overridden(call, &call.tenancy()?.partition, get(call, name).await?).await;
    Ok(Box::pin(references::warn(call, referenced, reply)).await)
}

async fn delete(call: &Call) -> Result<Reply, HttpError> {
    apply_versioned_command(call, plan(call)?).await?;
    let reply = Reply::from_status(StatusCode::NO_CONTENT);
    Ok(warn_if_overridden(call, &call.tenancy()?.partition, reply).await)
}

/// Adds a warning if a user's `exported-services` entry keeps the resources from taking effect.
/// That is no error, because a move to the resources writes them before it marks the entry.
async fn warn_if_overridden(call: &Call, partition: &Str, reply: Reply) -> Reply {
    let query = query::ConfigEntryGet {
        tenancy: Tenancy::of_partition(partition),
        kind: ExportedServices::KIND.into(),
        name: partition.clone(),
    };
    let Ok(result) = call.read_non_blocking(&query).await else { return reply };
    let (entry, _) = result.into_parts();
    if entry.as_deref().and_then(ExportedServices::of).is_none_or(ServiceExport::is_managed) {
        return reply;
    }
    reply.with_warning(
        "no export has changed, because the exported-services entry is not generated from these \
         resources; change that entry",
    )
}

async fn apply_versioned_command(call: &Call, command: Command) -> Result<(), HttpError> {
    if call.apply_command(command).await?.is_success() {
        return Ok(());
    }
    let text = "version mismatch: the resource has changed; read it again and retry";
    Err(HttpError::new(StatusCode::CONFLICT, text))
}

/// Converts an export to Consul's v2 resource JSON. The resource's `version` is the export's modify
/// index.
fn to_resource(export: &ServiceExport) -> Value {
    let consumer = |Consumer { peer, partition, .. }: &Consumer| {
        if partition.is_empty() { json!({"peer": peer}) } else { json!({"partition": partition}) }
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
