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
        let key = self.keys.first()?.as_ref()?;
        let nonce = Nonce::assume_unique_for_key(bytes);
        key.seal_in_place_append_tag(nonce, Aad::from(associated), &mut plain).ok()?;
        Some([&bytes[..], &plain].concat())
    }

    fn open(&self, sealed: &[u8], associated: &[u8]) -> Option<Vec<u8>> {
        let (nonce, ciphertext) = sealed.split_first_chunk::<NONCE_LEN>()?;
        self.keys.iter().flatten().find_map(|key| {
            let nonce = Nonce::assume_unique_for_key(*nonce);
            let mut buffer = ciphertext.to_vec();
            let len = key.open_in_place(nonce, Aad::from(associated), &mut buffer).ok()?.len();
            buffer.truncate(len);
            Some(buffer)
        })
    }
}

#[cfg(test)]
mod tests {
    use gossip::codec::{DecodeError, Envelope, StreamMessage};
    use model::GossipKey;
    use proptest::prelude::*;

    use super::*;

    fn envelope(keys: &[&GossipKey]) -> Envelope<AesGcm> {
        Envelope::new(AesGcm::new(Keyring::new(keys.iter().copied().cloned())))
    }

    fn key(len: usize) -> GossipKey {
        GossipKey::from_bytes(vec![7; len]).unwrap()
    }

    #[test]
    fn decrypts_recordings_of_consul_with_any_installed_key() {
        let recording = include_str!("../../../pure/gossip/tests/data/consul-gossip.txt");
        let entries: Vec<&str> =
            recording.split("\n=== ").filter(|e| e.contains("\nkey ")).collect();
        assert_eq!(entries.len(), 11);
        for entry in entries {
            let field = |name| entry.lines().find_map(|line| line.strip_prefix(name)).unwrap();
            let [sealed, plain] = ["hex ", "plain "].map(|name| hex::decode(field(name)).unwrap());
            let right = envelope(&[&key(16), &GossipKey::parse(field("key ")).unwrap()]);
            let wrong = envelope(&[&key(32)]);
            let none = envelope(&[]);
            if entry.contains("TCP") {
                let expected = none.open_stream(&plain, true).unwrap();
                assert_eq!(right.open_stream(&sealed, true), Ok(expected));
                assert_eq!(wrong.open_stream(&sealed, true), Err(DecodeError::WrongKey));
            } else {
                assert_eq!(right.open_packet(&sealed), Ok(none.open_packet(&plain).unwrap()));
                assert_eq!(wrong.open_packet(&sealed), Err(DecodeError::WrongKey));
                assert_eq!(right.open_packet(&plain), Err(DecodeError::WrongKey));
            }
        }
    }

    #[test]
    fn reads_the_padded_format() {
        let envelope = envelope(&[&key(24)]);
        let padded = [&[8, 1][..], &[14; 14]].concat();
        let sealed = envelope.cipher.as_ref().unwrap().seal(padded, &[]).unwrap();
        assert_eq!(envelope.open_packet(&[&[0][..], &sealed].concat()), Ok(vec![8, 1]));
    }

    proptest! {
        #[test]
        fn any_flipped_bit_is_rejected(len in prop::sample::select(&[16, 24, 32]), bit: u16) {
            let envelope = envelope(&[&key(len)]);
            let body = b"\x08 a user message".to_vec();
            let flip = |mut bytes: Vec<u8>| {
                let position = usize::from(bit / 8) % bytes.len();
                bytes[position] ^= 1 << (bit % 8);
                bytes
            };
            let packet = envelope.seal_packet(body.clone()).unwrap();
            prop_assert_ne!(&packet, &envelope.seal_packet(body.clone()).unwrap());
            prop_assert!(envelope.open_packet(&flip(packet)).is_err());
            let stream = envelope.seal_stream(&StreamMessage::User(body), true).unwrap();
            prop_assert!(envelope.open_stream(&flip(stream), true).is_err());
        }
    }
}
