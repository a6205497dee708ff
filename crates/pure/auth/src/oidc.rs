//! The `oidc` auth method, which runs the authorization code flow against an OpenID Connect
//! provider.
//!
//! Servers keep no per-login state. The login is encoded in the `state` parameter, and the browser
//! carries that parameter to the provider and back. An HMAC authenticates the parameter. The HMAC
//! key is the client secret or the client assertion key.

use std::collections::BTreeMap;

use base64::{
    Engine,
    engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD},
};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use sha2::{Digest, Sha256};

use super::{Attributes, ClientAssertion, Jwt, JwtSettings, claims::check_audience};
use model::{
    Secret, Str,
    acl::{InvalidObject, REDACTED, hmac},
};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use syntax::decoder::Fields;

/// Time allowed to complete a login at the provider, in seconds.
const LOGIN_TIMEOUT_SECS: i64 = 600;

/// Maximum length of a provider's error message when it is returned to the caller, in characters.
const MAX_ERROR_CHARS: usize = 400;

/// Value of `client_assertion_type` for a JWT assertion (RFC 7523, 2.2).
const JWT_BEARER_ASSERTION_TYPE: &str = "urn:ietf:params:oauth:client-assertion-type:jwt-bearer";

/// Client authentication method for the token request.
#[derive(Clone, Debug)]
pub enum ClientAuth {
    /// The client secret in an HTTP Basic header (`client_secret_basic`).
    Basic,
    /// The client secret in the form body (`client_secret_post`).
    Form,
    /// A signed JWT assertion (`private_key_jwt`).
    Assertion(Secret<String>),
}

/// Configuration of an `oidc` auth method.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OidcSettings {
    /// Validation settings for the provider's ID tokens.
    pub id_token_settings: JwtSettings,
    /// The provider's discovery URL.
    pub provider: Str,
    /// PEM CA certificates for the provider. If empty, the system roots are used.
    pub ca: Str,
    /// OAuth client ID, from `OIDCClientID`.
    pub client_id: Str,
    /// Settings for client authentication with a signed JWT. If present, they are used instead of
    /// the client secret.
    pub assertion: Option<ClientAssertion>,
    secret: Secret<String>,
    pkce: bool,
    redirects: Vec<Str>,
    scopes: Vec<Str>,
    acr_values: Vec<Str>,
}

/// State of an OIDC login in progress, encoded in the `state` parameter.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OidcLogin {
    /// Redirect URI to which the provider returns the browser.
    pub redirect: Str,
    /// Caller-supplied metadata describing the token.
    pub meta: BTreeMap<Str, Str>,
    /// Start time, in seconds since the Unix epoch.
    #[serde(rename = "began")]
    pub started_at: i64,
    /// Random value that makes each login unique.
    pub salt: (u64, u64),
}

impl OidcSettings {
    pub(super) fn read(fields: &mut Fields<'_, '_>) -> Result<Self, InvalidObject> {
        fields.ignore(&["VerboseOIDCLogging"]);
        let provider = fields.text("OIDCDiscoveryURL");
        let ca = fields.text("OIDCDiscoveryCACert");
        let client_id = fields.text("OIDCClientID");
        let secret = fields.text("OIDCClientSecret");
        let redirects = fields.strings("AllowedRedirectURIs");
        let scopes = fields.strings("OIDCScopes");
        let acr_values = fields.strings("OIDCACRValues");
        let pkce = fields.flag("OIDCClientUsePKCE").unwrap_or(true);
        let assertion =
            fields.nested("OIDCClientAssertion", |fields| ClientAssertion::read(fields, &provider));
        let id_token_settings = JwtSettings::read_for_oidc(fields, &provider, &ca)?;
        let assertion = assertion.transpose()?;
        if assertion.is_some() && !secret.is_empty() {
            let text = "only one of 'OIDCClientSecret' and 'OIDCClientAssertion' may be set";
            return InvalidObject::err(text);
        }
        for (is_missing, field) in [
            (provider.is_empty(), "OIDCDiscoveryURL"),
            (client_id.is_empty(), "OIDCClientID"),
            (secret.is_empty() && assertion.is_none(), "OIDCClientSecret"),
            (redirects.is_empty(), "AllowedRedirectURIs"),
        ] {
            if is_missing {
                return InvalidObject::err(format!("'{field}' must be set for type \"oidc\""));
            }
        }
        let secret = Secret::new(secret.to_string());
        Ok(Self {
            id_token_settings,
            provider,
            ca,
            client_id,
            assertion,
            secret,
            pkce,
            redirects,
            scopes,
            acr_values,
        })
    }

