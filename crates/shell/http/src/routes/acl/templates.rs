//! `/v1/acl/templated-policies` and `/v1/acl/templated-policy/…`: lists and previews the built-in
//! policy templates.

use model::acl::{Template, TemplatedPolicy};
use state::query::{self, KeyListPolicy, Query};

use super::{require_acls_enabled, validation_error};
use crate::{
    call::Call,
    error::HttpError,
    request::{body, decode::acl::parse_variables},
    response::reply::Reply,
    shape,
};

/// `GET /v1/acl/templated-policies`
pub(crate) async fn list_templates(call: Call) -> Result<Reply, HttpError> {
    require_policy_read(&call).await?;
    call.json(&shape::acl::templates_json())
}

/// `GET /v1/acl/templated-policy/name/NAME`
pub(crate) async fn get_template(call: Call) -> Result<Reply, HttpError> {
    require_policy_read(&call).await?;
    let name = call.required_suffix("Missing templated policy Name")?;
    match Template::named(&name) {
        Some(template) => call.json(&shape::acl::template_json(template)),
        None => Err(HttpError::bad_request(format!("Invalid templated policy Name: {name}"))),
    }
}

/// `POST /v1/acl/templated-policy/preview/NAME`
pub(crate) async fn preview(call: Call) -> Result<Reply, HttpError> {
    require_policy_read(&call).await?;
    let name = call.required_suffix("Missing templated policy Name")?;
    if Template::named(&name).is_none() {
        let text = format!("templated policy {name:?} does not exist");
        return Err(HttpError::bad_request(text));
    }
    let bytes = call.body_bytes()?;
    let variables = if bytes.iter().all(u8::is_ascii_whitespace) {
        None
    } else {
        let decode_error = |error| HttpError::decode_failed("Request decoding failed: ", &error);
        Some(parse_variables(&body::parse(bytes).map_err(decode_error)?))
    };
    let variable = variables.as_ref().map(|variables| &*variables.name);
    let policy = TemplatedPolicy::new(&name, variable);
    policy.validate().map_err(|error| validation_error(&error))?;
    call.json(&policy.policy(&call.tenancy()?))
}

/// Requires permission to read policies, even though templates are built in.
async fn require_policy_read(call: &Call) -> Result<(), HttpError> {
    require_acls_enabled(call)?;
    let required = query::PolicyList { tenancy: call.tenancy()? }
        .required_permissions(KeyListPolicy::Disabled);
    Ok(call.cluster().require(&call.caller, &required)?)
}
