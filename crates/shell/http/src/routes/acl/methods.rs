//! `/v1/acl/auth-method…` and `/v1/acl/binding-rule…`: auth methods and their binding rules.

use std::sync::Arc;

use http::Method;
use model::acl::{AuthMethod, BindingRule};
use serde_json::Value;
use server::AclObject;
use state::{AclCommand, query};

use super::{delete, object_or_404, require_acl, require_same_id, resolve_tenancy, write};
use crate::{
    call::Call, error::HttpError, request::decode, response::reply::Reply,
    shape::acl::listed_method,
};

const METHOD: &str = "auth method";
const RULE: &str = "binding rule";

/// `GET /v1/acl/auth-methods`
pub(crate) async fn methods(call: Call) -> Result<Reply, HttpError> {
    require_acl(&call)?;
    let query = query::AuthMethodList { tenancy: call.scope().tenancy_for_list()? };
    let (methods, meta) = call.read(&query).await?.into_parts();
    let listed: Vec<Value> = methods.iter().map(|method| listed_method(method)).collect();
    Ok(call.json(&listed)?.with_meta(&meta))
}

/// `PUT /v1/acl/auth-method`
pub(crate) async fn create_method(call: Call) -> Result<Reply, HttpError> {
    require_acl(&call)?;
    put_method(&call, "").await
}

/// `GET`, `PUT`, `DELETE /v1/acl/auth-method/NAME`
pub(crate) async fn method(call: Call) -> Result<Reply, HttpError> {
    require_acl(&call)?;
    let name = call.required_suffix("Missing auth method name")?;
    match call.method {
        Method::PUT => put_method(&call, &name).await,
        Method::DELETE => {
            let tenancy = call.tenancy()?;
            delete(&call, METHOD, AclCommand::AuthMethodDelete { tenancy, name }).await
        }
        _ => {
            let query = query::AuthMethodGet { tenancy: call.tenancy()?, name };
            let (found, meta) = call.read(&query).await?.into_parts();
            object_or_404(&call, METHOD, found.as_ref(), &meta)
        }
    }
}

async fn put_method(call: &Call, name: &str) -> Result<Reply, HttpError> {
    let body = call.decode("AuthMethod decoding failed: ", decode::acl::auth_method)?;
    let (method, tenancy) = resolve_tenancy(call, body)?;
    let name = match name {
        "" => method.name.clone(),
        name => {
            require_same_id("AuthMethod Name", name, &method.name)?;
            name.into()
        }
    };
    let method = AuthMethod { name, ..method.placed(&tenancy) };
    let warning = method.warning();
    let reply = write(call, AclObject::AuthMethod(Arc::new(method))).await?;
    Ok(match warning {
        Some(warning) => reply.with_warning(warning),
        None => reply,
    })
}

/// `GET /v1/acl/binding-rules`
pub(crate) async fn binding_rules(call: Call) -> Result<Reply, HttpError> {
    require_acl(&call)?;
    let method = call.params.get("authmethod").into();
    let query = query::BindingRuleList { tenancy: call.scope().tenancy_for_list()?, method };
    let (rules, meta) = call.read(&query).await?.into_parts();
    Ok(call.json(&rules)?.with_meta(&meta))
}

/// `PUT /v1/acl/binding-rule`
pub(crate) async fn create_binding_rule(call: Call) -> Result<Reply, HttpError> {
    require_acl(&call)?;
    put_rule(&call, "").await
}

/// `GET`, `PUT`, `DELETE /v1/acl/binding-rule/UUID`
pub(crate) async fn binding_rule(call: Call) -> Result<Reply, HttpError> {
    require_acl(&call)?;
    let id = call.required_suffix("Missing binding rule ID")?;
    match call.method {
        Method::PUT => put_rule(&call, &id).await,
        Method::DELETE => {
            let tenancy = call.tenancy()?;
            delete(&call, RULE, AclCommand::BindingRuleDelete { tenancy, id }).await
        }
        _ => {
            let query = query::BindingRuleGet { tenancy: call.tenancy()?, id };
            let (found, meta) = call.read(&query).await?.into_parts();
            object_or_404(&call, RULE, found.as_ref(), &meta)
        }
    }
}

async fn put_rule(call: &Call, id: &str) -> Result<Reply, HttpError> {
    let body = call.decode("BindingRule decoding failed: ", decode::acl::binding_rule)?;
    let (rule, tenancy) = resolve_tenancy(call, body)?;
    require_same_id("BindingRule ID", id, &rule.id)?;
    let rule = BindingRule { id: id.into(), ..rule.placed(&tenancy) };
    write(call, AclObject::BindingRule(Arc::new(rule))).await
}
