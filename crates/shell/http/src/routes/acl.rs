//! `/v1/acl/…`: ACL objects. All endpoints return 401 while ACLs are disabled.

pub(crate) mod authorize;
mod login;
mod methods;
mod policies;
mod roles;
mod templates;
pub(crate) mod tokens;

use std::sync::Arc;

use http::StatusCode;
use model::{Tenancy, acl::InvalidObject};
use serde::Serialize;
use server::{AclObject, RpcError, SetAclObject};
use state::{AclApplyError, AclCommand, ApplyError, Command};

pub(super) use authorize::authorize;
pub(super) use login::{log_in, log_out, oidc_auth_url, oidc_callback};
pub(super) use methods::{
    auth_method, binding_rule, create_auth_method, create_binding_rule, list_auth_methods,
    list_binding_rules,
};
pub(super) use policies::{create_policy, list_policies, policy, policy_by_name};
pub(super) use roles::{create_role, list_roles, role, role_by_name};
pub(super) use templates::{get_template, list_templates, preview};
pub(super) use tokens::{
    bootstrap, create_token, list_tokens, replication_status, self_token, token,
};

use crate::{
    call::Call,
    error::HttpError,
    request::{decode::acl::WithTenancy, tenancy::BodyTenancy},
    response::{meta::Meta, reply::Reply},
};

/// Rejects the request if ACLs are disabled or it addresses another datacenter.
pub(super) fn require_acls_enabled(call: &Call) -> Result<(), HttpError> {
    // Use the startup configuration, because `acl.enabled` cannot be reloaded.
    if call.api.agent().startup_config().acl.enabled {
        call.require_datacenter()
    } else {
        Err(HttpError::new(StatusCode::UNAUTHORIZED, "ACL support disabled"))
    }
}

/// Returns the body's object and the tenancy resolved from the body and the request.
fn resolve_tenancy<T>(call: &Call, body: WithTenancy<T>) -> Result<(T, Tenancy), HttpError> {
    let tenancy =
        call.scope().tenancy_with_body(&[BodyTenancy::new(&body.partition, &body.namespace)])?;
    Ok((body.object, tenancy))
}

/// Writes an object and responds with the stored version.
async fn write_object(call: &Call, object: AclObject) -> Result<Reply, HttpError> {
    match call.operate(SetAclObject(object)).await? {
        AclObject::Policy(policy) => {
            Ok(policies::with_warnings(call.json(&policy)?, Some(&policy)))
        }
        AclObject::Role(role) => call.json(&role),
        AclObject::AuthMethod(method) | AclObject::NamespacingMethod(method) => call.json(&method),
        AclObject::BindingRule(rule) => call.json(&rule),
    }
}

/// Deletes an object and responds with `true`.
async fn delete_object(call: &Call, label: &str, command: AclCommand) -> Result<Reply, HttpError> {
    match call.apply_command(Command::Acl(command)).await {
        Ok(_) => call.json(&true),
        Err(RpcError::Rejected(ApplyError::Acl(AclApplyError::NotFound))) => {
            Err(HttpError::not_found(format!("Cannot find {label} to delete")))
        }
        Err(error) => Err(error.into()),
    }
}

/// Responds with the object, or 404 if it was not found.
fn object_or_404<T: Serialize>(
    call: &Call,
    label: &str,
    found: Option<&Arc<T>>,
    meta: &Meta,
) -> Result<Reply, HttpError> {
    match found {
        Some(object) => Ok(call.json(object)?.with_meta(meta)),
        None => {
            let text = format!("Requested {label} does not exist: ACL not found");
            Ok(Reply::from(HttpError::not_found(text)).with_meta(meta))
        }
    }
}

/// Rejects a body whose ID differs from the one in the path.
fn require_same_id(label: &str, path: &str, body: &str) -> Result<(), HttpError> {
    if body.is_empty() || body == path {
        return Ok(());
    }
    Err(HttpError::bad_request(format!("{label} in URL and payload do not match")))
}

/// Maps a validation error to 400.
fn validation_error(error: &InvalidObject) -> HttpError {
    HttpError::bad_request(error.to_string())
}
