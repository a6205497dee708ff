//! A provider's JSON Web Key Set (JWKS), read as Envoy reads it.
//!
//! Unlike the key set of an auth method, it may hold HMAC keys, `alg` restricts a key, and `use` is
//! ignored.

use auth::{Jwt, SigningKey};
use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD};
use model::Secret;
use serde_json::{Map, Value};

/// Maximum number of keys in a set. A token without a key ID is tried with each.
const MAX_KEYS: usize = 100;
/// The members of a key that verification reads. All are strings.
const MEMBERS: [&str; 9] = ["kty", "kid", "alg", "crv", "n", "e", "x", "y", "k"];

#[derive(Debug)]
pub enum Key {
    Public(SigningKey),
    Hmac(Secret<Vec<u8>>),
}

/// A non-empty set of keys.
#[derive(Debug)]
pub struct KeySet(Vec<Entry>);

#[derive(Debug)]
struct Entry {
    id: String,
    algorithm: String,
    key: Key,
}

impl KeySet {
    /// Maximum size of a key set, in bytes.
    pub const MAX_BYTES: usize = 1 << 20;

    /// Parses a JWKS, and skips the keys that cannot be used.
    ///
    /// # Errors
    /// Fails if no key remains, or too many.
    pub fn parse(json: &[u8]) -> Result<Self, &'static str> {
        Ok(Self(usable_keys(json)?.iter().filter_map(Entry::parse).collect()))
    }

    /// Returns the keys that may have signed `jwt`, by its key ID and algorithm.
    pub fn candidates<'k>(&'k self, jwt: &'k Jwt) -> impl Iterator<Item = &'k Key> {
        let id = jwt.key_id.as_deref().unwrap_or_default();
        let fits = move |entry: &&Entry| {
            (id.is_empty() || entry.id.is_empty() || entry.id == id)
                && (entry.algorithm.is_empty() || entry.algorithm == jwt.algorithm)
        };
        self.0.iter().filter(fits).map(|entry| &entry.key)
    }
}

/// Returns the keys of a JWKS that both proxies can use, with only the members that they read.
pub(super) fn usable_keys(json: &[u8]) -> Result<Vec<Value>, &'static str> {
    let set: Value = serde_json::from_slice(json).map_err(|_| "the key set is not JSON")?;
    let trim = |key: &Value| {
        let member = |name: &str| Some((name.to_owned(), Value::from(key[name].as_str()?)));
        Value::Object(MEMBERS.into_iter().filter_map(member).collect::<Map<_, _>>())
    };
    let all = set["keys"].as_array().into_iter().flatten().map(trim);
    let keys: Vec<Value> = all.filter(|key| Entry::parse(key).is_some()).collect();
    match keys.len() {
        0 => Err("the key set has no EC, Ed25519 or HMAC key, and no RSA key of 2048 to 8192 bits"),
        1..=MAX_KEYS => Ok(keys),
        _ => Err("the key set has more than 100 keys"),
    }
}

impl Entry {
    fn parse(jwk: &Value) -> Option<Self> {
        let text = |name: &str| jwk[name].as_str().unwrap_or_default();
        let key = if text("kty") == "oct" {
            let secret = URL_SAFE_NO_PAD.decode(text("k").trim_end_matches('=')).ok();
            Key::Hmac(Secret::new(secret.filter(|bytes| !bytes.is_empty())?))
        } else {
            Key::Public(SigningKey::from_jwk(jwk).filter(is_supported)?)
        };
        Some(Self { id: text("kid").to_owned(), algorithm: text("alg").to_owned(), key })
    }
}

fn is_supported(key: &SigningKey) -> bool {
    match key {
        // Both proxies must accept the key. The built-in proxy supports 2,048 to 8,192 bits, and
        // Envoy only the exponents 3 and 65,537.
        SigningKey::Rsa { modulus, exponent } => {
            (256..=1024).contains(&modulus.len()) && matches!(exponent[..], [3] | [1, 0, 1])
        }
        SigningKey::Ecdsa(_) => true,
        SigningKey::Ed25519(key) => key.len() == 32,
    }
}
