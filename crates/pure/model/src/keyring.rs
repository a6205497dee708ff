//! Gossip encryption keys. Any installed key can decrypt a message, and the primary key encrypts.

mod status;
mod stored;

use base64::{DecodeError, Engine, engine::general_purpose::STANDARD};
use serde::{Deserialize, Serialize};

use crate::Secret;

pub use status::{KeyringGap, KeyringStatus, RotationState, list as list_members};
pub use stored::{Observation, RemovedMember, STEP_TIMEOUT, StoredKeyring};

/// Maximum number of installed keys. A list of this many fits into one query response.
pub const MAX_KEYS: usize = 16;

/// A gossip encryption key of 16, 24 or 32 bytes. Decoding does not check the length.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct GossipKey(Secret<Vec<u8>>);

/// An invalid key or keyring operation. The messages match Consul's and never include a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum KeyError {
    /// Invalid base64 at this byte offset.
    #[error("illegal base64 data at input byte {0}")]
    InvalidBase64(usize),
    /// Unsupported key length.
    #[error("key size must be 16, 24 or 32 bytes")]
    InvalidSize,
    /// The key is not installed.
    #[error("Requested key is not in the keyring")]
    NotInstalled,
    /// The primary key cannot be removed.
    #[error("Removing the primary key is not allowed")]
    CannotRemovePrimary,
}

impl GossipKey {
    /// Parses a base64-encoded key.
    pub fn parse(text: &str) -> Result<Self, KeyError> {
        let bytes = STANDARD.decode(text).map_err(|error| {
            KeyError::InvalidBase64(match error {
                DecodeError::InvalidByte(position, _)
                | DecodeError::InvalidLastSymbol(position, _) => position,
                DecodeError::InvalidLength(_) | DecodeError::InvalidPadding => {
                    text.len() - text.len() % 4
                }
            })
        })?;
        Self::from_bytes(bytes)
    }

    pub fn from_bytes(bytes: Vec<u8>) -> Result<Self, KeyError> {
        match bytes.len() {
            16 | 24 | 32 => Ok(Self(Secret::new(bytes))),
            _ => Err(KeyError::InvalidSize),
        }
    }

    /// Creates a key for AES-256 from random bytes.
    pub fn from_random(bytes: [u8; 32]) -> Self {
        Self(Secret::new(bytes.to_vec()))
    }

    /// Returns a name for the key that does not reveal it.
    pub fn digest(&self) -> String {
        hex::encode(&crate::acl::hmac(self.0.expose(), b"gossip key")[..8])
    }

    /// Returns the unredacted key.
    pub fn expose_bytes(&self) -> &[u8] {
        self.0.expose()
    }

    /// Returns the unredacted key in base64.
    pub fn expose(&self) -> String {
        STANDARD.encode(self.0.expose())
    }
}

/// The encryption keys of a gossip pool. The first key is the primary key.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Keyring {
    keys: Vec<GossipKey>,
}

impl Keyring {
    /// Creates a keyring whose primary is the first key.
    pub fn new(keys: impl IntoIterator<Item = GossipKey>) -> Self {
        let mut keyring = Self::default();
        keys.into_iter().for_each(|key| keyring.install(key));
        keyring
    }

    /// Returns all keys, primary first.
    pub fn keys(&self) -> &[GossipKey] {
        &self.keys
    }

    /// Adds a key, unless it is already installed.
    pub fn install(&mut self, key: GossipKey) {
        if !self.keys.contains(&key) {
            self.keys.push(key);
        }
    }

    /// Makes `key` the primary.
    ///
    /// # Errors
    /// Returns [`KeyError::NotInstalled`] if it is not installed.
    pub fn set_primary(&mut self, key: &GossipKey) -> Result<(), KeyError> {
        let position = self
            .keys
            .iter()
            .position(|installed| installed == key)
            .ok_or(KeyError::NotInstalled)?;
        self.keys[..=position].rotate_right(1);
        Ok(())
    }

    /// Removes `key`, if it is installed.
    ///
    /// # Errors
    /// Returns [`KeyError::CannotRemovePrimary`] if it is the primary.
    pub fn remove(&mut self, key: &GossipKey) -> Result<(), KeyError> {
        if self.keys.first() == Some(key) {
            return Err(KeyError::CannotRemovePrimary);
        }
        self.keys.retain(|installed| installed != key);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(letter: u8) -> GossipKey {
        GossipKey::parse(&STANDARD.encode([letter; 16])).unwrap()
    }

    #[test]
    fn rotates_key_by_install_use_and_remove() {
        let old = key(1);
        let new = key(2);
        let mut keyring = Keyring::new([old.clone()]);
        assert_eq!(keyring.set_primary(&new), Err(KeyError::NotInstalled));
        keyring.install(new.clone());
        keyring.install(new.clone());
        assert_eq!(keyring.remove(&old), Err(KeyError::CannotRemovePrimary));
        keyring.set_primary(&new).unwrap();
        assert_eq!(keyring.keys(), [new.clone(), old.clone()]);
        keyring.remove(&old).unwrap();
        assert_eq!((keyring.remove(&old), keyring.keys()), (Ok(()), &[new][..]));
    }

    #[test]
    fn rejects_invalid_keys_and_redacts_debug() {
        assert_eq!(GossipKey::parse("short"), Err(KeyError::InvalidBase64(4)));
        assert_eq!(GossipKey::parse("ab!d"), Err(KeyError::InvalidBase64(2)));
        assert_eq!(GossipKey::parse("YWJj"), Err(KeyError::InvalidSize));
        assert_eq!(key(7).expose(), "BwcHBwcHBwcHBwcHBwcHBw==");
        assert!(!format!("{:?}", Keyring::new([key(7)])).contains('7'));
    }
}
