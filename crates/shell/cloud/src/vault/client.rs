//! Requests to Vault, and the token that they carry.

use std::{fmt, sync::Arc, time::Duration};

use connector::redirect;
use http::{Method, Uri};
use model::{Secret, connect::VaultSettings};
use rustls::ClientConfig;
use serde_json::Value;
use tokio::sync::Mutex;

use super::{
    login,
    transport::{load_tls, non_empty, tcp_route},
};
use crate::{
    environment::Environment,
    request::{Request, Response, Route, encode},
};

const TIMEOUT: Duration = Duration::from_secs(10);
/// Timeout for the generation of a key, which is slow for RSA.
const GENERATE_TIMEOUT: Duration = Duration::from_secs(60);
/// Remaining lifetime below which any token is renewed, so that it lasts until the next check.
const MIN_TOKEN_SECS: u64 = 30;
/// Maximum length of the text that an error quotes from Vault.
const MAX_QUOTED_CHARS: usize = 300;
const LOOKUP: &str = "auth/token/lookup-self";
const SET_CONFIG: &str = "consul connect ca set-config";

/// A client for one configuration. With an auth method, it logs in whenever it has no valid token.
pub struct VaultClient {
    settings: VaultSettings,
    environment: Environment,
    /// Empty before the first login. Locked during a login, so that concurrent requests share it.
    token: Mutex<Secret<String>>,
    /// Cleared when a connection fails, so that replaced certificate files are read again.
    tls: Mutex<Option<Arc<ClientConfig>>>,
}

/// The lifetime of a token.
#[derive(Clone, Copy, Debug)]
pub struct TokenLease {
    remaining_secs: u64,
    /// Zero for a token that never expires.
    granted_secs: u64,
    is_renewable: bool,
}

/// A request without its token.
pub(super) struct Call<'c> {
    pub(super) method: Method,
    pub(super) namespace: &'c str,
    pub(super) path: String,
    /// `null` for no body.
    pub(super) body: Value,
}

impl fmt::Debug for VaultClient {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("VaultClient").finish_non_exhaustive()
    }
}

impl VaultClient {
    /// Creates a client.
    ///
    /// # Errors
    /// Fails if the settings are invalid, as those of a restored snapshot may be.
    pub fn new(settings: VaultSettings, environment: Environment) -> Result<Self, String> {
        let invalid = |reason| format!("invalid settings for Vault: {reason}; run {SET_CONFIG}");
        settings.validate().map_err(invalid)?;
        let token = Mutex::new(Secret::new(settings.token.expose().trim().to_owned()));
        Ok(Self { settings, environment, token, tls: Mutex::default() })
    }

    pub const fn settings(&self) -> &VaultSettings {
        &self.settings
    }

    /// Checks that Vault is available and accepts the token.
    pub async fn look_up_token(&self) -> Result<TokenLease, String> {
        let found = self.json(&self.auth_call(Method::GET, LOOKUP)).await?;
        let data = &found["data"];
        Ok(TokenLease {
            remaining_secs: data["ttl"].as_u64().unwrap_or_default(),
            granted_secs: data["creation_ttl"].as_u64().unwrap_or_default(),
            is_renewable: data["renewable"].as_bool().unwrap_or_default(),
        })
    }

    /// Renews the token at half of its lifetime, and logs in again if that does not extend it.
    /// Returns the remaining seconds of a configured token that cannot be extended.
    pub async fn renew_token(&self, lease: TokenLease) -> Result<Option<u64>, String> {
        if lease.granted_secs == 0 {
            return Ok(None);
        }
        let half = lease.granted_secs / 2;
        let mut remaining = lease.remaining_secs;
        if lease.is_renewable && remaining <= half.max(MIN_TOKEN_SECS) {
            match self.json(&self.auth_call(Method::POST, "auth/token/renew-self")).await {
                Ok(renewed) => remaining = renewed["auth"]["lease_duration"].as_u64().unwrap_or(0),
                Err(error) if !self.can_log_in() => return Err(error),
                Err(_) => remaining = 0,
            }
        }
        if !self.can_log_in() {
            return Ok((remaining <= half || !lease.is_renewable).then_some(remaining));
        }
        if remaining <= half {
            let token = self.log_in().await?;
            *self.token.lock().await = token;
        }
        Ok(None)
    }

    fn can_log_in(&self) -> bool {
        !self.settings.login_type.is_empty()
    }

