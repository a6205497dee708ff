//! `POST /v1/internal/acl/authorize`: checks the caller's permissions, so that a UI can show only
//! the allowed actions.

use model::{
    Caller, Str, Tenancy,
    acl::{Access, Permission, Required, Resource},
};
use serde::Serialize;
use serde_json::Value;
use server::{ClusterClient, RpcError};
use syntax::decoder::{self, Fields};

use super::require_acls_enabled;
use crate::{call::Call, error::HttpError, request::body, response::reply::Reply};

/// Maximum number of permissions per request.
const MAX_AUTHORIZATIONS: usize = 64;
const DECODE_FAILED: &str = "Failed to decode request body: ";

const RESOURCES: [Resource; 13] = [
    Resource::Acl,
    Resource::Agent,
    Resource::Event,
    Resource::Intention,
    Resource::Key,
    Resource::Keyring,
    Resource::Mesh,
    Resource::Node,
    Resource::Operator,
    Resource::Peering,
    Resource::Query,
    Resource::Service,
    Resource::Session,
];

/// A requested permission check and its result.
#[derive(Debug, Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct PermissionCheck {
    resource: Str,
    #[serde(skip_serializing_if = "str::is_empty")]
    segment: Str,
    access: Str,
    allow: bool,
}

pub(crate) async fn authorize(call: Call) -> Result<Reply, HttpError> {
    require_acls_enabled(&call)?;
    let undecodable = |error| HttpError::decode_failed(DECODE_FAILED, &error);
    let json = body::parse(call.body_bytes()?).map_err(undecodable)?;
    call.json(&check_permissions(call.cluster(), &call.caller, &json, &call.tenancy()?)?)
}

/// Decides each of the permissions that the array `json` lists.
pub fn check_permissions(
    cluster: &ClusterClient,
    caller: &Caller,
    json: &Value,
    request_tenancy: &Tenancy,
) -> Result<Vec<PermissionCheck>, HttpError> {
    let rows = json.as_array().map_or(&[][..], Vec::as_slice);
    if rows.len() > MAX_AUTHORIZATIONS {
        let text =
            format!("Refusing to process more than {MAX_AUTHORIZATIONS} authorizations at once");
        return Err(HttpError::bad_request(text));
    }
    let requested: Vec<(PermissionCheck, Required)> = rows
        .iter()
        .map(|row| parse_permission_check(row, request_tenancy))
        .collect::<Result<_, _>>()?;
    let mut results = Vec::with_capacity(requested.len());
    for (requested, required) in requested {
        let allow = match cluster.require(caller, &required) {
            Ok(()) => true,
            Err(RpcError::PermissionDenied(_)) => false,
            // An unknown token fails the whole request.
            Err(error) => return Err(error.into()),
        };
        results.push(PermissionCheck { allow, ..requested });
    }
    Ok(results)
}

fn parse_permission_check(
    row: &Value,
    request_tenancy: &Tenancy,
) -> Result<(PermissionCheck, Required), HttpError> {
    let read = |fields: &mut Fields<'_, '_>| {
        let check = PermissionCheck {
            resource: fields.text("Resource"),
            segment: fields.text("Segment"),
            access: fields.text("Access"),
            allow: false,
        };
        (check, fields.text("Partition"), fields.text("Namespace"))
    };
    let (check, partition, namespace) = decoder::decode(row, read)
        .map_err(|problem| HttpError::decode_failed(DECODE_FAILED, &problem))?;
    let or_default = |name: Str, request_tenancy: &Str| {
        if name.is_empty() { request_tenancy.clone() } else { name }
    };
    let tenancy = Tenancy {
        partition: or_default(partition, &request_tenancy.partition),
        namespace: or_default(namespace, &request_tenancy.namespace),
    };
    let PermissionCheck { resource: resource_name, segment, access, .. } = &check;
    let resource = RESOURCES.into_iter().find(|resource| *resource.as_str() == **resource_name);
    let resource = resource.ok_or_else(|| {
        HttpError::bad_request(format!("Invalid ACL resource requested: {resource_name:?}"))
    })?;
    let level = match (&**access, resource) {
        ("read", _) => Access::Read,
        ("write", _) | ("write-prefix", Resource::Key) => Access::Write,
        ("list", Resource::Key) => Access::List,
        _ => {
            let text = format!("Invalid access level for {resource_name} resource: {access}");
            return Err(HttpError::bad_request(text));
        }
    };
    let required = match resource {
        Resource::Acl
        | Resource::Keyring
        | Resource::Mesh
        | Resource::Operator
        | Resource::Peering => Permission::unnamed(resource, level, &tenancy),
        _ if &**access == "write-prefix" => {
            Permission::prefixed(resource, level, &tenancy, segment)
        }
        _ => Permission::named(resource, level, &tenancy, segment),
    };
    Ok((check, required))
}
