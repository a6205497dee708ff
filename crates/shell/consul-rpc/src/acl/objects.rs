//! Policies, roles, auth methods and binding rules.

use std::sync::Arc;

use consul_format::{GoValue, encode};
use http_api::operator_logic as readers;
use server::{AclObject, QueryResult, SetAclObject};
use state::{AclCommand, query};

use super::request::{acl_tenancy, decode_object, delete_object, text};
use crate::{call::Call, error::Error, reply::Reply};

fn one<T>(
    read: &QueryResult<Option<Arc<T>>>,
    field: &'static str,
    encode: fn(&T) -> GoValue,
) -> Reply {
    Reply::read(read, GoValue::Nil.with(field, read.result.value().as_deref().map(encode)))
}

fn many<T>(
    read: &QueryResult<Vec<Arc<T>>>,
    field: &'static str,
    encode: fn(&T) -> GoValue,
) -> Reply {
    let rows = GoValue::list(read.result.value().iter().map(|row| encode(row)));
    Reply::read(read, GoValue::Nil.with(field, rows))
}

async fn set(call: &Call, object: AclObject) -> Result<Reply, Error> {
    Ok(Reply::value(match call.operate(SetAclObject(object)).await? {
        AclObject::Policy(policy) => encode::policy(&policy),
        AclObject::Role(role) => encode::role(&role),
        AclObject::AuthMethod(method) | AclObject::NamespacingMethod(method) => {
            encode::auth_method(&method)
        }
        AclObject::BindingRule(rule) => encode::binding_rule(&rule),
    }))
}

pub(super) async fn read_policy(call: &Call) -> Result<Reply, Error> {
    let tenancy = acl_tenancy(call)?;
    let id = text(call, "PolicyID");
    let read = if id.is_empty() {
        call.read(&query::PolicyGetByName { tenancy, name: text(call, "PolicyName") }).await?
    } else {
        call.read(&query::PolicyGet { tenancy, id }).await?
    };
    Ok(one(&read, "Policy", encode::policy))
}

pub(super) async fn list_policies(call: &Call) -> Result<Reply, Error> {
    let query = query::PolicyList { tenancy: acl_tenancy(call)? };
    Ok(many(&call.read(&query).await?, "Policies", |it| encode::policy(it).without("Rules")))
}

pub(super) async fn set_policy(call: &Call) -> Result<Reply, Error> {
    let object = decode_object(call, "Policy", readers::read_policy)?;
    set(call, AclObject::Policy(Arc::new(object))).await
}

pub(super) async fn delete_policy(call: &Call) -> Result<Reply, Error> {
    let tenancy = acl_tenancy(call)?;
    let command = AclCommand::PolicyDelete { tenancy, id: text(call, "PolicyID") };
    delete_object(call, "policy", command).await
}

pub(super) async fn read_role(call: &Call) -> Result<Reply, Error> {
    let tenancy = acl_tenancy(call)?;
    let id = text(call, "RoleID");
    let read = if id.is_empty() {
        call.read(&query::RoleGetByName { tenancy, name: text(call, "RoleName") }).await?
    } else {
        call.read(&query::RoleGet { tenancy, id }).await?
    };
    Ok(one(&read, "Role", encode::role))
}

pub(super) async fn list_roles(call: &Call) -> Result<Reply, Error> {
    let query = query::RoleList { tenancy: acl_tenancy(call)?, policy: text(call, "Policy") };
    Ok(many(&call.read(&query).await?, "Roles", encode::role))
}

pub(super) async fn set_role(call: &Call) -> Result<Reply, Error> {
    let object = decode_object(call, "Role", readers::read_role)?;
    set(call, AclObject::Role(Arc::new(object))).await
}

pub(super) async fn delete_role(call: &Call) -> Result<Reply, Error> {
    let tenancy = acl_tenancy(call)?;
    let command = AclCommand::RoleDelete { tenancy, id: text(call, "RoleID") };
    delete_object(call, "role", command).await
}

pub(super) async fn read_auth_method(call: &Call) -> Result<Reply, Error> {
    let tenancy = acl_tenancy(call)?;
    let name = text(call, "AuthMethodName");
    let read = call.read(&query::AuthMethodGet { tenancy, name }).await?;
    Ok(one(&read, "AuthMethod", encode::auth_method))
}

pub(super) async fn list_auth_methods(call: &Call) -> Result<Reply, Error> {
    let query = query::AuthMethodList { tenancy: acl_tenancy(call)? };
    Ok(many(&call.read(&query).await?, "AuthMethods", |it| {
        encode::auth_method(it).without("Config")
    }))
}

pub(super) async fn set_auth_method(call: &Call) -> Result<Reply, Error> {
    let object = decode_object(call, "AuthMethod", readers::read_auth_method)?;
    set(call, AclObject::from_auth_method(object)).await
}

pub(super) async fn delete_auth_method(call: &Call) -> Result<Reply, Error> {
    let tenancy = acl_tenancy(call)?;
    let command = AclCommand::AuthMethodDelete { tenancy, name: text(call, "AuthMethodName") };
    delete_object(call, "auth method", command).await
}

pub(super) async fn read_binding_rule(call: &Call) -> Result<Reply, Error> {
    let tenancy = acl_tenancy(call)?;
    let id = text(call, "BindingRuleID");
    let read = call.read(&query::BindingRuleGet { tenancy, id }).await?;
    Ok(one(&read, "BindingRule", encode::binding_rule))
}

pub(super) async fn list_binding_rules(call: &Call) -> Result<Reply, Error> {
    let query =
        query::BindingRuleList { tenancy: acl_tenancy(call)?, method: text(call, "AuthMethod") };
    Ok(many(&call.read(&query).await?, "BindingRules", encode::binding_rule))
}

pub(super) async fn set_binding_rule(call: &Call) -> Result<Reply, Error> {
    let object = decode_object(call, "BindingRule", readers::read_binding_rule)?;
    set(call, AclObject::BindingRule(Arc::new(object))).await
}

pub(super) async fn delete_binding_rule(call: &Call) -> Result<Reply, Error> {
    let tenancy = acl_tenancy(call)?;
    let command = AclCommand::BindingRuleDelete { tenancy, id: text(call, "BindingRuleID") };
    delete_object(call, "binding rule", command).await
}
