//! `POST /v1/internal/acl/authorize`: tests the caller's permissions, so that a UI can show only
//! the allowed actions.

use model::{
    Str, Tenancy,
    acl::{Access, Required, Resource, Right},
};
use serde::Serialize;
use serde_json::Value;
use server::RpcError;
use syntax::decoder::{self, Fields};

use super::require_acl;
use crate::{call::Call, error::Failure, request::body, response::reply::Reply};

/// Maximum number of permissions per request.
const MOST: usize = 64;
const UNDECODABLE: &str = "Failed to decode request body: ";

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

/// A permission to test, and the outcome.
#[derive(Debug, Serialize)]
#[serde(rename_all = "PascalCase")]
struct Asked {
    resource: Str,
    #[serde(skip_serializing_if = "str::is_empty")]
    segment: Str,
    access: Str,
    allow: bool,
}

pub(crate) async fn authorize(call: Call) -> Result<Reply, Failure> {
    require_acl(&call)?;
    let undecodable = |error| Failure::undecodable(UNDECODABLE, &error);
    let typed = body::parse(call.bytes()?).map_err(undecodable)?;
    let rows = typed.as_array().map_or(&[][..], Vec::as_slice);
    if rows.len() > MOST {
        let text = format!("Refusing to process more than {MOST} authorizations at once");
        return Err(Failure::bad_request(text));
    }
    let own = call.tenancy()?;
    let asked: Vec<(Asked, Required)> =
        rows.iter().map(|row| read(row, &own)).collect::<Result<_, _>>()?;
    let mut answers = Vec::with_capacity(asked.len());
    for (asked, required) in asked {
        let allow = match call.cluster().require(&call.caller, &required) {
            Ok(()) => true,
            Err(RpcError::PermissionDenied(_)) => false,
            // An unknown token fails the whole request.
            Err(error) => return Err(error.into()),
        };
        answers.push(Asked { allow, ..asked });
    }
    call.json(&answers)
}

fn read(row: &Value, own: &Tenancy) -> Result<(Asked, Required), Failure> {
    let read = |fields: &mut Fields<'_, '_>| {
        let asked = Asked {
            resource: fields.text("Resource"),
            segment: fields.text("Segment"),
            access: fields.text("Access"),
            allow: false,
        };
        (asked, fields.text("Partition"), fields.text("Namespace"))
    };
    let (asked, partition, namespace) = decoder::decode(row, read)
        .map_err(|problem| Failure::undecodable(UNDECODABLE, &problem))?;
    let or_own = |name: Str, own: &Str| if name.is_empty() { own.clone() } else { name };
    let tenancy = Tenancy {
        partition: or_own(partition, &own.partition),
        namespace: or_own(namespace, &own.namespace),
    };
    let Asked { resource: typed, segment, access, .. } = &asked;
    let resource = RESOURCES.into_iter().find(|resource| *resource.as_str() == **typed);
    let resource = resource.ok_or_else(|| {
        Failure::bad_request(format!("Invalid ACL resource requested: {typed:?}"))
    })?;
    let level = match (&**access, resource) {
        ("read", _) => Access::Read,
        ("write", _) | ("write-prefix", Resource::Key) => Access::Write,
        ("list", Resource::Key) => Access::List,
        _ => {
            let text = format!("Invalid access level for {typed} resource: {access}");
            return Err(Failure::bad_request(text));
        }
    };
    let required = match resource {
        Resource::Acl
        | Resource::Keyring
        | Resource::Mesh
        | Resource::Operator
        | Resource::Peering => Right::to_all(resource, level, &tenancy),
        _ if &**access == "write-prefix" => Right::below(resource, level, &tenancy, segment),
        _ => Right::to(resource, level, &tenancy, segment),
    };
    Ok((asked, required))
}