    fn auth_call(&self, method: Method, path: &str) -> Call<'_> {
        // As in Consul, the variable does not apply to the mounts.
        let namespace = non_empty(&self.settings.namespace)
            .or_else(|| self.environment.variable("VAULT_NAMESPACE"))
            .unwrap_or_default();
        Call { method, namespace, path: path.to_owned(), body: Value::Null }
    }

    /// Sends a request that must succeed. An empty response is `null`.
    pub(super) async fn json(&self, call: &Call<'_>) -> Result<Value, String> {
        let response = self.send(call).await?;
        match response.status {
            200 => serde_json::from_str(&response.body).map_err(|_| {
                self.error(&format!("returned no JSON for {:?}; check Address", call.path))
            }),
            204 => Ok(Value::Null),
            _ => Err(self.explain(call, &response)),
        }
    }

    /// Sends a request, and repeats it after a new login if the token is invalid. Status 403 in the
    /// result therefore means that the token's policy denies the request.
    pub(super) async fn send(&self, call: &Call<'_>) -> Result<Response, String> {
        let token = self.token_other_than("").await?;
        let response = self.exchange(call, token.expose()).await?;
        // Vault returns 403 both for an invalid token and for a denied path, so look the token up
        // to tell them apart.
        let lookup = self.auth_call(Method::GET, LOOKUP);
        if response.status != 403 || self.exchange(&lookup, token.expose()).await?.status != 403 {
            return Ok(response);
        }
        let token = self.token_other_than(token.expose()).await?;
        self.exchange(call, token.expose()).await
    }

    /// Returns the current token. If that is the `invalid` one, logs in first to replace it.
    async fn token_other_than(&self, invalid: &str) -> Result<Secret<String>, String> {
        let token = tokio::time::timeout(TIMEOUT, self.token.lock()).await;
        let mut token = token.map_err(|_| self.error("has not completed a login; try again"))?;
        if token.expose() == invalid {
            if !self.can_log_in() {
                return Err(self.error(&format!(
                    "rejects the token, which has expired, was revoked or may not read {LOOKUP}; \
                     set a new Token or an AuthMethod with {SET_CONFIG}"
                )));
            }
            *token = self.log_in().await?;
        }
        Ok(token.clone())
    }

    async fn log_in(&self) -> Result<Secret<String>, String> {
        let kind = &*self.settings.login_type;
        let path = self.settings.login_path();
        let body = Box::pin(login::body(&self.settings, &self.environment)).await;
        let body = body.map_err(|cause| format!("cannot log in to Vault by {kind}: {cause}"))?;
        let call = Call { body, ..self.auth_call(Method::POST, &path) };
        let response = self.exchange(&call, "").await?;
        let found: Value = serde_json::from_str(&response.body).unwrap_or_default();
        if let Some(token) = found["auth"]["client_token"].as_str().filter(|it| !it.is_empty()) {
            return Ok(Secret::new(token.to_owned()));
        }
        // Vault may repeat a credential. A JWT can be removed from its message; the credentials of
        // other methods may come back escaped or decoded, so their messages are dropped.
        let jwt = call.body["jwt"].as_str().map(str::trim).filter(|jwt| !jwt.is_empty());
        let reason =
            jwt.map(|jwt| quote(&response.body.replace(jwt, "hidden"))).unwrap_or_default();
        Err(self.unavailable(&response).unwrap_or_else(|| {
            self.error(&format!(
                "rejects the login at {path:?} with status {}{reason}; check AuthMethod and its \
                 role in Vault",
                response.status
            ))
        }))
    }

    /// Sends a request, and follows the redirect of a standby node to the active one.
    async fn exchange(&self, call: &Call<'_>, token: &str) -> Result<Response, String> {
        let path = call.path.split('/').map(encode).collect::<Vec<_>>().join("/");
        let socket = self.settings.socket_path();
        let base = if socket.is_some() { "http://localhost" } else { &*self.settings.address };
        let url = format!("{}/v1/{path}", base.trim_end_matches('/'));
        let response = Box::pin(self.exchange_at(&url, socket, call, token)).await?;
        let Some(active) = redirect_target(&url, &response) else { return Ok(response) };
        if url.starts_with("https:") && !active.starts_with("https:") {
            return Err(self.error("redirects to a node without TLS; correct api_addr in Vault"));
        }
        // A relative redirect stays on the socket, for which `base` is only a placeholder.
        let socket = socket.filter(|_| active.starts_with(&format!("{base}/")));
        Box::pin(self.exchange_at(&active, socket, call, token)).await
    }

    async fn exchange_at(
        &self,
        url: &str,
        socket: Option<&str>,
        call: &Call<'_>,
        token: &str,
    ) -> Result<Response, String> {
        let tls = if url.starts_with("https:") { Some(self.tls().await?) } else { None };
        let route = match socket {
            Some(path) => Route::Socket(path),
            None => tcp_route(&self.environment)?,
        };
        let request = Request::new(call.method.clone(), url)
            .header("x-vault-request", Some("true"))
            .header("x-vault-token", non_empty(token))
            .header("x-vault-namespace", non_empty(call.namespace));
        let request = Request {
            body: if call.body.is_null() { String::new() } else { call.body.to_string() },
            tls,
            server_name: non_empty(&self.settings.tls_server_name)
                .or_else(|| self.environment.variable("VAULT_TLS_SERVER_NAME")),
            route: Some(route),
            timeout: if url.ends_with("/generate/internal") { GENERATE_TIMEOUT } else { TIMEOUT },
            ..request
        };
        let sent = Box::pin(request.send_once()).await;
        match sent {
            Ok(mut response) => {
                if response.status != 200 && !token.is_empty() {
                    response.body = response.body.replace(token, "hidden");
                }
                Ok(response)
            }
            Err(cause) => {
                *self.tls.lock().await = None;
                Err(self
                    .error(&format!("is unreachable ({cause}); check Vault, Address and CAFile")))
            }
        }
    }

    async fn tls(&self) -> Result<Arc<ClientConfig>, String> {
        let mut tls = self.tls.lock().await;
        if let Some(config) = tls.as_ref() {
            return Ok(Arc::clone(config));
        }
        let failed = |cause| format!("TLS for Vault: {cause}; every server needs these files");
        let config = load_tls(&self.settings, &self.environment).map_err(failed)?;
        *tls = Some(Arc::clone(&config));
        Ok(config)
    }

    pub(super) fn explain(&self, call: &Call<'_>, response: &Response) -> String {
        let Call { method, path, .. } = call;
        self.unavailable(response).unwrap_or_else(|| {
            self.error(&match response.status {
                403 => format!("denies {method} {path:?}; allow it in the token's policy"),
                status => format!(
                    "rejects {method} {path:?} with status {status}{}; check the mount in Vault",
                    quote(&response.body)
                ),
            })
        })
    }

    /// Returns an error message if the response shows that Vault serves no requests at all, for
    /// example because it is sealed.
    fn unavailable(&self, response: &Response) -> Option<String> {
        Some(self.error(match response.status {
            503 if response.body.contains("sealed") => "is sealed; unseal it",
            502..=504 => "is unavailable; check that it has an active node",
            429 => "limits the request rate; raise its quota, or lower CSRMaxPerSecond",
            300..=399 => "redirects to no active node; set Address to its active node",
            _ => return None,
        }))
    }

    pub(super) fn error(&self, predicate: &str) -> String {
        format!("Vault at {} {predicate}", self.settings.address)
    }
}

