//! The layers around a payload: label, encryption, checksum and compression.

use std::fmt;

use super::{
    compression::{compress, decompress},
    error::DecodeError::{self, Malformed, TooLarge, Truncated, WrongKey},
    msgpack::Reader,
    stream::{ENCRYPTED, LABEL, MAX_STREAM_LEN, StreamMessage},
};

const CHECKSUM: u8 = 12;
/// Encryption versions. Version 0 pads the plaintext (PKCS #7) and is only read.
const PADDED: u8 = 0;
const UNPADDED: u8 = 1;

pub const NONCE_LEN: usize = 12;
pub const TAG_LEN: usize = 16;
/// Maximum size of a sent packet without a label. Consul sets no label.
pub const MAX_PACKET_LEN: usize = 1_400;
/// Maximum size of a received packet's payload after decompression. Senders stay below
/// [`MAX_PACKET_LEN`].
const MAX_PAYLOAD_LEN: usize = 16 << 10;

/// AES-GCM with the keys of a keyring.
pub trait Cipher: fmt::Debug {
    /// Encrypts with the primary key and a fresh nonce. Returns the nonce, the ciphertext and the
    /// tag, or `None` if encryption fails.
    fn seal(&self, plain: Vec<u8>, associated: &[u8]) -> Option<Vec<u8>>;

    /// Decrypts the output of `seal` with any installed key.
    fn open(&self, sealed: &[u8], associated: &[u8]) -> Option<Vec<u8>>;
}

/// The settings that determine the layers.
#[derive(Clone, Debug)]
pub struct Envelope<C> {
    /// Separates pools that share a port. At most 255 bytes are used.
    pub label: Vec<u8>,
    pub cipher: Option<C>,
    /// Rejects input that cannot be decrypted, instead of reading it as plaintext.
    pub verify_incoming: bool,
    /// Encrypts output.
    pub verify_outgoing: bool,
}

impl<C: Cipher> Envelope<C> {
    /// Returns an envelope without a label that verifies both directions.
    pub const fn new(cipher: Option<C>) -> Self {
        Self { label: Vec::new(), cipher, verify_incoming: true, verify_outgoing: true }
    }

    /// Returns `None` if encryption fails.
    pub fn seal_packet(&self, payload: Vec<u8>) -> Option<Vec<u8>> {
        let payload = compress(payload);
        let checked =
            [&[CHECKSUM][..], &crc32fast::hash(&payload).to_be_bytes(), &payload].concat();
        Some(match self.outgoing_cipher() {
            Some(cipher) => self.labeled(&[&[UNPADDED], &cipher.seal(checked, self.label())?]),
            None => self.labeled(&[&checked]),
        })
    }

    pub fn open_packet(&self, packet: &[u8]) -> Result<Vec<u8>, DecodeError> {
        let packet = self.strip_label(packet)?;
        let mut payload = match self.cipher.as_ref().map(|c| decrypt(c, packet, self.label())) {
            Some(Ok(plain)) => plain,
            Some(Err(error)) if self.verify_incoming => return Err(error),
            _ => packet.to_vec(),
        };
        if let [CHECKSUM, a, b, c, d, rest @ ..] = &payload[..] {
            if crc32fast::hash(rest) != u32::from_be_bytes([*a, *b, *c, *d]) {
                return Err(DecodeError::Checksum);
            }
            payload.drain(..5);
        }
        let payload = decompress(payload, MAX_PAYLOAD_LEN)?;
        if payload.len() > MAX_PAYLOAD_LEN { Err(TooLarge) } else { Ok(payload) }
    }

    /// Returns `None` if encryption fails. Only the request of an exchange carries the label.
    pub fn seal_stream(&self, message: &StreamMessage, is_request: bool) -> Option<Vec<u8>> {
        let mut body = compress(message.encode());
        if let Some(cipher) = self.outgoing_cipher() {
            let len = u32::try_from(1 + NONCE_LEN + body.len() + TAG_LEN).ok()?;
            let header = [&[ENCRYPTED][..], &len.to_be_bytes()].concat();
            let sealed = cipher.seal(body, &[&header, self.label()].concat())?;
            body = [&header[..], &[UNPADDED], &sealed].concat();
        }
        Some(if is_request { self.labeled(&[&body]) } else { body })
    }

    /// Decodes bytes that a [`super::Framer`] found complete.
    pub fn open_stream(
        &self,
        bytes: &[u8],
        is_request: bool,
    ) -> Result<StreamMessage, DecodeError> {
        let bytes = if is_request { self.strip_label(bytes)? } else { bytes };
        let body = match (bytes.first() == Some(&ENCRYPTED), &self.cipher) {
            (true, Some(cipher)) => {
                let (header, rest) = bytes.split_first_chunk::<5>().ok_or(Truncated)?;
                let [_, len @ ..] = *header;
                let sealed = Reader::new(rest).take(u32::from_be_bytes(len) as usize)?;
                decrypt(cipher, sealed, &[header, self.label()].concat())?
            }
            (true, None) => return Err(DecodeError::Encrypted),
            (false, Some(_)) if self.verify_incoming => return Err(DecodeError::NotEncrypted),
            (false, _) => bytes.to_vec(),
        };
        StreamMessage::decode(&decompress(body, MAX_STREAM_LEN)?)
    }

    fn outgoing_cipher(&self) -> Option<&C> {
        self.cipher.as_ref().filter(|_| self.verify_outgoing)
    }

    fn label(&self) -> &[u8] {
        self.label.get(..255).unwrap_or(&self.label)
    }

    fn labeled(&self, parts: &[&[u8]]) -> Vec<u8> {
        match self.label() {
            [] => parts.concat(),
            label => [&[LABEL, label.len() as u8], label, &parts.concat()].concat(),
        }
    }

    fn strip_label<'b>(&self, bytes: &'b [u8]) -> Result<&'b [u8], DecodeError> {
        let (label, rest) = match bytes {
            [LABEL, len, rest @ ..] => rest.split_at_checked((*len).into()).ok_or(Truncated)?,
            _ => (&[][..], bytes),
        };
        if label == self.label() { Ok(rest) } else { Err(DecodeError::Label) }
    }
}

fn decrypt(cipher: &impl Cipher, bytes: &[u8], associated: &[u8]) -> Result<Vec<u8>, DecodeError> {
    let [version @ (PADDED | UNPADDED), sealed @ ..] = bytes else { return Err(WrongKey) };
    let mut plain = cipher.open(sealed, associated).ok_or(WrongKey)?;
    if *version == PADDED {
        let padding = plain.last().map_or(0, |len| usize::from(*len));
        let len = plain.len().checked_sub(padding).filter(|_| (1..=16).contains(&padding));
        plain.truncate(len.ok_or(Malformed)?);
    }
    Ok(plain)
}
