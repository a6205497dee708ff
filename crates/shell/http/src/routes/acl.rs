//! `/v1/acl/…`: the objects of access control. While it is off, every endpoint says so.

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

/// Refuses a request while access control is off.
pub(super) fn require_acl(call: &Call) -> Result<(), Failure> {
    // A reload does not change this.
    match call.api.agent().first_config().acl.enabled {
        true => call.require_datacenter(),
        false => Err(Failure::new(StatusCode::UNAUTHORIZED, "ACL support disabled")),
    }
}

/// The object of a body, and the place that body and request agree on.
fn placed<T>(call: &Call, body: Placed<T>) -> Result<(T, Tenancy), Failure> {
    let tenancy = call.scope().tenancy_with(&[InBody::new(&body.partition, &body.namespace)])?;
    Ok((body.object, tenancy))
}

/// Writes an object and answers with what is stored.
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

/// Deletes an object and answers `true`.
async fn delete(call: &Call, noun: &str, command: AclCommand) -> Result<Reply, Failure> {
    match call.command(Command::Acl(command)).await {
        Ok(_) => call.json(&true),
        Err(RpcError::Rejected(Refusal::Acl(AclRefusal::NotFound))) => {
            Err(Failure::not_found(format!("Cannot find {noun} to delete")))
        }
        Err(error) => Err(error.into()),
    }
}

/// Answers with the object that was found.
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

/// Checks that a body has no other ID than the path.
fn same_id(noun: &str, path: &str, body: &str) -> Result<(), Failure> {
    if body.is_empty() || body == path {
        return Ok(());
    }
    Err(Failure::bad_request(format!("{noun} in URL and payload do not match")))
}

/// 400: what is to be read cannot be.
fn invalid(error: &InvalidObject) -> Failure {
    Failure::bad_request(error.to_string())
}
