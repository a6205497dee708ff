//! `/v1/acl/auth-method…` and `/v1/acl/binding-rule…`: auth methods and their binding rules.

use std::sync::Arc;

use http::Method;
use model::acl::{AuthMethod, BindingRule};
use serde_json::Value;
use server::AclObject;
use state::{AclCommand, query};

use super::{
    delete_object, object_or_404, require_acls_enabled, require_same_id, resolve_tenancy,
    write_object,
};
use crate::{
    call::Call, error::HttpError, request::decode, response::reply::Reply,
    shape::acl::auth_method_list_entry,
};

const AUTH_METHOD_LABEL: &str = "auth method";
const BINDING_RULE_LABEL: &str = "binding rule";

/// `GET /v1/acl/auth-methods`
pub(crate) async fn list_auth_methods(call: Call) -> Result<Reply, HttpError> {
    require_acls_enabled(&call)?;
    let query = query::AuthMethodList { tenancy: call.scope().tenancy_for_list()? };
    let (methods, meta) = call.read(&query).await?.into_parts();
    let listed: Vec<Value> = methods.iter().map(|method| auth_method_list_entry(method)).collect();
    Ok(call.json(&listed)?.with_meta(&meta))
}

/// `PUT /v1/acl/auth-method`
pub(crate) async fn create_auth_method(call: Call) -> Result<Reply, HttpError> {
    require_acls_enabled(&call)?;
    put_auth_method(&call, "").await
}

/// `GET`, `PUT`, `DELETE /v1/acl/auth-method/NAME`
pub(crate) async fn auth_method(call: Call) -> Result<Reply, HttpError> {
    require_acls_enabled(&call)?;
    let name = call.required_suffix("Missing auth method name")?;
    match call.method {
        Method::PUT => put_auth_method(&call, &name).await,
        Method::DELETE => {
            let tenancy = call.tenancy()?;
            delete_object(&call, AUTH_METHOD_LABEL, AclCommand::AuthMethodDelete { tenancy, name })
                .await
        }
        _ => {
            let query = query::AuthMethodGet { tenancy: call.tenancy()?, name };
            let (found, meta) = call.read(&query).await?.into_parts();
            object_or_404(&call, AUTH_METHOD_LABEL, found.as_ref(), &meta)
        }
    }
}

async fn put_auth_method(call: &Call, name: &str) -> Result<Reply, HttpError> {
    let body = call.decode_body("AuthMethod decoding failed: ", decode::acl::read_auth_method)?;
    let (method, tenancy) = resolve_tenancy(call, body)?;
    let name = match name {
        "" => method.name.clone(),
        name => {
            require_same_id("AuthMethod Name", name, &method.name)?;
            name.into()
        }
    };
    let method = AuthMethod { name, ..method.with_tenancy(&tenancy) };
    let warning = method.warning();
    let reply = write_object(call, AclObject::from_auth_method(method)).await?;
    Ok(match warning {
        Some(warning) => reply.with_warning(warning),
        None => reply,
    })
}

/// `GET /v1/acl/binding-rules`
pub(crate) async fn list_binding_rules(call: Call) -> Result<Reply, HttpError> {
    require_acls_enabled(&call)?;
    let method = call.params.get("authmethod").into();
    let query = query::BindingRuleList { tenancy: call.scope().tenancy_for_list()?, method };
    let (rules, meta) = call.read(&query).await?.into_parts();
    Ok(call.json(&rules)?.with_meta(&meta))
}

/// `PUT /v1/acl/binding-rule`
pub(crate) async fn create_binding_rule(call: Call) -> Result<Reply, HttpError> {
    require_acls_enabled(&call)?;
    put_rule(&call, "").await
}

/// `GET`, `PUT`, `DELETE /v1/acl/binding-rule/UUID`
pub(crate) async fn binding_rule(call: Call) -> Result<Reply, HttpError> {
    require_acls_enabled(&call)?;
    let id = call.required_suffix("Missing binding rule ID")?;
    match call.method {
        Method::PUT => put_rule(&call, &id).await,
        Method::DELETE => {
            let tenancy = call.tenancy()?;
            delete_object(&call, BINDING_RULE_LABEL, AclCommand::BindingRuleDelete { tenancy, id })
                .await
        }
        _ => {
            let query = query::BindingRuleGet { tenancy: call.tenancy()?, id };
            let (found, meta) = call.read(&query).await?.into_parts();
            object_or_404(&call, BINDING_RULE_LABEL, found.as_ref(), &meta)
        }
    }
}

async fn put_rule(call: &Call, id: &str) -> Result<Reply, HttpError> {
    let body = call.decode_body("BindingRule decoding failed: ", decode::acl::read_binding_rule)?;
    let (rule, tenancy) = resolve_tenancy(call, body)?;
    require_same_id("BindingRule ID", id, &rule.id)?;
    let rule = BindingRule { id: id.into(), ..rule.with_tenancy(&tenancy) };
    write_object(call, AclObject::BindingRule(Arc::new(rule))).await
}
