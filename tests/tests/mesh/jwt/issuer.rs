//! An identity provider that signs any claims.

use base64::Engine;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use rcgen::{KeyPair, PKCS_ED25519, SigningKey};
use serde_json::{Value, json};

pub(crate) struct Issuer {
    name: String,
    key: KeyPair,
}

/// Returns a `jwt-provider` entry with inline keys, whose issuer is its name.
pub(super) fn provider_entry(name: &str, jwks: &str) -> Value {
    json!({
        "Kind": "jwt-provider", "Name": name, "Issuer": name,
        "JSONWebKeySet": {"Local": {"JWKS": STANDARD.encode(jwks)}},
    })
}

impl Issuer {
    pub(crate) fn new(name: &str) -> Self {
        Self { name: name.to_owned(), key: KeyPair::generate_for(&PKCS_ED25519).unwrap() }
    }

    pub(super) fn jwks(&self) -> String {
        let x = URL_SAFE_NO_PAD.encode(self.key.public_key_raw());
        json!({"keys": [{"kty": "OKP", "crv": "Ed25519", "kid": "1", "x": x}]}).to_string()
    }

    pub(crate) fn entry(&self) -> Value {
        provider_entry(&self.name, &self.jwks())
    }

    /// Adds `iss`, and an `exp` in the year 2100, unless `claims` has them.
    pub(crate) fn sign(&self, claims: &Value) -> String {
        self.sign_with_header(&json!({"alg": "EdDSA", "kid": "1"}), claims)
    }

    pub(super) fn sign_with_header(&self, header: &Value, claims: &Value) -> String {
        let mut all = json!({"iss": self.name, "exp": 4_102_444_800_u64});
        all.as_object_mut().unwrap().extend(claims.as_object().unwrap().clone());
        let encode = |value: &Value| URL_SAFE_NO_PAD.encode(value.to_string());
        let text = format!("{}.{}", encode(header), encode(&all));
        format!("{text}.{}", URL_SAFE_NO_PAD.encode(self.key.sign(text.as_bytes()).unwrap()))
    }
}
