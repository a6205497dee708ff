//! The signed `sts:GetCallerIdentity` request that Vault's `aws` auth method forwards to AWS.

use std::collections::BTreeMap;

use base64::{Engine, engine::general_purpose::STANDARD};
use http::Uri;
use model::connect::VaultSettings;
use serde_json::{Value, json};

use super::credentials::resolve_credentials;
use super::service::{endpoint, signing_time};
use super::signature::{FormRequest, signed_headers};
use crate::environment::Environment;

const BODY: &str = "Action=GetCallerIdentity&Version=2011-06-15";
/// The region of the global STS endpoint, which Vault calls by default.
const GLOBAL_REGION: &str = "us-east-1";
/// Login parameters, and the variables of the credential chain that they override.
const VARIABLES: [(&str, &str); 10] = [
    ("access_key", "AWS_ACCESS_KEY_ID"),
    ("secret_key", "AWS_SECRET_ACCESS_KEY"),
    ("session_token", "AWS_SESSION_TOKEN"),
    ("region", "AWS_REGION"),
    ("sts_endpoint", "AWS_ENDPOINT_URL_STS"),
    ("filename", "AWS_SHARED_CREDENTIALS_FILE"),
    ("profile", "AWS_PROFILE"),
    ("role_arn", "AWS_ROLE_ARN"),
    ("role_session_name", "AWS_ROLE_SESSION_NAME"),
    ("web_identity_token_file", "AWS_WEB_IDENTITY_TOKEN_FILE"),
];

pub(crate) async fn login_body(
    settings: &VaultSettings,
    environment: &Environment,
) -> Result<Value, String> {
    let mut environment = environment.clone();
    if settings.param("access_key").is_some() {
        // Require the configured secret key and drop the process's session token, so that no part
        // of the process's own credentials is mixed with the configured access key.
        settings.param("secret_key").ok_or("set secret_key together with access_key")?;
        environment.variables.remove("AWS_SESSION_TOKEN");
    }
    for (param, variable) in VARIABLES {
        let value = settings.param(param);
        environment.variables.extend(value.map(|value| (variable.to_owned(), value.to_owned())));
    }
    if settings.param("role_arn").is_some()
        && environment.variable("AWS_WEB_IDENTITY_TOKEN_FILE").is_none()
    {
        return Err("role_arn is assumed only by web identity; set web_identity_token_file".into());
    }
    let region =
        ["AWS_REGION", "AWS_DEFAULT_REGION"].into_iter().find_map(|it| environment.variable(it));
    let region = region.unwrap_or(GLOBAL_REGION);
    // Restrict the characters of the region, because it becomes part of a host name.
    if !region.chars().all(|c| c.is_ascii_alphanumeric() || c == '-') {
        return Err("the region may contain only letters, digits and dashes".to_owned());
    }
    let sts = endpoint("sts", region, &environment);
    let credentials = Box::pin(resolve_credentials(&environment, &sts)).await?;
    // Sign the standard STS URL and ignore endpoint overrides, because Vault, not this process,
    // chooses the endpoint that receives the request.
    let url = match region {
        GLOBAL_REGION => "https://sts.amazonaws.com/".to_owned(),
        region => endpoint("sts", region, &Environment::default()) + "/",
    };
    let uri: Uri = url.parse().map_err(|_| "the region is not valid in a URL")?;
    let form_type = "application/x-www-form-urlencoded; charset=utf-8";
    let mut headers = vec![("content-type".to_owned(), form_type.to_owned())];
    let server_id = settings.param("header_value");
    headers.extend(server_id.map(|id| ("x-vault-aws-iam-server-id".to_owned(), id.to_owned())));
    let host = uri.host().unwrap_or_default();
    let form = FormRequest { host, path: "/", region, service: "sts", body: BODY, headers };
    let headers = signed_headers(&form, &credentials, &signing_time()).into_iter();
    let headers: BTreeMap<String, String> = headers.filter(|(name, _)| name != "host").collect();
    Ok(json!({
        "role": settings.param("role").unwrap_or_default(),
        "iam_http_request_method": "POST",
        "iam_request_url": STANDARD.encode(&url),
        "iam_request_headers": STANDARD.encode(json!(headers).to_string()),
        "iam_request_body": STANDARD.encode(BODY),
    }))
}
