//! Auth methods of type `oidc`: an OpenID provider vouches for people who log in there with a
//! browser.
//!
//! Nothing is remembered while they do. The state that their browser carries to the provider and
//! back says what the login is about, and a code made with the client's secret protects it.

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

/// How long somebody may take to log in at the provider, in seconds.
const PATIENCE: i64 = 600;

/// Maximum length of a provider's error message that is passed on, in characters.
const MAX_ERROR: usize = 400;

/// `client_assertion_type` of a JWT (RFC 7523, 2.2).
const JWT_BEARER: &str = "urn:ietf:params:oauth:client-assertion-type:jwt-bearer";

/// How a token request authenticates the client.
#[derive(Clone, Debug)]
pub enum ClientAuth {
    /// `client_secret_basic`
    Basic,
    /// `client_secret_post`
    Form,
    /// `private_key_jwt`, with this assertion.
    Assertion(Secret<String>),
}

/// The settings of such a method.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OidcSettings {
    /// How the provider's tokens are taken.
    pub tokens: JwtSettings,
    /// The provider's URL.
    pub provider: Str,
    /// PEM certificates that the provider is trusted by; the machine's if empty.
    pub ca: Str,
    /// `OIDCClientID`
    pub client: Str,
    /// Replaces the client secret if it is set.
    pub assertion: Option<ClientAssertion>,
    secret: Secret<String>,
    pkce: bool,
    redirects: Vec<Str>,
    scopes: Vec<Str>,
    classes: Vec<Str>,
}

/// A login that has begun.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OidcLogin {
    /// Where the provider sends the browser to.
    pub redirect: Str,
    /// For people: what the token is for.
    pub meta: BTreeMap<Str, Str>,
    /// When it began, in seconds since the Unix epoch.
    pub began: i64,
    /// Random, so that no two logins look alike.
    pub salt: (u64, u64),
}

impl OidcSettings {
    pub(super) fn read(fields: &mut Fields<'_, '_>) -> Result<Self, InvalidObject> {
        fields.ignore(&["VerboseOIDCLogging"]);
        let (provider, ca) = (fields.text("OIDCDiscoveryURL"), fields.text("OIDCDiscoveryCACert"));
        let (client, secret) = (fields.text("OIDCClientID"), fields.text("OIDCClientSecret"));
        let redirects = fields.texts("AllowedRedirectURIs");
        let (scopes, classes) = (fields.texts("OIDCScopes"), fields.texts("OIDCACRValues"));
        let pkce = fields.flag("OIDCClientUsePKCE").unwrap_or(true);
        let assertion =
            fields.nested("OIDCClientAssertion", |fields| ClientAssertion::read(fields, &provider));
        let tokens = JwtSettings::read_provider(fields, &provider, &ca)?;
        let assertion = assertion.transpose()?;
        if assertion.is_some() && !secret.is_empty() {
            let text = "only one of 'OIDCClientSecret' and 'OIDCClientAssertion' may be set";
            return InvalidObject::because(text);
        }
        for (is_missing, field) in [
            (provider.is_empty(), "OIDCDiscoveryURL"),
            (client.is_empty(), "OIDCClientID"),
            (secret.is_empty() && assertion.is_none(), "OIDCClientSecret"),
            (redirects.is_empty(), "AllowedRedirectURIs"),
        ] {
            if is_missing {
                return InvalidObject::because(format!("'{field}' must be set for type \"oidc\""));
            }
        }
        let secret = Secret::new(secret.to_string());
        Ok(Self {
            tokens,
            provider,
            ca,
            client,
            assertion,
            secret,
            pkce,
            redirects,
            scopes,
            classes,
        })
    }

    /// Checks where the provider is to send a browser to. On the user's own machine any port will
    /// do, because the program that listens there takes one that is free.
    ///
    /// # Errors
    /// When the method does not allow it.
    pub fn check_redirect(&self, url: &str) -> Result<(), InvalidObject> {
        match self.redirects.iter().any(|allowed| without_port(allowed) == without_port(url)) {
            _ if url.is_empty() => InvalidObject::because("missing redirect_uri"),
            true => Ok(()),
            false => InvalidObject::because(format!("unauthorized redirect_uri: {url}")),
        }
    }

    /// The state that stands for a login. Only whoever knows `nonce` can finish it.
    pub fn state(&self, method: &str, login: &OidcLogin, nonce: &str) -> String {
        let login = serde_json::to_vec(login).unwrap_or_default();
        let login = URL_SAFE_NO_PAD.encode(login);
        let code = self.code(&["state", method, nonce, &login]);
        format!("{login}.{code}")
    }

    /// The login that a state stands for. `None` if it was made for somebody else, by somebody
    /// else, or too long ago.
    pub fn login(&self, method: &str, state: &str, nonce: &str, now: i64) -> Option<OidcLogin> {
        let (login, code) = state.split_once('.')?;
        let expected = self.code(&["state", method, nonce, login]);
        // Codes of codes are compared, so that the time it takes says nothing about the first.
        if self.code(&[code]) != self.code(&[&expected]) {
            return None;
        }
        let login: OidcLogin = serde_json::from_slice(&URL_SAFE_NO_PAD.decode(login).ok()?).ok()?;
        (login.began..=login.began.saturating_add(PATIENCE)).contains(&now).then_some(login)
    }

