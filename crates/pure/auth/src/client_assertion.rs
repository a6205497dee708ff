//! Client authentication to an OIDC provider with a signed JWT instead of a client secret
//! (`OIDCClientAssertion`; `private_key_jwt`, RFC 7523).

use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD};
use serde_json::{Value, json};

use model::{Secret, Str, acl::InvalidObject};
use syntax::decoder::Fields;

/// Lifetime of an assertion, in seconds.
const LIFETIME_SECS: i64 = 300;

/// The settings of `OIDCClientAssertion`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClientAssertion {
    /// PEM-encoded RSA private key.
    pub key: Secret<String>,
    audience: Vec<Str>,
}

impl ClientAssertion {
    /// Reads the settings. The audience defaults to `provider`, the discovery URL.
    pub(super) fn read(fields: &mut Fields<'_, '_>, provider: &Str) -> Result<Self, InvalidObject> {
        let mut audience = fields.strings("Audience");
        let algorithm = fields.text("KeyAlgorithm");
        let key = fields.nested("PrivateKey", |fields| fields.text("PemKey")).unwrap_or_default();
        if !matches!(&*algorithm, "" | "RS256") {
            return InvalidObject::err(format!(
                "OIDCClientAssertion.KeyAlgorithm {algorithm:?} is not supported; use \"RS256\""
            ));
        }
        if key.is_empty() {
            return InvalidObject::err("'OIDCClientAssertion.PrivateKey.PemKey' must be set");
        }
        if audience.is_empty() {
            audience.push(provider.clone());
        }
        Ok(Self { key: Secret::new(key.to_string()), audience })
    }

    /// Builds the signed JWT for one token request, or returns `None` if signing fails. `id` must
    /// be unique per request, and `now` is in seconds since the Unix epoch. `sign` computes an
    /// RS256 signature from a PEM key and a message.
    pub fn build_jwt(
        &self,
        client: &str,
        id: &str,
        now: i64,
        sign: impl FnOnce(&str, &[u8]) -> Option<Vec<u8>>,
    ) -> Option<String> {
        let part = |value: Value| URL_SAFE_NO_PAD.encode(value.to_string());
        // Some providers require a single audience to be a string rather than a list.
        let audience = match &self.audience[..] {
            [only] => json!(only),
            several => json!(several),
        };
        let claims = json!({
            "iss": client,
            "sub": client,
            "aud": audience,
            "jti": id,
            "iat": now,
            "exp": now.saturating_add(LIFETIME_SECS),
        });
        let signed = format!("{}.{}", part(json!({"alg": "RS256", "typ": "JWT"})), part(claims));
        let signature = sign(self.key.expose(), signed.as_bytes())?;
        Some(format!("{signed}.{}", URL_SAFE_NO_PAD.encode(signature)))
    }
}
