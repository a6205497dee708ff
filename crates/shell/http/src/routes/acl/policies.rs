//! `/v1/acl/policy…` and `/v1/acl/policies`: ACL policies.

use std::sync::Arc;

use http::Method;
use model::acl::Policy;
use server::AclObject;
use state::{AclCommand, query};

use super::{
    delete_object, object_or_404, require_acls_enabled, require_same_id, resolve_tenancy,
    write_object,
};
use crate::{
    call::Call, error::HttpError, request::decode, response::reply::Reply, shape::acl::ListedPolicy,
};

const LABEL: &str = "policy";
const DECODE_FAILED: &str = "Policy decoding failed: ";

/// `GET /v1/acl/policies`
pub(crate) async fn list_policies(call: Call) -> Result<Reply, HttpError> {
    require_acls_enabled(&call)?;
    let query = query::PolicyList { tenancy: call.scope().tenancy_for_list()? };
    let (policies, meta) = call.read(&query).await?.into_parts();
    let listed: Vec<ListedPolicy<'_>> = policies.iter().map(|policy| (&**policy).into()).collect();
    Ok(call.json(&listed)?.with_meta(&meta))
}

/// `PUT /v1/acl/policy`
pub(crate) async fn create_policy(call: Call) -> Result<Reply, HttpError> {
    require_acls_enabled(&call)?;
    let (policy, tenancy) =
        resolve_tenancy(&call, call.decode_body(DECODE_FAILED, decode::acl::read_policy)?)?;
    if !policy.id.is_empty() {
        return Err(HttpError::bad_request("Cannot specify the ID when creating a new policy"));
    }
    write_object(&call, AclObject::Policy(Arc::new(policy.with_tenancy(&tenancy)))).await
}

/// `GET /v1/acl/policy/name/NAME`
pub(crate) async fn policy_by_name(call: Call) -> Result<Reply, HttpError> {
    require_acls_enabled(&call)?;
    let query = query::PolicyGetByName {
        tenancy: call.tenancy()?,
        name: call.required_suffix("Missing policy Name")?,
    };
    let (found, meta) = call.read(&query).await?.into_parts();
    Ok(with_warnings(object_or_404(&call, LABEL, found.as_ref(), &meta)?, found.as_ref()))
}

/// `GET`, `PUT`, `DELETE /v1/acl/policy/UUID`
pub(crate) async fn policy(call: Call) -> Result<Reply, HttpError> {
    require_acls_enabled(&call)?;
    let id = call.required_suffix("Missing policy ID")?;
    match call.method {
        Method::PUT => {
            let (policy, tenancy) =
                resolve_tenancy(&call, call.decode_body(DECODE_FAILED, decode::acl::read_policy)?)?;
            require_same_id("Policy ID", &id, &policy.id)?;
            let policy = Policy { id, ..policy.with_tenancy(&tenancy) };
            write_object(&call, AclObject::Policy(Arc::new(policy))).await
        }
        Method::DELETE => {
            let tenancy = call.tenancy()?;
            delete_object(&call, LABEL, AclCommand::PolicyDelete { tenancy, id }).await
        }
        _ => {
            let query = query::PolicyGet { tenancy: call.tenancy()?, id };
            let (found, meta) = call.read(&query).await?.into_parts();
            Ok(with_warnings(object_or_404(&call, LABEL, found.as_ref(), &meta)?, found.as_ref()))
        }
    }
}

/// Adds a warning header for each of the policy's validation warnings.
pub(super) fn with_warnings(reply: Reply, policy: Option<&Arc<Policy>>) -> Reply {
    let warnings = policy.map(|policy| policy.warnings()).unwrap_or_default();
    warnings.iter().fold(reply, |reply, warning| reply.with_warning(warning))
}