    /// Proves that whoever knows the client's secret has put these texts together.
    fn code(&self, texts: &[&str]) -> String {
        let text: String = texts.iter().map(|text| format!("{} {text} ", text.len())).collect();
        let key = self.assertion.as_ref().map_or(&self.secret, |assertion| &assertion.key);
        hex::encode(hmac(key.expose().as_bytes(), text.as_bytes()))
    }

    /// What the provider's token must repeat, so that one of another login is of no use.
    fn nonce(&self, state: &str) -> String {
        self.code(&["nonce", state])
    }

    /// The PKCE code verifier of a login (RFC 7636). It is derived, so that any server can finish
    /// the login, and never passes through the browser.
    fn verifier(&self, state: &str) -> String {
        self.code(&["pkce", state])
    }

    /// Where a browser begins a login: `endpoint` is the provider's.
    pub fn login_url(&self, endpoint: &str, login: &OidcLogin, state: &str) -> String {
        let scopes = ["openid"].into_iter().chain(self.scopes.iter().map(|scope| &**scope));
        let (scopes, nonce) = (scopes.collect::<Vec<_>>().join(" "), self.nonce(state));
        let classes = self.classes.join(" ");
        let challenge = URL_SAFE_NO_PAD.encode(Sha256::digest(self.verifier(state)));
        let mut fields = vec![
            ("client_id", &*self.client),
            ("nonce", &nonce),
            ("redirect_uri", &login.redirect),
            ("response_type", "code"),
            ("scope", &scopes),
            ("state", state),
        ];
        if self.pkce {
            fields.extend([("code_challenge", &*challenge), ("code_challenge_method", "S256")]);
        }
        if !classes.is_empty() {
            fields.insert(0, ("acr_values", &classes));
        }
        let mark = if endpoint.contains('?') { '&' } else { '?' };
        format!("{endpoint}{mark}{}", form(&fields))
    }

    /// The body and the `Authorization` header of the token request that redeems `code`.
    pub fn exchange(
        &self,
        login: &OidcLogin,
        state: &str,
        code: &str,
        auth: &ClientAuth,
    ) -> (String, Option<String>) {
        let (secret, verifier) = (self.secret.expose().as_str(), self.verifier(state));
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
                let pair = format!("{}:{}", escaped(&self.client), escaped(secret));
                return (form(&fields), Some(format!("Basic {}", STANDARD.encode(pair))));
            }
            ClientAuth::Form => {
                fields.extend([("client_id", &*self.client), ("client_secret", secret)]);
            }
            ClientAuth::Assertion(jwt) => fields.extend([
                ("client_id", &*self.client),
                ("client_assertion_type", JWT_BEARER),
                ("client_assertion", jwt.expose().as_str()),
            ]),
        }
        (form(&fields), None)
    }

    /// `error` and `error_description` of a token endpoint's error response (RFC 6749, 5.2), on one
    /// line, shortened, and without the client's credentials in case the provider echoes them.
    pub fn error_of(&self, body: &[u8], auth: &ClientAuth) -> Option<String> {
        let response: Value = serde_json::from_slice(body).ok()?;
        let parts = ["error", "error_description"].map(|name| response[name].as_str());
        let mut text = parts.into_iter().flatten().collect::<Vec<_>>().join(": ");
        let credential = match auth {
            ClientAuth::Assertion(jwt) => jwt.expose(),
            ClientAuth::Basic | ClientAuth::Form => self.secret.expose(),
        };
        let basic = STANDARD.encode(format!("{}:{}", escaped(&self.client), escaped(credential)));
        for echo in [basic, escaped(credential), credential.clone()] {
            text = text.replace(&echo, REDACTED);
        }
        let text: String = text.chars().take(MAX_ERROR).collect();
        (!text.is_empty()).then(|| model::escaped(&text))
    }

    /// Checks the provider's token at the end of the login `state`, once its signature has been
    /// verified. `now` is in seconds since the Unix epoch.
    ///
    /// # Errors
    /// When it is for somebody else, or does not hold now.
    pub fn check(&self, jwt: &Jwt, state: &str, now: i64) -> Result<(), InvalidObject> {
        self.tokens.check_claims(jwt, now).map_err(InvalidObject)?;
        check_audience(&jwt.claims, std::slice::from_ref(&self.client), true)
            .map_err(InvalidObject)?;
        match jwt.claims["nonce"].as_str() == Some(&*self.nonce(state)) {
            true => Ok(()),
            false => InvalidObject::because("Invalid ID token nonce."),
        }
    }

    /// The facts in the claims of a checked token, and in what else the provider says of the same
    /// person.
    ///
    /// # Errors
    /// When a claim is of another kind than expected.
    pub fn identify(&self, mut claims: Value, more: Value) -> Result<Attributes, InvalidObject> {
        if let (Value::Object(claims), Value::Object(more)) = (&mut claims, more)
            && claims.get("sub") == more.get("sub")
        {
            claims.extend(more);
        }
        self.tokens.facts(&claims).map_err(InvalidObject)
    }
}

