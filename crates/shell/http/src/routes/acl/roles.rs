//! `/v1/acl/role…`: ACL roles.

use std::sync::Arc;

use http::Method;
use model::acl::Role;
use server::AclObject;
use state::{AclCommand, query};

use super::{
    delete_object, object_or_404, require_acls_enabled, require_same_id, resolve_tenancy,
    write_object,
};
use crate::{call::Call, error::HttpError, request::decode, response::reply::Reply};

const LABEL: &str = "role";
const DECODE_FAILED: &str = "Role decoding failed: ";

/// `GET /v1/acl/roles`
pub(crate) async fn list_roles(call: Call) -> Result<Reply, HttpError> {
    require_acls_enabled(&call)?;
    let query = query::RoleList {
        tenancy: call.scope().tenancy_for_list()?,
        policy: call.params.get("policy").into(),
    };
    let (roles, meta) = call.read(&query).await?.into_parts();
    Ok(call.json(&roles)?.with_meta(&meta))
}

/// `PUT /v1/acl/role`
pub(crate) async fn create_role(call: Call) -> Result<Reply, HttpError> {
    require_acls_enabled(&call)?;
    put_role(&call, "").await
}

/// `GET /v1/acl/role/name/NAME`
pub(crate) async fn role_by_name(call: Call) -> Result<Reply, HttpError> {
    require_acls_enabled(&call)?;
    let query = query::RoleGetByName {
        tenancy: call.tenancy()?,
        name: call.required_suffix("Missing role Name")?,
    };
    let (found, meta) = call.read(&query).await?.into_parts();
    object_or_404(&call, LABEL, found.as_ref(), &meta)
}

/// `GET`, `PUT`, `DELETE /v1/acl/role/UUID`
pub(crate) async fn role(call: Call) -> Result<Reply, HttpError> {
    require_acls_enabled(&call)?;
    let id = call.required_suffix("Missing role ID")?;
    match call.method {
        Method::PUT => put_role(&call, &id).await,
        Method::DELETE => {
            let tenancy = call.tenancy()?;
            delete_object(&call, LABEL, AclCommand::RoleDelete { tenancy, id }).await
        }
        _ => {
            let query = query::RoleGet { tenancy: call.tenancy()?, id };
            let (found, meta) = call.read(&query).await?.into_parts();
            object_or_404(&call, LABEL, found.as_ref(), &meta)
        }
    }
}

async fn put_role(call: &Call, id: &str) -> Result<Reply, HttpError> {
    let (role, tenancy) =
        resolve_tenancy(call, call.decode_body(DECODE_FAILED, decode::acl::read_role)?)?;
    require_same_id("Role ID", id, &role.id)?;
    let role = Role { id: id.into(), ..role.with_tenancy(&tenancy) };
    write_object(call, AclObject::Role(Arc::new(role))).await
}
