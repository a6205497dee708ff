//! The `jwt` auth method, which authenticates callers by a token signed by an external issuer.
//!
//! The `jsonwebtoken` crate is not used, because version 12 lacks ES512, which Consul accepts.

use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD};
use serde_json::Value;

use super::{
    Attributes, ClaimMappings, Leeways,
    claims::{check_audience, check_registered_claims, map_claims, time_claim},
    unique_keys::has_unique_keys,
};
use model::{Str, acl::InvalidObject};
use syntax::decoder::Fields;

/// Supported signature algorithms. HMAC algorithms are excluded because verification keys are
/// public.
pub const SUPPORTED_ALGORITHMS: [&str; 10] =
    ["RS256", "RS384", "RS512", "ES256", "ES384", "ES512", "PS256", "PS384", "PS512", "EdDSA"];

/// Leeway for an `nbf` claim in the future when the auth method uses OIDC discovery, in seconds.
const DISCOVERY_NBF_LEEWAY_SECS: i64 = 300;

/// Google's OIDC discovery URL. Tokens from Google may omit the `https://` scheme in their issuer
/// claim.
const GOOGLE_DISCOVERY_URL: &str = "https://accounts.google.com";

/// Registered claims (RFC 7519, 4.1) that determine whether a token is valid.
const VALIDATED_CLAIMS: [&str; 5] = ["iss", "aud", "exp", "nbf", "iat"];

/// A parsed JSON Web Token.
#[derive(Clone, PartialEq, Eq)]
pub struct Jwt {
    /// The untrusted `alg` header. Verification checks it against the key type.
    pub algorithm: String,
    /// The `kid` header, if present.
    pub key_id: Option<String>,
    pub claims: Value,
    /// The signing input, `HEADER.CLAIMS`.
    pub signing_input: String,
    pub signature: Vec<u8>,
}

impl std::fmt::Debug for Jwt {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Jwt").field("algorithm", &self.algorithm).finish_non_exhaustive()
    }
}

impl Jwt {
    /// Parses a compact JWS without verifying it.
    pub fn parse(text: &str) -> Result<Self, &'static str> {
        let mut parts = text.trim().split('.');
        let (Some(header), Some(claims), Some(signature), None) =
            (parts.next(), parts.next(), parts.next(), parts.next())
        else {
            return Err("compact JWS format must have three parts");
        };
        let decoded = |part: &str| URL_SAFE_NO_PAD.decode(part.trim_end_matches('='));
        let json = |part: &str| {
            let bytes = decoded(part).ok().filter(|bytes| has_unique_keys(bytes))?;
            serde_json::from_slice::<Value>(&bytes).ok().filter(Value::is_object)
        };
        let header_json = json(header).ok_or("the header is not a JSON object with unique keys")?;
        // RFC 7515, 4.1.11: an unsupported critical extension invalidates the token.
        if !header_json["crit"].is_null() {
            return Err("the header lists critical extensions (crit), which are not supported");
        }
        let header_str =
            |name: &str| header_json.get(name).and_then(Value::as_str).map(str::to_owned);
        Ok(Self {
            algorithm: header_str("alg").ok_or("the header does not specify an algorithm")?,
            key_id: header_str("kid"),
            claims: json(claims).ok_or("the claims are not a JSON object with unique keys")?,
            signing_input: format!("{header}.{claims}"),
            signature: decoded(signature).map_err(|_| "the signature is not valid base64")?,
        })
    }
}

/// Source of the keys that verify JWT signatures.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum KeySource {
    /// PEM-encoded public keys.
    Static(Vec<Str>),
    /// A JWKS endpoint.
    KeySet {
        url: Str,
        /// PEM CA certificates for the endpoint. If empty, the system roots are used.
        ca: Str,
    },
    /// An OIDC provider whose discovery document points to its JWKS.
    Discovery {
        /// Discovery URL, which is also the expected issuer.
        url: Str,
        /// PEM CA certificates for the provider. If empty, the system roots are used.
        ca: Str,
    },
}

/// Configuration of a `jwt` auth method.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JwtSettings {
    pub source: KeySource,
    /// Allowed signature algorithms, from `JWTSupportedAlgs`. See [`Self::allows_algorithm`].
    pub algorithms: Vec<Str>,
    issuer: Str,
    audiences: Vec<Str>,
    claims: ClaimMappings,
    leeways: Leeways,
}