/// A URL without its port if it leads to the user's own machine.
fn without_port(url: &str) -> String {
    let (scheme, rest) = url.split_once("://").unwrap_or(("", url));
    let (host, path) = rest.split_at(rest.find(['/', '?', '#']).unwrap_or(rest.len()));
    let name = host.trim_end_matches(|sign: char| sign.is_ascii_digit()).strip_suffix(':');
    let own = ["localhost", "127.0.0.1", "[::1]"].into_iter().find(|own| name == Some(*own));
    format!("{scheme}://{}{path}", own.unwrap_or(host))
}

fn form(fields: &[(&str, &str)]) -> String {
    let pairs = fields.iter().map(|(name, value)| format!("{name}={}", escaped(value)));
    pairs.collect::<Vec<_>>().join("&")
}

/// Form-encodes like Go's `url.QueryEscape`.
fn escaped(text: &str) -> String {
    const ESCAPED: &AsciiSet =
        &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');
    utf8_percent_encode(text, ESCAPED).to_string().replace("%20", "+")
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
        OidcLogin { redirect, meta: BTreeMap::new(), began: 1_000, salt: (1, 2) }
    }

    #[test]
    fn a_state_is_good_for_its_login_alone() {
        let settings = settings();
        let state = settings.state("m", &login(), "mine");
        assert_eq!(settings.login("m", &state, "mine", 1_600), Some(login()));
        let forged = state.replacen('e', "f", 1);
        for (method, state, nonce, now) in [
            ("other", &*state, "mine", 1_000),
            ("m", &state, "theirs", 1_000),
            ("m", &state, "mine", 1_601),
            ("m", &forged, "mine", 1_000),
            ("m", "", "mine", 1_000),
        ] {
            assert_eq!(settings.login(method, state, nonce, now), None);
        }
    }

    /// acl/A-54
    #[test]
    fn a_browser_comes_back_to_where_it_may() {
        let settings = settings();
        for (url, is_good) in [
            ("http://localhost:9999/oidc/callback", true),
            ("http://localhost/oidc/callback", true),
            ("https://ui/oidc", true),
            ("https://ui:444/oidc", false),
            ("http://localhost.evil/oidc/callback", false),
            ("http://localhost:1@evil/oidc/callback", false),
            ("", false),
        ] {
            assert_eq!(settings.check_redirect(url).is_ok(), is_good, "{url}");
        }
    }

    #[test]
    fn the_provider_is_told_what_it_needs() {
        let settings = settings();
        let url = settings.login_url("http://provider/auth", &login(), "s");
        let redirect = "redirect_uri=http%3A%2F%2Flocalhost%3A8550%2Foidc%2Fcallback";
        assert!(url.starts_with("http://provider/auth?client_id=consul&nonce="), "{url}");
        assert!(url.contains(redirect) && url.contains("&scope=openid+groups&state=s&"), "{url}");
        let (form, header) = settings.exchange(&login(), "s", "c/d", &ClientAuth::Basic);
        assert!(form.starts_with("code=c%2Fd&grant_type=authorization_code&"), "{form}");
        assert_eq!(header.as_deref(), Some("Basic Y29uc3VsOmh1bnRlcjI="));
        let (form, _) = settings.exchange(&login(), "s", "c", &ClientAuth::Form);
        assert!(form.ends_with("&client_secret=hunter2"));
    }

    #[test]
    fn a_token_belongs_to_one_login_of_one_client() {
        let settings = settings();
        let check = |audience: &str, nonce: &str| {
            let claims = json!({"iss": "http://provider", "aud": audience, "iat": 1_000, "exp": 2_000, "nonce": nonce});
            let (algorithm, signed) = ("RS256".to_owned(), String::new());
            let jwt = Jwt { algorithm, key_id: None, claims, signed, signature: Vec::new() };
            settings.check(&jwt, "s", 1_000).map_err(|error| error.to_string())
        };
        assert_eq!(check("consul", &settings.nonce("s")), Ok(()));
        assert_eq!(check("consul", &settings.nonce("t")).unwrap_err(), "Invalid ID token nonce.");
        assert!(check("other", &settings.nonce("s")).unwrap_err().contains("aud claim"));
    }

    #[test]
    fn what_is_said_of_somebody_else_does_not_count() {
        let claims = json!({"sub": "1", "name": "Ann"});
        let email = |sub: &str| {
            let more = json!({"sub": sub, "email": "ann@corp"});
            let facts = settings().identify(claims.clone(), more).unwrap();
            facts.values["value.email"].clone()
        };
        assert_eq!((email("1"), email("2")), ("ann@corp".to_owned(), String::new()));
    }
}
