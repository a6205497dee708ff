//! Content hashes for comparing ACL objects, and fingerprints that serve as lookup keys in place of
//! secrets.

use hmac::{Hmac, Mac as _};
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

use crate::{Str, shape};

/// Hash of an object's content, serialized as base64.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct ContentHash(#[serde(with = "shape::base64_bytes")] Vec<u8>);

impl ContentHash {
    /// Computes the SHA-256 of a sequence of strings. Each string is prefixed with its length, so
    /// different sequences never produce the same input.
    pub(super) fn compute<'t>(texts: impl IntoIterator<Item = &'t str>) -> Self {
        let mut hasher = Sha256::new();
        for text in texts {
            hasher.update((text.len() as u64).to_be_bytes());
            hasher.update(text);
        }
        Self(hasher.finalize().to_vec())
    }

    pub(super) fn to_hex(&self) -> String {
        hex::encode(&self.0)
    }
}

/// Returns the hex SHA-256 of a secret, for use as a lookup key that does not reveal it.
pub fn fingerprint(secret: &str) -> Str {
    // Every request with a token calls this, and `hex::encode` appends one character at a time.
    let mut digits = [0_u8; 64];
    hex::encode_to_slice(Sha256::digest(secret), &mut digits).expect("a digest has 32 bytes");
    std::str::from_utf8(&digits).expect("hex digits are ASCII").into()
}

/// Computes HMAC-SHA256 (RFC 2104).
pub fn hmac(key: &[u8], message: &[u8]) -> [u8; 32] {
    let mac = Hmac::<Sha256>::new_from_slice(key).expect("HMAC accepts keys of any length");
    mac.chain_update(message).finalize().into_bytes().into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn content_hash_depends_on_field_boundaries() {
        assert_ne!(ContentHash::compute(["ab", "c"]), ContentHash::compute(["a", "bc"]));
        assert_eq!(ContentHash::compute(["ab"]).to_hex().len(), 64);
    }

    #[test]
    fn fingerprint_is_hex_sha256() {
        let expected = "2cf24dba5fb0a30e26e83b2ac5b9e29e1b161e5c1fa7425e73043362938b9824";
        assert_eq!(&*fingerprint("hello"), expected);
    }

    /// RFC 4231, test cases 2 and 6.
    #[test]
    fn hmac_matches_rfc_4231_vectors() {
        let short = hex::encode(hmac(b"Jefe", b"what do ya want for nothing?"));
        assert_eq!(short, "5bdcc146bf60754e6a042426089575c75a003f089d2739839dec58b964ec3843");
        let long = hmac(&[0xaa; 131], b"Test Using Larger Than Block-Size Key - Hash Key First");
        assert_eq!(
            hex::encode(long),
            "60e431591ee0b67f0d8a26aacbf5b77f8e0bc6213728c5140546040f0ee37f54"
        );
    }
}
