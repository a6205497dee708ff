//! The ID that ties a host's ACL tokens and certificates to the host.

use std::{fmt, str::FromStr};

use serde::{Deserialize, Deserializer, Serialize, Serializer, de::Error};
use sha2::{Digest, Sha256};

const HEX_DIGITS: usize = 16;

/// The identity of one join of a host. A host that joins again under the same name gets another.
/// Serialized as 16 hexadecimal digits in JSON and as an integer in MessagePack.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct HostId(pub u64);

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("invalid host ID; expected 16 lowercase hexadecimal digits")]
pub struct InvalidHostId;

impl HostId {
    /// The text that precedes the digits in a certificate's common name.
    pub const COMMON_NAME_PREFIX: &str = "h-";

    /// Derives an ID from unique text, so that every server computes the same one.
    pub fn derive(seed: &str) -> Self {
        let digest = Sha256::digest(seed);
        Self(digest.iter().take(size_of::<u64>()).fold(0, |id, byte| (id << 8) | u64::from(*byte)))
    }

    /// Returns the common name in the subject of the host's certificates.
    pub fn common_name(self) -> String {
        format!("{}{self}", Self::COMMON_NAME_PREFIX)
    }

    pub fn from_common_name(name: &str) -> Option<Self> {
        name.strip_prefix(Self::COMMON_NAME_PREFIX)?.parse().ok()
    }
}

impl fmt::Display for HostId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

impl FromStr for HostId {
    type Err = InvalidHostId;

    fn from_str(text: &str) -> Result<Self, InvalidHostId> {
        let is_digit = |byte: u8| matches!(byte, b'0'..=b'9' | b'a'..=b'f');
        if text.len() != HEX_DIGITS || !text.bytes().all(is_digit) {
            return Err(InvalidHostId);
        }
        u64::from_str_radix(text, 16).map(Self).map_err(|_| InvalidHostId)
    }
}

impl Serialize for HostId {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        if serializer.is_human_readable() {
            serializer.collect_str(self)
        } else {
            serializer.serialize_u64(self.0)
        }
    }
}

impl<'de> Deserialize<'de> for HostId {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        // Accept both forms, because Serde's buffers for flattened fields always claim to be
        // human-readable.
        #[derive(Deserialize)]
        #[serde(untagged)]
        enum Form {
            Number(u64),
            Text(String),
        }
        match Form::deserialize(deserializer)? {
            Form::Number(number) => Ok(Self(number)),
            Form::Text(text) => text.parse().map_err(D::Error::custom),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn has_one_spelling_in_each_format() {
        let id = HostId(0xab);
        assert_eq!(id.common_name(), "h-00000000000000ab");
        assert_eq!(HostId::from_common_name("h-00000000000000ab"), Some(id));
        for other in ["h-ab", "h-00000000000000AB", "h-+0000000000000ab", "00000000000000ab"] {
            assert_eq!(HostId::from_common_name(other), None, "{other}");
        }
        let json = serde_json::to_string(&id).unwrap();
        assert_eq!(json, "\"00000000000000ab\"");
        assert_eq!(serde_json::from_str::<HostId>(&json).unwrap(), id);
        let bytes = rmp_serde::to_vec_named(&id).unwrap();
        assert_eq!(rmp_serde::from_slice::<HostId>(&bytes).unwrap(), id);
        // Old logs replay identically only if the derivation never changes.
        assert_eq!(HostId::derive("abc"), HostId(0xba78_16bf_8f01_cfea));
    }
}
