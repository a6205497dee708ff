//! `/v1/acl/templated-polic…`: lists and previews the built-in policy templates.

use model::acl::{Template, TemplatedPolicy};
use state::query::{self, KeyListPolicy, Query};

use super::{invalid, require_acl};
use crate::{
    call::Call,
    error::Failure,
    request::{body, decode::acl::variables_of},
    response::reply::Reply,
    shape,
};

/// `GET /v1/acl/templated-policies`
pub(crate) async fn templates(call: Call) -> Result<Reply, Failure> {
    require_right(&call).await?;
    call.json(&shape::acl::templates())
}

/// `GET /v1/acl/templated-policy/name/NAME`
pub(crate) async fn template(call: Call) -> Result<Reply, Failure> {
    require_right(&call).await?;
    let name = call.named("Missing templated policy Name")?;
    match Template::named(&name) {
        Some(template) => call.json(&shape::acl::template(template)),
        None => Err(Failure::bad_request(format!("Invalid templated policy Name: {name}"))),
    }
}

/// `POST /v1/acl/templated-policy/preview/NAME`
pub(crate) async fn preview(call: Call) -> Result<Reply, Failure> {
    require_right(&call).await?;
    let name = call.named("Missing templated policy Name")?;
    if Template::named(&name).is_none() {
        let text = format!("templated policy {name:?} does not exist");
        return Err(Failure::bad_request(text));
    }
    let bytes = call.bytes()?;
    let variables = match bytes.iter().all(u8::is_ascii_whitespace) {
        true => None,
        false => {
            let undecodable = |error| Failure::undecodable("Request decoding failed: ", &error);
            Some(variables_of(&body::parse(bytes).map_err(undecodable)?))
        }
    };
    let variable = variables.as_ref().map(|variables| &*variables.name);
    let policy = TemplatedPolicy::new(&name, variable);
    policy.validate().map_err(|error| invalid(&error))?;
    call.json(&policy.policy(&call.tenancy()?))
}

/// Requires permission to read policies, even though templates are built in.
async fn require_right(call: &Call) -> Result<(), Failure> {
    require_acl(call)?;
    let required = query::PolicyList { tenancy: call.tenancy()? }
        .required_permissions(KeyListPolicy::Disabled);
    Ok(call.cluster().require(&call.caller, &required)?)
}
