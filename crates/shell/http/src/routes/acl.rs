//! `/v1/acl/…`: ACL objects. All endpoints return 401 while ACLs are disabled.

mod authorize;
mod login;
mod methods;
mod policies;
mod roles;
mod templates;
mod tokens;

use std::sync::Arc;

use http::StatusCode;
use model::{Tenancy, acl::InvalidObject};
use serde::Serialize;
use server::{AclObject, RpcError, SetAclObject};
use state::{AclCommand, AclRefusal, Command, Refusal};

pub(super) use authorize::authorize;
pub(super) use login::{begin_oidc, end_oidc, log_in, log_out};
pub(super) use methods::{
    binding_rule, binding_rules, create_binding_rule, create_method, method, methods,
};
pub(super) use policies::{create_policy, policies, policy, policy_named};
pub(super) use roles::{create_role, role, role_named, roles};
pub(super) use templates::{preview, template, templates};
pub(super) use tokens::{bootstrap, create_token, own_token, replication, token, tokens};

use crate::{
    call::Call,
    error::Failure,
    request::{decode::acl::Placed, tenancy::InBody},
    response::{meta::Meta, reply::Reply},
};

/// Rejects the request if ACLs are disabled or it addresses another datacenter.
pub(super) fn require_acl(call: &Call) -> Result<(), Failure> {
    // This setting is not reloadable.
    match call.api.agent().first_config().acl.enabled {
        true => call.require_datacenter(),
        false => Err(Failure::new(StatusCode::UNAUTHORIZED, "ACL support disabled")),
    }
}

/// Returns the body's object and the tenancy resolved from the body and the request.
fn placed<T>(call: &Call, body: Placed<T>) -> Result<(T, Tenancy), Failure> {
    let tenancy = call.scope().tenancy_with(&[InBody::new(&body.partition, &body.namespace)])?;
    Ok((body.object, tenancy))
}

/// Writes an object and responds with the stored version.
async fn write(call: &Call, object: AclObject) -> Result<Reply, Failure> {
    match call.operate(SetAclObject(object)).await? {
        AclObject::Policy(policy) => {
            Ok(policies::with_warnings(call.json(&policy)?, Some(&policy)))
        }
        AclObject::Role(role) => call.json(&role),
        AclObject::AuthMethod(method) => call.json(&method),
        AclObject::BindingRule(rule) => call.json(&rule),
    }
}

/// Deletes an object and responds with `true`.
async fn delete(call: &Call, noun: &str, command: AclCommand) -> Result<Reply, Failure> {
    match call.command(Command::Acl(command)).await {
        Ok(_) => call.json(&true),
        Err(RpcError::Rejected(Refusal::Acl(AclRefusal::NotFound))) => {
            Err(Failure::not_found(format!("Cannot find {noun} to delete")))
        }
        Err(error) => Err(error.into()),
    }
}

/// Responds with the object, or 404 if it was not found.
fn one<T: Serialize>(
    call: &Call,
    noun: &str,
    found: Option<&Arc<T>>,
    meta: &Meta,
) -> Result<Reply, Failure> {
    match found {
        Some(object) => Ok(call.json(object)?.with_meta(meta)),
        None => {
            let text = format!("Requested {noun} does not exist: ACL not found");
            Ok(Reply::from(Failure::not_found(text)).with_meta(meta))
        }
    }
}

/// Rejects a body whose ID differs from the one in the path.
fn same_id(noun: &str, path: &str, body: &str) -> Result<(), Failure> {
    if body.is_empty() || body == path {
        return Ok(());
    }
    Err(Failure::bad_request(format!("{noun} in URL and payload do not match")))
}

/// Maps a validation error to 400.
fn invalid(error: &InvalidObject) -> Failure {
    Failure::bad_request(error.to_string())
}
