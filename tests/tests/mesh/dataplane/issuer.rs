//! Issues the JWTs with which pods log in.

use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD};
use rcgen::{KeyPair, PKCS_ED25519, SigningKey};
use serde_json::{Value, json};

pub(super) const AUTH_METHOD: &str = "pods";

pub(crate) struct Issuer(KeyPair);

/// Returns claims that the auth method accepts until the year 2100.
pub(crate) fn claims(service: &str) -> Value {
    json!({"sub": service, "aud": "consul", "nbf": 1, "iat": 1, "exp": 4_102_444_800_u64})
}

impl Issuer {
    pub(crate) fn new() -> Self {
        Self(KeyPair::generate_for(&PKCS_ED25519).unwrap())
    }

    pub(crate) fn auth_method(&self) -> Value {
        json!({"Name": AUTH_METHOD, "Type": "jwt", "Config": {
            "JWTValidationPubKeys": [self.0.public_key_pem()],
            "BoundAudiences": ["consul"],
            "ClaimMappings": {"sub": "service"},
        }})
    }

    pub(super) fn jwks(&self) -> String {
        let x = URL_SAFE_NO_PAD.encode(self.0.public_key_raw());
        json!({"keys": [{"kty": "OKP", "crv": "Ed25519", "x": x}]}).to_string()
    }

    pub(crate) fn sign(&self, claims: &Value) -> String {
        self.sign_as("EdDSA", claims)
    }

    /// Signs with Ed25519, whichever algorithm the header names.
    pub(super) fn sign_as(&self, algorithm: &str, claims: &Value) -> String {
        let encode = |value: &Value| URL_SAFE_NO_PAD.encode(value.to_string());
        let text = format!("{}.{}", encode(&json!({"alg": algorithm})), encode(claims));
        format!("{text}.{}", URL_SAFE_NO_PAD.encode(self.0.sign(text.as_bytes()).unwrap()))
    }
}