    /// Checks `url` against `AllowedRedirectURIs`. The port of a loopback address is ignored,
    /// because a local client listens on any free port.
    pub fn check_redirect(&self, url: &str) -> Result<(), InvalidObject> {
        match self
            .redirects
            .iter()
            .any(|allowed| without_loopback_port(allowed) == without_loopback_port(url))
        {
            _ if url.is_empty() => InvalidObject::err("missing redirect_uri"),
            true => Ok(()),
            false => InvalidObject::err(format!("unauthorized redirect_uri: {url}")),
        }
    }

    /// Encodes `login` as an authenticated `state` parameter. Completing the login requires the
    /// same `nonce`.
    pub fn encode_state(&self, method: &str, login: &OidcLogin, nonce: &str) -> String {
        let login = serde_json::to_vec(login).unwrap_or_default();
        let login = URL_SAFE_NO_PAD.encode(login);
        let mac = self.mac(&["state", method, nonce, &login]);
        format!("{login}.{mac}")
    }

    /// Decodes a `state` parameter. Returns `None` if it is forged, expired, or was issued for
    /// another method or nonce.
    pub fn decode_state(
        &self,
        method: &str,
        state: &str,
        nonce: &str,
        now: i64,
    ) -> Option<OidcLogin> {
        let (login, mac) = state.split_once('.')?;
        let expected = self.mac(&["state", method, nonce, login]);
        // Hash both MACs again before comparing them, so that the comparison time reveals nothing
        // about the expected MAC.
        if self.mac(&[mac]) != self.mac(&[&expected]) {
            return None;
        }
        let login: OidcLogin = serde_json::from_slice(&URL_SAFE_NO_PAD.decode(login).ok()?).ok()?;
        (login.started_at..=login.started_at.saturating_add(LOGIN_TIMEOUT_SECS))
            .contains(&now)
            .then_some(login)
    }

    /// Computes an HMAC of `texts`, keyed with the client secret or assertion key.
    fn mac(&self, texts: &[&str]) -> String {
        let text: String = texts.iter().map(|text| format!("{} {text} ", text.len())).collect();
        let key = self.assertion.as_ref().map_or(&self.secret, |assertion| &assertion.key);
        hex::encode(hmac(key.expose().as_bytes(), text.as_bytes()))
    }

    /// Derives the nonce that binds the ID token to this login.
    fn nonce(&self, state: &str) -> String {
        self.mac(&["nonce", state])
    }

    /// Derives the PKCE code verifier (RFC 7636) from `state`. Any server can therefore complete
    /// the login, and the verifier never passes through the browser.
    fn pkce_verifier(&self, state: &str) -> String {
        self.mac(&["pkce", state])
    }

    /// Builds the authorization URL from the provider's authorization `endpoint`.
    pub fn login_url(&self, endpoint: &str, login: &OidcLogin, state: &str) -> String {
        let scopes = ["openid"].into_iter().chain(self.scopes.iter().map(|scope| &**scope));
        let scopes = scopes.collect::<Vec<_>>().join(" ");
        let nonce = self.nonce(state);
        let acr_values = self.acr_values.join(" ");
        let challenge = URL_SAFE_NO_PAD.encode(Sha256::digest(self.pkce_verifier(state)));
        let mut fields = vec![
            ("client_id", &*self.client_id),
            ("nonce", &nonce),
            ("redirect_uri", &login.redirect),
            ("response_type", "code"),
            ("scope", &scopes),
            ("state", state),
        ];
        if self.pkce {
            fields.extend([("code_challenge", &*challenge), ("code_challenge_method", "S256")]);
        }
        if !acr_values.is_empty() {
            fields.insert(0, ("acr_values", &acr_values));
        }
        let separator = if endpoint.contains('?') { '&' } else { '?' };
        format!("{endpoint}{separator}{}", encode_form(&fields))
    }

