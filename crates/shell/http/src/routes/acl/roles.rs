//! `/v1/acl/role…`: ACL roles.

use std::sync::Arc;

use http::Method;
use model::acl::Role;
use server::AclObject;
use state::{AclCommand, query};

use super::{delete, one, placed, require_acl, same_id, write};
use crate::{call::Call, error::Failure, request::decode, response::reply::Reply};

const NOUN: &str = "role";
const UNDECODABLE: &str = "Role decoding failed: ";

/// `GET /v1/acl/roles`
pub(crate) async fn roles(call: Call) -> Result<Reply, Failure> {
    require_acl(&call)?;
    let query = query::RoleList {
        tenancy: call.scope().listed_tenancy()?,
        policy: call.params.get("policy").into(),
    };
    let (roles, meta) = call.read(&query).await?.into_parts();
    Ok(call.json(&roles)?.with_meta(&meta))
}

/// `PUT /v1/acl/role`
pub(crate) async fn create_role(call: Call) -> Result<Reply, Failure> {
    require_acl(&call)?;
    put(&call, "").await
}

/// `GET /v1/acl/role/name/NAME`
pub(crate) async fn role_named(call: Call) -> Result<Reply, Failure> {
    require_acl(&call)?;
    let query =
        query::RoleGetByName { tenancy: call.tenancy()?, name: call.named("Missing role Name")? };
    let (found, meta) = call.read(&query).await?.into_parts();
    one(&call, NOUN, found.as_ref(), &meta)
}

/// `GET`, `PUT`, `DELETE /v1/acl/role/UUID`
pub(crate) async fn role(call: Call) -> Result<Reply, Failure> {
    require_acl(&call)?;
    let id = call.named("Missing role ID")?;
    match call.method {
        Method::PUT => put(&call, &id).await,
        Method::DELETE => {
            let tenancy = call.tenancy()?;
            delete(&call, NOUN, AclCommand::RoleDelete { tenancy, id }).await
        }
        _ => {
            let query = query::RoleGet { tenancy: call.tenancy()?, id };
            let (found, meta) = call.read(&query).await?.into_parts();
            one(&call, NOUN, found.as_ref(), &meta)
        }
    }
}

async fn put(call: &Call, id: &str) -> Result<Reply, Failure> {
    let (role, tenancy) = placed(call, call.decode(UNDECODABLE, decode::acl::role)?)?;
    same_id("Role ID", id, &role.id)?;
    let role = Role { id: id.into(), ..role.placed(&tenancy) };
    write(call, AclObject::Role(Arc::new(role))).await
}
