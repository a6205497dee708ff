//! Certificate fingerprints, key identifiers and random values, in the formats that Consul uses.

use std::fmt::Write;

use aws_lc_rs::{digest, error::Unspecified, rand};

/// Formats bytes as colon-separated lowercase hex, the format of identifiers in the API.
pub(crate) fn to_colon_hex(bytes: &[u8]) -> String {
    let mut text = String::with_capacity(bytes.len() * 3);
    for (position, byte) in bytes.iter().enumerate() {
        let separator = if position == 0 { "" } else { ":" };
        // Writing to a String cannot fail.
        let _ = write!(text, "{separator}{byte:02x}");
    }
    text
}

/// Computes a root's ID, which is the SHA-1 digest of the DER-encoded certificate. The digest
/// serves only as an identifier, so SHA-1's weakness does not matter.
pub(crate) fn certificate_id(der: &[u8]) -> String {
    to_colon_hex(digest::digest(&digest::SHA1_FOR_LEGACY_USE_ONLY, der).as_ref())
}

/// Computes a key identifier as Consul does, as the full SHA-256 digest of the DER-encoded
/// SubjectPublicKeyInfo. rcgen's built-in methods would truncate the digest to 20 bytes.
pub(crate) fn key_identifier(subject_public_key_info: &[u8]) -> Vec<u8> {
    digest::digest(&digest::SHA256, subject_public_key_info).as_ref().to_vec()
}

/// Generates a non-zero random serial number of at most `bits` bits (1 to 64).
pub(crate) fn random_serial(bits: u32) -> Result<u64, Unspecified> {
    let mut bytes = [0; 8];
    rand::fill(&mut bytes)?;
    Ok((u64::from_be_bytes(bytes) >> (64 - bits)).max(1))
}

/// Generates `length` random characters from `a-z0-9`, for uniqueness rather than security.
pub(crate) fn random_label(length: usize) -> Result<String, Unspecified> {
    const LABEL_ALPHABET: &[u8; 36] = b"abcdefghijklmnopqrstuvwxyz0123456789";
    let mut bytes = vec![0; length];
    rand::fill(&mut bytes)?;
    Ok(bytes.iter().map(|byte| char::from(LABEL_ALPHABET[usize::from(*byte) % 36])).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hex_pairs_are_joined_by_colons() {
        assert_eq!(to_colon_hex(&[7]), "07");
        assert_eq!(to_colon_hex(&[0xa9, 0xa3, 0x0d]), "a9:a3:0d");
        assert_eq!(to_colon_hex(&[]), "");
    }

    #[test]
    fn serials_stay_within_their_bits() {
        for _ in 0..100 {
            let serial = random_serial(53).unwrap();
            assert!((1..1 << 53).contains(&serial), "{serial}");
        }
        assert_ne!(random_serial(64).unwrap(), random_serial(64).unwrap());
    }
}