    /// Returns the body and `Authorization` header of the token request that redeems `code`.
    pub fn token_request(
        &self,
        login: &OidcLogin,
        state: &str,
        code: &str,
        auth: &ClientAuth,
    ) -> (String, Option<String>) {
        let secret = self.secret.expose().as_str();
        let verifier = self.pkce_verifier(state);
        let mut fields = vec![
            ("code", code),
            ("grant_type", "authorization_code"),
            ("redirect_uri", &login.redirect),
        ];
        if self.pkce {
            fields.push(("code_verifier", &verifier));
        }
        match auth {
            ClientAuth::Basic => {
                let pair = format!("{}:{}", query_escape(&self.client_id), query_escape(secret));
                return (encode_form(&fields), Some(format!("Basic {}", STANDARD.encode(pair))));
            }
            ClientAuth::Form => {
                fields.extend([("client_id", &*self.client_id), ("client_secret", secret)]);
            }
            ClientAuth::Assertion(jwt) => fields.extend([
                ("client_id", &*self.client_id),
                ("client_assertion_type", JWT_BEARER_ASSERTION_TYPE),
                ("client_assertion", jwt.expose().as_str()),
            ]),
        }
        (encode_form(&fields), None)
    }

    /// Formats `error` and `error_description` of a token endpoint's error response (RFC 6749, 5.2)
    /// as one truncated line. Client credentials are redacted in case the provider echoes them.
    pub fn format_error(&self, body: &[u8], auth: &ClientAuth) -> Option<String> {
        let response: Value = serde_json::from_slice(body).ok()?;
        let parts = ["error", "error_description"].map(|name| response[name].as_str());
        let mut text = parts.into_iter().flatten().collect::<Vec<_>>().join(": ");
        let credential = match auth {
            ClientAuth::Assertion(jwt) => jwt.expose(),
            ClientAuth::Basic | ClientAuth::Form => self.secret.expose(),
        };
        let basic = STANDARD.encode(format!(
            "{}:{}",
            query_escape(&self.client_id),
            query_escape(credential)
        ));
        for echo in [basic, query_escape(credential), credential.clone()] {
            text = text.replace(&echo, REDACTED);
        }
        let text: String = text.chars().take(MAX_ERROR_CHARS).collect();
        (!text.is_empty()).then(|| model::escaped(&text))
    }

    /// Validates an ID token whose signature has been verified, for the login identified by
    /// `state`. `now` is in seconds since the Unix epoch.
    ///
    /// # Errors
    /// Fails if the time, issuer, audience or nonce claims are invalid.
    pub fn check_id_token(&self, jwt: &Jwt, state: &str, now: i64) -> Result<(), InvalidObject> {
        self.id_token_settings.check_claims(jwt, now).map_err(InvalidObject)?;
        check_audience(&jwt.claims, std::slice::from_ref(&self.client_id), true)
            .map_err(InvalidObject)?;
        if jwt.claims["nonce"].as_str() == Some(&*self.nonce(state)) {
            Ok(())
        } else {
            InvalidObject::err("Invalid ID token nonce.")
        }
    }

    /// Maps validated ID token claims to attributes. The claims in `userinfo` are merged in if
    /// their `sub` claim equals that of the ID token.
    ///
    /// # Errors
    /// Fails if a mapped claim has an unexpected type.
    pub fn identify(
        &self,
        mut claims: Value,
        userinfo: Value,
    ) -> Result<Attributes, InvalidObject> {
        if let (Value::Object(claims), Value::Object(userinfo)) = (&mut claims, userinfo)
            && claims.get("sub") == userinfo.get("sub")
        {
            claims.extend(userinfo);
        }
        self.id_token_settings.attributes(&claims).map_err(InvalidObject)
    }
}

/// Strips the port from a loopback URL.
fn without_loopback_port(url: &str) -> String {
    let (scheme, rest) = url.split_once("://").unwrap_or(("", url));
    let (host, path) = rest.split_at(rest.find(['/', '?', '#']).unwrap_or(rest.len()));
    let name = host.trim_end_matches(|c: char| c.is_ascii_digit()).strip_suffix(':');
    let loopback =
        ["localhost", "127.0.0.1", "[::1]"].into_iter().find(|loopback| name == Some(*loopback));
    format!("{scheme}://{}{path}", loopback.unwrap_or(host))
}

fn encode_form(fields: &[(&str, &str)]) -> String {
    let pairs = fields.iter().map(|(name, value)| format!("{name}={}", query_escape(value)));
    pairs.collect::<Vec<_>>().join("&")
}

