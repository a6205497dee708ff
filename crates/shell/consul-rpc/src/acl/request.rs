//! The steps that the ACL handlers share.

use consul_format::Value;
use http_api::operator_logic::WithTenancy;
use model::{Str, Tenancy};
use server::RpcError;
use state::{AclApplyError, AclCommand, ApplyError, Command};
use syntax::decoder::{self, Fields};

use crate::{call::Call, error::Error, reply::Reply};

/// Returns the tenancy of the request's objects, or the error for disabled ACLs.
pub(super) fn acl_tenancy(call: &Call) -> Result<Tenancy, Error> {
    call.cluster()
        .acls_enabled()
        .then(Tenancy::default)
        .ok_or_else(|| "ACL support disabled".into())
}

pub(super) fn text(call: &Call, field: &str) -> Str {
    call.body().text(field).into()
}

/// Returns Consul's "ACL not found" error. An agent reacts to that text by responding with 403 or
/// 404 and removing the token from its cache.
pub(super) fn not_found(reason: &str) -> Error {
    format!("{reason}: ACL not found").into()
}

/// Decodes the object in `field` with a reader of the HTTP API, which rejects unknown fields.
pub(super) fn decode_object<T>(
    call: &Call,
    field: &str,
    read: fn(&mut Fields<'_, '_>) -> WithTenancy<T>,
) -> Result<T, Error> {
    acl_tenancy(call)?;
    let body = call.body();
    let object = body.field(field);
    let Some(serde_json::Value::Object(mut fields)) = object.json() else {
        return Err(format!("malformed request: {field} is missing").into());
    };
    // Drop empty strings, because an agent sends every field of its Go struct, including those that
    // later releases have removed.
    fields.retain(|_, value| value.as_str() != Some(""));
    // Drop `Syntax: 0`, with which Consul 1.14 marks current rules. Any other value means legacy
    // rules, so the field stays and the decoder rejects it as unknown.
    fields.retain(|name, value| name != "Syntax" || value.as_u64() != Some(0));
    let is_foreign = |name| fields.get(name).is_some_and(|value| value != "default");
    if is_foreign("Partition") || is_foreign("Namespace") {
        return Err("Consul's agents can use only the default partition and namespace".into());
    }
    // Reject a time beyond our range. The conversion to JSON omits it, and the token would then
    // never expire.
    if is_set_time(object.field("ExpirationTime")) && !fields.contains_key("ExpirationTime") {
        return Err("ExpirationTime is out of range; use a time before the year 2262".into());
    }
    Ok(decoder::decode(&fields.into(), read).map_err(|error| error.to_string())?.object)
}

fn is_set_time(time: &Value<'_>) -> bool {
    !time.is_nil() && time.bytes().and_then(|it| it.get(1..9)) != Some(&[0; 8][..])
}

pub(super) async fn delete_object(
    call: &Call,
    label: &str,
    command: AclCommand,
) -> Result<Reply, Error> {
    // Reply with the type that Consul uses for the method. Agents ignore the value, but fail if it
    // has another type.
    let expects_flag = matches!(
        command,
        AclCommand::AuthMethodDelete { .. } | AclCommand::BindingRuleDelete { .. }
    );
    match call.cluster().command(&call.caller, Command::Acl(command)).await {
        Ok(_) if expects_flag => Ok(Reply::value(true)),
        Ok(_) => Ok(Reply::value("")),
        Err(RpcError::Rejected(ApplyError::Acl(AclApplyError::NotFound))) => {
            Err(not_found(&format!("{label} does not exist")))
        }
        Err(error) => Err(error.into()),
    }
}