impl JwtSettings {
    pub(super) fn read(fields: &mut Fields<'_, '_>) -> Result<Self, InvalidObject> {
        let keys = fields.strings("JWTValidationPubKeys");
        let key_set = fields.text("JWKSURL");
        let discovery = fields.text("OIDCDiscoveryURL");
        let key_set_ca = fields.text("JWKSCACert");
        let discovery_ca = fields.text("OIDCDiscoveryCACert");
        fields.ignore(&["VerboseOIDCLogging"]);
        let source = match (keys.is_empty(), key_set.is_empty(), discovery.is_empty()) {
            (false, true, true) => Ok(KeySource::Static(keys)),
            (true, false, true) => Ok(KeySource::KeySet { url: key_set, ca: key_set_ca }),
            (true, true, false) => Ok(KeySource::Discovery { url: discovery, ca: discovery_ca }),
            _ => InvalidObject::err(
                "exactly one of 'JWTValidationPubKeys', 'JWKSURL', or 'OIDCDiscoveryURL' must be set for type \"jwt\"",
            ),
        };
        // Read every field before returning an error, because unread fields are reported as
        // unknown.
        let algorithms = fields.strings("JWTSupportedAlgs");
        let issuer = fields.text("BoundIssuer");
        let audiences = fields.strings("BoundAudiences");
        let claims = ClaimMappings::read(fields);
        let leeways = Leeways {
            expiration_leeway: fields.duration("ExpirationLeeway").unwrap_or_default(),
            not_before_leeway: fields.duration("NotBeforeLeeway").unwrap_or_default(),
            clock_skew_leeway: fields.duration("ClockSkewLeeway").unwrap_or_default(),
        };
        Self { source: source?, algorithms, issuer, audiences, claims, leeways }.validated()
    }

    /// Reads the ID token validation settings of an `oidc` auth method.
    pub(super) fn read_for_oidc(
        fields: &mut Fields<'_, '_>,
        url: &Str,
        ca: &Str,
    ) -> Result<Self, InvalidObject> {
        let settings = Self {
            source: KeySource::Discovery { url: url.clone(), ca: ca.clone() },
            algorithms: fields.strings("JWTSupportedAlgs"),
            issuer: Str::default(),
            audiences: fields.strings("BoundAudiences"),
            claims: ClaimMappings::read(fields),
            leeways: Leeways::default(),
        };
        settings.validated()
    }

    fn validated(self) -> Result<Self, InvalidObject> {
        let is_unknown = |name: &&Str| !SUPPORTED_ALGORITHMS.contains(&&***name);
        if let Some(name) = self.algorithms.iter().find(is_unknown) {
            return InvalidObject::err(format!("Invalid supported algorithm: {name}"));
        }
        let ClaimMappings { values, lists } = &self.claims;
        for (rules, field) in [(values, "ClaimMappings"), (lists, "ListClaimMappings")] {
            let mut names: Vec<&Str> = rules.values().collect();
            names.sort();
            if let Some(duplicate) = names.windows(2).find(|pair| pair[0] == pair[1]) {
                return InvalidObject::err(format!(
                    "{field} contains multiple mappings for key {:?}",
                    duplicate[0]
                ));
            }
        }
        Ok(self)
    }

    /// Returns all attributes this method can provide, with empty values.
    pub(super) fn blank_attributes(&self) -> Attributes {
        // Mapping cannot fail when there are no claims.
        map_claims(&Value::Null, &self.claims).unwrap_or_else(|_| Attributes::empty())
    }

    /// Returns `true` if a token may be signed with `algorithm`.
    ///
    /// With OIDC discovery, the configured algorithms apply. If none are configured, the algorithms
    /// that the provider `announced` apply, and if that list is empty too, only `RS256` is allowed.
    /// Without discovery, only the key type restricts the algorithm, as in Consul.
    pub fn allows_algorithm(&self, algorithm: &str, announced: &[String]) -> bool {
        match (&self.source, &self.algorithms[..], announced) {
            (KeySource::Static(_) | KeySource::KeySet { .. }, ..) => true,
            (_, [], []) => algorithm == "RS256",
            (_, [], announced) => announced.iter().any(|name| name == algorithm),
            (_, configured, _) => configured.iter().any(|name| &**name == algorithm),
        }
    }

    /// Validates the claims of a token whose signature has been verified, and maps them to
    /// attributes. `now` is in seconds since the Unix epoch.
    ///
    /// # Errors
    /// Fails if the time, issuer or audience claims are invalid, or a mapped claim has an
    /// unexpected type.
    pub fn identify(&self, jwt: &Jwt, now: i64) -> Result<Attributes, InvalidObject> {
        self.check_claims(jwt, now)
            .and_then(|()| self.attributes(&jwt.claims))
            .map_err(InvalidObject)
    }

    /// Maps validated claims to attributes.
    pub(super) fn attributes(&self, claims: &Value) -> Result<Attributes, String> {
        map_claims(claims, &self.claims)
    }