/// Form-encodes `text` like Go's `url.QueryEscape`.
fn query_escape(text: &str) -> String {
    const QUERY_ENCODE_SET: &AsciiSet =
        &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');
    utf8_percent_encode(text, QUERY_ENCODE_SET).to_string().replace("%20", "+")
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use syntax::decoder::read_object;

    fn settings() -> OidcSettings {
        let config = json!({
            "OIDCDiscoveryURL": "http://provider",
            "OIDCClientID": "consul",
            "OIDCClientSecret": "hunter2",
            "AllowedRedirectURIs": ["http://localhost:8550/oidc/callback", "https://ui/oidc"],
            "OIDCScopes": ["groups"],
            "ClaimMappings": {"name": "name", "email": "email"},
        });
        let mut problems = Vec::new();
        let settings = read_object("", &config, &mut problems, OidcSettings::read).unwrap();
        assert!(problems.is_empty(), "{problems:?}");
        settings
    }

    fn login() -> OidcLogin {
        let redirect = "http://localhost:8550/oidc/callback".into();
        OidcLogin { redirect, meta: BTreeMap::new(), started_at: 1_000, salt: (1, 2) }
    }

    #[test]
    fn state_is_bound_to_method_nonce_and_time() {
        let settings = settings();
        let state = settings.encode_state("m", &login(), "mine");
        assert_eq!(settings.decode_state("m", &state, "mine", 1_600), Some(login()));
        let forged = state.replacen('e', "f", 1);
        for (method, state, nonce, now) in [
            ("other", &*state, "mine", 1_000),
            ("m", &state, "theirs", 1_000),
            ("m", &state, "mine", 1_601),
            ("m", &forged, "mine", 1_000),
            ("m", "", "mine", 1_000),
        ] {
            assert_eq!(settings.decode_state(method, state, nonce, now), None);
        }
    }

    /// Covers acl/A-54 in `tests/inventory/acl.md`.
    #[test]
    fn accepts_only_allowed_redirect_uris() {
        let settings = settings();
        for (url, is_allowed) in [
            ("http://localhost:9999/oidc/callback", true),
            ("http://localhost/oidc/callback", true),
            ("https://ui/oidc", true),
            ("https://ui:444/oidc", false),
            ("http://localhost.evil/oidc/callback", false),
            ("http://localhost:1@evil/oidc/callback", false),
            ("", false),
        ] {
            assert_eq!(settings.check_redirect(url).is_ok(), is_allowed, "{url}");
        }
    }

    #[test]
    fn builds_authorization_url_and_token_request() {
        let settings = settings();
        let url = settings.login_url("http://provider/auth", &login(), "s");
        let redirect = "redirect_uri=http%3A%2F%2Flocalhost%3A8550%2Foidc%2Fcallback";
        assert!(url.starts_with("http://provider/auth?client_id=consul&nonce="), "{url}");
        assert!(url.contains(redirect) && url.contains("&scope=openid+groups&state=s&"), "{url}");
        let (form, header) = settings.token_request(&login(), "s", "c/d", &ClientAuth::Basic);
        assert!(form.starts_with("code=c%2Fd&grant_type=authorization_code&"), "{form}");
        assert_eq!(header.as_deref(), Some("Basic Y29uc3VsOmh1bnRlcjI="));
        let (form, _) = settings.token_request(&login(), "s", "c", &ClientAuth::Form);
        assert!(form.ends_with("&client_secret=hunter2"));
    }

    #[test]
    fn id_token_must_match_client_and_nonce() {
        let settings = settings();
        let check = |audience: &str, nonce: &str| {
            let claims = json!({"iss": "http://provider", "aud": audience, "iat": 1_000, "exp": 2_000, "nonce": nonce});
            let algorithm = "RS256".to_owned();
            let signing_input = String::new();
            let jwt = Jwt { algorithm, key_id: None, claims, signing_input, signature: Vec::new() };
            settings.check_id_token(&jwt, "s", 1_000).map_err(|error| error.to_string())
        };
        assert_eq!(check("consul", &settings.nonce("s")), Ok(()));
        assert_eq!(check("consul", &settings.nonce("t")).unwrap_err(), "Invalid ID token nonce.");
        assert!(check("other", &settings.nonce("s")).unwrap_err().contains("aud claim"));
    }

    #[test]
    fn ignores_userinfo_of_another_subject() {
        let claims = json!({"sub": "1", "name": "Ann"});
        let email = |sub: &str| {
            let userinfo = json!({"sub": sub, "email": "ann@corp"});
            let attributes = settings().identify(claims.clone(), userinfo).unwrap();
            attributes.values["value.email"].clone()
        };
        assert_eq!((email("1"), email("2")), ("ann@corp".to_owned(), String::new()));
    }
}