/// Returns the URL to which Vault redirects a request for `url`.
fn redirect_target(url: &str, response: &Response) -> Option<String> {
    let is_redirect = matches!(response.status, 301 | 302 | 307);
    let location = response.location.as_deref().filter(|_| is_redirect)?;
    Some(redirect::resolve(&url.parse::<Uri>().ok()?, location)?.to_string())
}

/// Returns the first message of an error response in parentheses, as printable ASCII.
fn quote(body: &str) -> String {
    let body: Value = serde_json::from_str(body).unwrap_or_default();
    let Some(text) = body["errors"][0].as_str() else { return String::new() };
    let text: String = text.chars().take(MAX_QUOTED_CHARS).collect();
    let words = text.split(|c: char| !c.is_ascii_graphic()).filter(|word| !word.is_empty());
    format!(" ({})", words.collect::<Vec<_>>().join(" "))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use serde_json::json;

    use super::*;

    proptest! {
        #[test]
        fn quoted_errors_are_one_short_line(text in "(?s).{0,400}") {
            for quoted in [quote(&text), quote(&json!({"errors": [text]}).to_string())] {
                prop_assert!(quoted.len() <= MAX_QUOTED_CHARS + 3);
                prop_assert!(!quoted.contains(char::is_control));
            }
        }
    }
}