    /// Validates the time, issuer and audience claims.
    pub(super) fn check_claims(&self, jwt: &Jwt, now: i64) -> Result<(), String> {
        let claims = &jwt.claims;
        check_registered_claims(claims, matches!(self.source, KeySource::Discovery { .. }))?;
        reject_claim_case_variants(claims)?;
        let issuer = claims["iss"].as_str().unwrap_or_default();
        if let KeySource::Discovery { url, .. } = &self.source {
            check_id_token(claims, url, issuer, now)
                .map_err(|reason| format!("error validating signature: {reason}"))?;
            return check_audience(claims, &self.audiences, false);
        }
        self.leeways.check_time_claims(claims, now)?;
        if !self.issuer.is_empty() && *self.issuer != *issuer {
            return Err("error validating claims: invalid issuer claim (iss)".to_owned());
        }
        check_audience(claims, &self.audiences, true)
    }
}

/// Rejects a token that contains a validated claim whose name differs only in case. Go's JSON
/// decoder treats `EXP` as `exp`, so Consul may enforce a claim that Proconsul would otherwise
/// skip.
fn reject_claim_case_variants(claims: &Value) -> Result<(), String> {
    let mut keys = claims.as_object().into_iter().flatten().map(|(key, _)| key.as_str());
    let is_variant = |key: &&str| {
        VALIDATED_CLAIMS.iter().any(|name| key != name && key.eq_ignore_ascii_case(name))
    };
    keys.find(is_variant).map_or(Ok(()), |key| {
        Err(format!("error validating claims: the claim {key:?} must be written in lower case"))
    })
}

/// Validates the issuer and time claims of a token when the auth method uses OIDC discovery. The
/// `exp` claim is required and has no leeway. The configured leeways do not apply.
fn check_id_token(claims: &Value, provider: &str, issuer: &str, now: i64) -> Result<(), String> {
    let is_google = provider == GOOGLE_DISCOVERY_URL
        && GOOGLE_DISCOVERY_URL.strip_prefix("https://") == Some(issuer);
    if provider != issuer && !is_google {
        return Err(format!(
            "id token issued by a different provider, expected {provider:?} got {issuer:?}"
        ));
    }
    time_claim(claims, "iat")?;
    let expiry = time_claim(claims, "exp")?.ok_or("token has no expiration time (exp)")?;
    if expiry <= now {
        return Err("token is expired (exp)".to_owned());
    }
    match time_claim(claims, "nbf")? {
        Some(not_before) if not_before > now.saturating_add(DISCOVERY_NBF_LEEWAY_SECS) => {
            Err("token not valid yet (nbf)".to_owned())
        }
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use serde_json::json;

    use super::*;
    use syntax::decoder::read_object;

    fn encode_jwt(header: &Value, claims: &Value) -> String {
        let part = |value: &Value| URL_SAFE_NO_PAD.encode(value.to_string());
        format!("{}.{}.c2ln", part(header), part(claims))
    }

    #[test]
    fn parses_compact_jws_header_and_claims() {
        let text = encode_jwt(&json!({"alg": "RS256", "kid": "k1"}), &json!({"iss": "corp"}));
        let jwt = Jwt::parse(&text).unwrap();
        assert_eq!((&*jwt.algorithm, jwt.key_id.as_deref()), ("RS256", Some("k1")));
        assert_eq!((jwt.claims["iss"].as_str(), &*jwt.signature), (Some("corp"), &b"sig"[..]));
        assert!(!format!("{jwt:?}").contains("corp"));
        assert_eq!(Jwt::parse("nope").unwrap_err(), "compact JWS format must have three parts");
        let without_alg = encode_jwt(&json!({}), &json!({}));
        assert!(Jwt::parse(&without_alg).unwrap_err().contains("algorithm"));
    }

    /// Covers acl/A-51 in `tests/inventory/acl.md`.
    #[test]
    fn unbound_audience_is_accepted_only_with_discovery() {
        let claims = json!({"iss": "https://idp", "aud": "other", "iat": 1_000, "exp": 1_060});
        let jwt = Jwt::parse(&encode_jwt(&json!({"alg": "RS256"}), &claims)).unwrap();
        let rejection = |source: Value| {
            let settings = read_object("", &source, &mut Vec::new(), JwtSettings::read).unwrap();
            settings.identify(&jwt, 1_000).err().map(|error| error.to_string())
        };
        let strict =
            "error validating claims: audience claim found in JWT but no audiences are bound";
        for source in [json!({"JWTValidationPubKeys": ["k"]}), json!({"JWKSURL": "https://idp/k"})]
        {
            assert_eq!(rejection(source).as_deref(), Some(strict));
        }
        assert_eq!(rejection(json!({"OIDCDiscoveryURL": "https://idp"})), None);
    }

    #[test]
    fn supported_algorithms_exclude_hmac_and_none() {
        assert!(SUPPORTED_ALGORITHMS.iter().all(|name| !name.starts_with("HS") && *name != "none"));
    }

    proptest! {
        #[test]
        fn parse_never_panics(text in "\\PC{0,40}", parts in "[A-Za-z0-9_=-]{0,9}\\.[A-Za-z0-9_=-]{0,9}\\.[A-Za-z0-9]{0,9}") {
            let _ = (Jwt::parse(&text), Jwt::parse(&parts));
        }
    }
}
