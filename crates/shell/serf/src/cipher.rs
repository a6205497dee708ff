//! AES-GCM for gossip.

use std::fmt;

use aws_lc_rs::aead::{AES_128_GCM, AES_192_GCM, AES_256_GCM, Aad, LessSafeKey, Nonce, UnboundKey};
use gossip::codec::{Cipher, NONCE_LEN};
use model::Keyring;

/// A keyring with its expanded keys.
pub(crate) struct AesGcm {
    pub(crate) keyring: Keyring,
    /// Primary first. A key that could not be expanded is `None`, so that nothing is sent in clear.
    keys: Vec<Option<LessSafeKey>>,
}

impl AesGcm {
    /// Returns `None` for an empty keyring, which disables encryption.
    pub(crate) fn new(keyring: Keyring) -> Option<Self> {
        let expand = |key: &[u8]| {
            let algorithms = [&AES_128_GCM, &AES_192_GCM, &AES_256_GCM];
            let algorithm = algorithms.into_iter().find(|aes| aes.key_len() == key.len())?;
            UnboundKey::new(algorithm, key).ok().map(LessSafeKey::new)
        };
        let keys: Vec<_> = keyring.keys().iter().map(|key| expand(key.expose_bytes())).collect();
        (!keys.is_empty()).then_some(Self { keyring, keys })
    }
}

impl fmt::Debug for AesGcm {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("AesGcm").finish_non_exhaustive()
    }
}

impl Cipher for AesGcm {
    fn seal(&self, mut plain: Vec<u8>, associated: &[u8]) -> Option<Vec<u8>> {
        let bytes: [u8; NONCE_LEN] = rand::random();
        let (key, nonce) = (self.keys.first()?.as_ref()?, Nonce::assume_unique_for_key(bytes));
        key.seal_in_place_append_tag(nonce, Aad::from(associated), &mut plain).ok()?;
        Some([&bytes[..], &plain].concat())
    }

    fn open(&self, sealed: &[u8], associated: &[u8]) -> Option<Vec<u8>> {
        let (nonce, ciphertext) = sealed.split_first_chunk::<NONCE_LEN>()?;
        self.keys.iter().flatten().find_map(|key| {
            let (nonce, mut buffer) = (Nonce::assume_unique_for_key(*nonce), ciphertext.to_vec());
            let len = key.open_in_place(nonce, Aad::from(associated), &mut buffer).ok()?.len();
            buffer.truncate(len);
            Some(buffer)
        })
    }
}
