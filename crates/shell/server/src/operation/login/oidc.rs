//! Logging in at an OpenID provider with a browser.

use std::collections::BTreeMap;

use http::Method as Verb;
use model::{
    Secret, Str, Tenancy,
    acl::{
        AuthMethod,
        login::{Attributes, Jwt, Method, OidcLogin, OidcSettings},
    },
};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::{
    super::acl::invalid,
    ask::{check_signature, facts, fetch_json, now},
};
use crate::{DoorError, Server, fetch::Fetch, provider_keys::ProviderKeys, rt};

/// A wish to log in with a browser.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct BeginOidc {
    /// Where the method is.
    pub tenancy: Tenancy,
    /// Its name.
    pub method: Str,
    /// Where the provider sends the browser to.
    pub redirect: Str,
    /// Random: whoever ends the login must know it.
    pub nonce: Secret<String>,
    /// For people: what the token is for.
    pub meta: BTreeMap<Str, Str>,
}

impl Server {
    /// Where a browser can log in.
    ///
    /// # Errors
    /// When the method is of another type, or the browser may not come back to where it should.
    pub(in super::super) async fn begin_oidc(
        &self,
        wanted: BeginOidc,
    ) -> Result<String, DoorError> {
        self.ready_soon().await?;
        let BeginOidc { tenancy, method, redirect, nonce, meta } = wanted;
        let (method, provider) = self.provider(&tenancy, &method)?;
        let settings = settings(&method, &provider)?;
        settings.check_redirect(&redirect).map_err(invalid)?;
        let endpoint = endpoint(settings, "authorization_endpoint").await;
        let endpoint = endpoint.map_err(DoorError::Invalid)?;
        let login = OidcLogin { redirect, meta, began: now(), salt: (rt::random(), rt::random()) };
        let state = settings.state(&method.name, &login, nonce.expose());
        Ok(settings.login_url(&endpoint, &login, &state))
    }
}

pub(super) fn settings<'m>(
    method: &AuthMethod,
    provider: &'m Method,
) -> Result<&'m OidcSettings, DoorError> {
    let Method::Oidc(settings) = provider else {
        let AuthMethod { name, kind, .. } = method;
        let text = format!("auth method {name:?} is of type {kind:?}, and not \"oidc\"");
        return Err(DoorError::Invalid(text));
    };
    Ok(settings)
}

pub(super) fn unknown_state() -> DoorError {
    DoorError::Invalid("Provider login failed: Expired or missing OAuth state.".to_owned())
}

async fn endpoint(settings: &OidcSettings, name: &str) -> Result<String, String> {
    let facts = facts(&settings.provider, &settings.ca).await?;
    let url = facts[name].as_str().map(str::to_owned);
    url.ok_or_else(|| format!("the provider names no {name}"))
}

/// Finds out who has logged in, with the provider's code.
pub(super) async fn redeem(
    settings: &OidcSettings,
    kept: &ProviderKeys,
    login: &OidcLogin,
    state: &str,
    code: &str,
) -> Result<Attributes, String> {
    let failed = |reason: String| format!("Provider login failed: {reason}");
    if code.is_empty() {
        return Err(failed("OAuth code parameter not provided".to_owned()));
    }
    let answer = exchange(settings, login, code).await;
    let answer = answer.map_err(|error| failed(format!("Error exchanging oidc code: {error}")))?;
    let unverified = |reason: String| format!("Token verification failed: {reason}");
    let Some(token) = answer["id_token"].as_str() else {
        return Err(unverified("No id_token found in response.".to_owned()));
    };
    let jwt = Jwt::parse(token).map_err(|reason| unverified(reason.to_owned()))?;
    check_signature(&settings.tokens, kept, &jwt).await.map_err(unverified)?;
    let checked = settings.check(&jwt, state, now());
    checked.map_err(|error| unverified(error.to_string()))?;
    let more = about(settings, &answer).await.unwrap_or_default();
    settings.identify(jwt.claims, more).map_err(|error| unverified(error.to_string()))
}

async fn exchange(settings: &OidcSettings, login: &OidcLogin, code: &str) -> Result<Value, String> {
    let url = endpoint(settings, "token_endpoint").await?;
    let ask = async |in_form| {
        let (body, authorization) = settings.exchange(login, code, in_form);
        let kind = "application/x-www-form-urlencoded".to_owned();
        let mut headers = vec![
            ("Content-Type".to_owned(), kind),
            ("Accept".to_owned(), "application/json".to_owned()),
        ];
        headers.extend(authorization.map(|value| ("Authorization".to_owned(), value)));
        let (method, url, ca) = (Verb::POST, url.as_str(), &*settings.ca);
        fetch_json(Fetch { method, url, ca, headers, body }).await
    };
    match ask(false).await {
        Ok(answer) => Ok(answer),
        Err(_) => ask(true).await,
    }
}

/// What else the provider says of somebody. Few need it, so that it may fail.
async fn about(settings: &OidcSettings, answer: &Value) -> Option<Value> {
    let access = answer["access_token"].as_str()?;
    let url = endpoint(settings, "userinfo_endpoint").await.ok()?;
    let headers = vec![("Authorization".to_owned(), format!("Bearer {access}"))];
    fetch_json(Fetch { headers, ..Fetch::get(&url, &settings.ca) }).await.ok()
}
