//! OIDC login with the authorization code flow.

use std::collections::BTreeMap;

use auth::{Attributes, ClientAuth, Jwt, Method, OidcLogin, OidcSettings};
use http::Method as HttpMethod;
use model::{Secret, Str, Tenancy, acl::AuthMethod};
use raft::rt;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::providers::{
    check_signature, discovery_endpoint, fetch_discovery, fetch_ok, parse_json, unix_seconds,
};
use crate::{
    RpcError,
    acl::{
        fetch::{FetchRequest, RetryPolicy, redacted_url},
        provider_keys::ProviderKeyCache,
    },
    error::invalid_request,
};

/// A request to start an OIDC login.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct BeginOidc {
    pub tenancy: Tenancy,
    /// Name of the auth method.
    pub method: Str,
    /// Redirect URI to which the provider returns the browser.
    pub redirect: Str,
    /// Random client nonce, which must be presented again to complete the login.
    pub nonce: Secret<String>,
    /// Metadata appended to the token's description.
    pub meta: BTreeMap<Str, Str>,
}

/// Builds the provider's authorization URL. The details of the pending login are encoded in the
/// URL's signed `state` parameter.
pub(super) async fn login_url(
    method: &AuthMethod,
    provider: &Method,
    params: BeginOidc,
) -> Result<String, RpcError> {
    let BeginOidc { redirect, nonce, meta, .. } = params;
    let settings = settings(method, provider)?;
    settings.check_redirect(&redirect).map_err(invalid_request)?;
    let discovery = fetch_discovery(&settings.provider, &settings.ca).await;
    let endpoint =
        discovery.and_then(|document| discovery_endpoint(&document, "authorization_endpoint"));
    let endpoint = endpoint.map_err(RpcError::InvalidRequest)?;
    let login = OidcLogin {
        redirect,
        meta,
        started_at: unix_seconds(),
        salt: (rt::random(), rt::random()),
    };
    let state = settings.encode_state(&method.name, &login, nonce.expose());
    Ok(settings.login_url(&endpoint, &login, &state))
}

pub(super) fn settings<'m>(
    method: &AuthMethod,
    provider: &'m Method,
) -> Result<&'m OidcSettings, RpcError> {
    let Method::Oidc(settings) = provider else {
        let AuthMethod { name, kind, .. } = method;
        let text = format!("auth method {name:?} is of type {kind:?}, not \"oidc\"");
        return Err(RpcError::InvalidRequest(text));
    };
    Ok(settings)
}

pub(super) fn unknown_state_error() -> RpcError {
    RpcError::InvalidRequest("Provider login failed: Expired or missing OAuth state.".to_owned())
}

/// Exchanges the authorization code and returns the user's verified attributes.
pub(super) async fn complete_login(
    settings: &OidcSettings,
    key_cache: &ProviderKeyCache,
    login: &OidcLogin,
    state: &str,
    code: &str,
) -> Result<Attributes, String> {
    let failed = |reason: String| format!("Provider login failed: {reason}");
    if code.is_empty() {
        return Err(failed("OAuth code parameter not provided".to_owned()));
    }
    let discovery = fetch_discovery(&settings.provider, &settings.ca).await.map_err(failed)?;
    let token_response = exchange_code(settings, &discovery, login, state, code).await;
    let token_response =
        token_response.map_err(|error| failed(format!("Error exchanging oidc code: {error}")))?;
    let unverified = |reason: String| format!("Token verification failed: {reason}");
    let Some(token) = token_response["id_token"].as_str() else {
        return Err(unverified("No id_token found in response.".to_owned()));
    };
    let jwt = Jwt::parse(token).map_err(|reason| unverified(reason.to_owned()))?;
    check_signature(&settings.id_token_settings, key_cache, &jwt).await.map_err(unverified)?;
    let checked = settings.check_id_token(&jwt, state, unix_seconds());
    checked.map_err(|error| unverified(error.to_string()))?;
    // Few auth methods need the userinfo claims, so a failure to fetch them does not fail the
    // login, as in Consul.
    let userinfo_claims = fetch_userinfo(settings, key_cache, &discovery, &token_response)
        .await
        .unwrap_or_else(|error| {
            tracing::warn!(
                error,
                "failed to fetch userinfo from the OIDC provider; continuing without its claims"
            );
            Value::Null
        });
    settings.identify(jwt.claims, userinfo_claims).map_err(|error| unverified(error.to_string()))
}

/// Returns the client authentication methods for the token request, in the order to try them.
fn client_auth_methods(settings: &OidcSettings) -> Result<Vec<ClientAuth>, String> {
    let Some(assertion) = &settings.assertion else {
        return Ok(vec![ClientAuth::Basic, ClientAuth::Form]);
    };
    let id = format!("{:016x}{:016x}", rt::random(), rt::random());
    let jwt = assertion.build_jwt(&settings.client_id, &id, unix_seconds(), pki::sign_rs256);
    let jwt = jwt.ok_or("cannot sign with the OIDCClientAssertion key; it must be an RSA key")?;
    Ok(vec![ClientAuth::Assertion(Secret::new(jwt))])
}

/// Redeems the code at the token endpoint, trying each client authentication method in turn. The
/// error lists every attempt's failure, because only the attempt with the method that the provider
/// expects reveals the real cause.
async fn exchange_code(
    settings: &OidcSettings,
    discovery: &Value,
    login: &OidcLogin,
    state: &str,
    code: &str,
) -> Result<Value, String> {
    let url = discovery_endpoint(discovery, "token_endpoint")?;
    let display_url = redacted_url(&url);
    let mut reasons = Vec::new();
    for auth in client_auth_methods(settings)? {
        let (body, authorization) = settings.token_request(login, state, code, &auth);
        let kind = "application/x-www-form-urlencoded".to_owned();
        let mut headers = vec![
            ("Content-Type".to_owned(), kind),
            ("Accept".to_owned(), "application/json".to_owned()),
        ];
        headers.extend(authorization.map(|value| ("Authorization".to_owned(), value)));
        let fetch =
            FetchRequest { method: HttpMethod::POST, url: &url, ca: &settings.ca, headers, body };
        let response = fetch.send(RetryPolicy::Never).await;
        let response = response.map_err(|error| format!("{display_url}: {error}"))?;
        if response.status.is_success() {
            return parse_json(&response, &url);
        }
        reasons.push(match settings.format_error(&response.body, &auth) {
            Some(error) => format!("{} ({error})", response.status),
            None => response.status.to_string(),
        });
    }
    reasons.dedup();
    Err(format!("{display_url} returned {}", reasons.join(", then ")))
}

/// Fetches the claims from the provider's userinfo endpoint. Returns JSON null if the provider has
/// no such endpoint or issued no access token.
async fn fetch_userinfo(
    settings: &OidcSettings,
    key_cache: &ProviderKeyCache,
    discovery: &Value,
    tokens: &Value,
) -> Result<Value, String> {
    let (Some(url), Some(access)) =
        (discovery["userinfo_endpoint"].as_str(), tokens["access_token"].as_str())
    else {
        return Ok(Value::Null);
    };
    let headers = vec![("Authorization".to_owned(), format!("Bearer {access}"))];
    let fetch = FetchRequest { headers, ..FetchRequest::get(url, &settings.ca) };
    let response = fetch_ok(&fetch, RetryPolicy::Never).await?;
    if !response.has_content_type("application/jwt") {
        return parse_json(&response, url);
    }
    let jwt = Jwt::parse(&String::from_utf8_lossy(&response.body))?;
    check_signature(&settings.id_token_settings, key_cache, &jwt).await?;
    Ok(jwt.claims)
}
