//! Digests: of an object's content, so that two copies can be compared, and of secrets, so that
//! they can be looked up without standing in a key.

use hmac::{Hmac, Mac as _};
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

use crate::{Str, shape};

/// A digest of an object's content; base64 in JSON.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct ContentHash(#[serde(with = "shape::base64_bytes")] Vec<u8>);

impl ContentHash {
    /// SHA-256 of texts. Each is preceded by its length, so that no two lists look alike.
    pub(super) fn of<'t>(texts: impl IntoIterator<Item = &'t str>) -> Self {
        let mut hasher = Sha256::new();
        for text in texts {
            hasher.update((text.len() as u64).to_be_bytes());
            hasher.update(text);
        }
        Self(hasher.finalize().to_vec())
    }

    /// The digest in hex.
    pub(super) fn to_hex(&self) -> String {
        hex::encode(&self.0)
    }
}

/// SHA-256 of a secret in hex. It leads to the secret's row, and nothing leads from it to the
/// secret.
pub fn fingerprint(secret: &str) -> Str {
    hex::encode(Sha256::digest(secret)).into()
}

/// HMAC with SHA-256 (RFC 2104).
pub fn hmac(key: &[u8], text: &[u8]) -> [u8; 32] {
    let mac = Hmac::<Sha256>::new_from_slice(key).expect("HMAC accepts keys of any length");
    mac.chain_update(text).finalize().into_bytes().into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lists_that_read_alike_differ() {
        assert_ne!(ContentHash::of(["ab", "c"]), ContentHash::of(["a", "bc"]));
        assert_eq!(ContentHash::of(["ab"]).to_hex().len(), 64);
    }

    #[test]
    fn a_fingerprint_does_not_hold_the_secret() {
        let known = "2cf24dba5fb0a30e26e83b2ac5b9e29e1b161e5c1fa7425e73043362938b9824";
        assert_eq!(&*fingerprint("hello"), known);
    }

    /// RFC 4231, test cases 2 and 6.
    #[test]
    fn hmac_is_that_of_the_rfc() {
        let short = hex::encode(hmac(b"Jefe", b"what do ya want for nothing?"));
        assert_eq!(short, "5bdcc146bf60754e6a042426089575c75a003f089d2739839dec58b964ec3843");
        let long = hmac(&[0xaa; 131], b"Test Using Larger Than Block-Size Key - Hash Key First");
        assert_eq!(
            hex::encode(long),
            "60e431591ee0b67f0d8a26aacbf5b77f8e0bc6213728c5140546040f0ee37f54"
        );
    }
}
