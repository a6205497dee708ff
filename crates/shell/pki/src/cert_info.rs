//! Certificate parsing, and extraction of the fields that the API reports.

use model::Timestamp;
use x509_parser::{
    certificate::X509Certificate, extensions::ParsedExtension, parse_x509_certificate,
    public_key::PublicKey,
};

use crate::{fingerprint, pem};

/// An error parsing a PEM certificate.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CertificateError {
    /// The input contains no well-formed PEM block.
    #[error("no PEM-encoded data found")]
    NoPem,
    /// The first PEM block is not a certificate. Holds the block's label, truncated to 40
    /// characters.
    #[error("the first PEM block is {0:?}; expected \"CERTIFICATE\"")]
    UnexpectedBlock(String),
    /// The block does not contain a DER-encoded X.509 certificate.
    #[error("not an X.509 certificate: {0}")]
    Malformed(String),
    /// The certificate is followed by other bytes in the same block.
    #[error("{0} trailing bytes after the certificate in its PEM block")]
    TrailingBytes(usize),
}

/// Certificate fields reported by `/v1/connect/ca/roots` and the leaf endpoint.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CertificateInfo {
    /// SHA-1 digest of the DER encoding, as colon-separated lowercase hex. The API reports it as a
    /// root's `ID`.
    pub id: String,
    /// Lowest 64 bits of the serial number. The API reports them as a root's `SerialNumber`.
    pub serial_number: u64,
    /// Full serial number as colon-separated hex, such as `07`. The API reports it as a leaf's
    /// `SerialNumber`.
    pub serial_hex: String,
    /// The subject key identifier as hex pairs joined by colons; empty when the certificate has
    /// none.
    pub signing_key_id: String,
    pub not_before: Timestamp,
    pub not_after: Timestamp,
    /// Key type: `ec`, `rsa`, or an empty string for any other type.
    pub private_key_type: &'static str,
    /// Key size in bits, or 0 if the key is neither EC nor RSA.
    pub private_key_bits: u32,
}

/// Parses the first certificate in `pem` and extracts the fields that the API reports.
pub fn describe_certificate(pem: &str) -> Result<CertificateInfo, CertificateError> {
    let der = first_certificate(pem)?;
    let certificate = parse(&der)?;
    let (private_key_type, private_key_bits) = key_type_and_bits(&certificate);
    let serial = strip_sign_byte(certificate.raw_serial());
    Ok(CertificateInfo {
        id: fingerprint::certificate_id(&der),
        serial_number: serial.iter().fold(0, |number, byte| number << 8 | u64::from(*byte)),
        serial_hex: fingerprint::to_colon_hex(serial),
        signing_key_id: fingerprint::to_colon_hex(subject_key_identifier(&certificate)),
        not_before: to_timestamp(certificate.validity().not_before.timestamp()),
        not_after: to_timestamp(certificate.validity().not_after.timestamp()),
        private_key_type,
        private_key_bits,
    })
}

/// Returns `true` if the first certificate in `pem` expired before `now` (Unix seconds).
pub(crate) fn is_expired(pem: &str, now: u64) -> bool {
    let now = Timestamp::from_millis(now.saturating_mul(1_000));
    describe_certificate(pem).is_ok_and(|info| info.not_after < now)
}

/// Returns the DER of the first PEM block, which must be a certificate.
pub(crate) fn first_certificate(pem: &str) -> Result<Vec<u8>, CertificateError> {
    let block = pem::parse_blocks(pem).next().ok_or(CertificateError::NoPem)?;
    if block.label != pem::CERTIFICATE {
        return Err(CertificateError::UnexpectedBlock(block.label.chars().take(40).collect()));
    }
    Ok(block.contents)
}

/// Parses a single DER-encoded certificate, rejecting trailing bytes.
pub(crate) fn parse(der: &[u8]) -> Result<X509Certificate<'_>, CertificateError> {
    let (rest, certificate) = parse_x509_certificate(der).map_err(|error| {
        let cause = x509_parser::error::X509Error::from(error).to_string();
        CertificateError::Malformed(cause.replace(char::is_control, " "))
    })?;
    if rest.is_empty() { Ok(certificate) } else { Err(CertificateError::TrailingBytes(rest.len())) }
}

fn key_type_and_bits(certificate: &X509Certificate<'_>) -> (&'static str, u32) {
    let Ok(key) = certificate.public_key().parsed() else { return ("", 0) };
    let bits = u32::try_from(key.key_size()).unwrap_or_default();
    match key {
        // P-521 coordinates are padded to 66 bytes, so the parser reports 528 bits for that curve.
        PublicKey::EC(_) => ("ec", if bits == 528 { 521 } else { bits }),
        PublicKey::RSA(_) => ("rsa", bits),
        _ => ("", 0),
    }
}

pub(crate) fn subject_key_identifier<'a>(certificate: &'a X509Certificate<'_>) -> &'a [u8] {
    certificate
        .iter_extensions()
        .find_map(|extension| match extension.parsed_extension() {
            ParsedExtension::SubjectKeyIdentifier(identifier) => Some(identifier.0),
            _ => None,
        })
        .unwrap_or_default()
}

/// Strips the zero byte that DER prepends to an integer whose high bit is set.
fn strip_sign_byte(integer: &[u8]) -> &[u8] {
    match integer {
        [0, rest @ ..] if !rest.is_empty() => rest,
        _ => integer,
    }
}

pub(crate) fn to_timestamp(unix_seconds: i64) -> Timestamp {
    Timestamp(unix_seconds.saturating_mul(1_000_000_000))
}

#[cfg(test)]
mod tests {
    use super::*;

    const CONSUL_ROOT: &str = include_str!("../tests/data/official_root.pem");

    #[test]
    fn describes_consul_root_like_consul_api() {
        let info = describe_certificate(CONSUL_ROOT).unwrap();
        assert_eq!(info.id, "a9:a3:d9:22:e7:b2:e4:b8:e1:c4:56:9a:c7:20:9d:b8:52:78:cc:b7");
        assert_eq!(info.serial_number, 7);
        assert_eq!(info.serial_hex, "07");
        assert_eq!(
            info.signing_key_id,
            "fb:f3:2d:66:90:8a:02:8d:6f:7c:d1:ed:b3:e2:fe:92:f7:2d:98:dc:21:77:25:bc:fb:6e:62:96:40:e0:26:ed"
        );
        // The certificate is valid from 2026-11-22T21:06:14Z to 2036-11-19T21:06:14Z.
        assert_eq!(info.not_before, to_timestamp(1_795_381_574));
        assert_eq!(info.not_after, to_timestamp(1_795_381_574 + 3650 * 86_400));
        assert_eq!((info.private_key_type, info.private_key_bits), ("ec", 256));
    }

    #[test]
    fn distinguishes_parse_errors() {
        assert_eq!(describe_certificate("nope"), Err(CertificateError::NoPem));
        let key = "-----BEGIN PRIVATE KEY-----\nAAAA\n-----END PRIVATE KEY-----\n";
        assert_eq!(
            describe_certificate(key),
            Err(CertificateError::UnexpectedBlock("PRIVATE KEY".to_owned()))
        );
        let junk = "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n";
        assert!(matches!(describe_certificate(junk), Err(CertificateError::Malformed(_))));
    }

    #[test]
    fn strips_sign_byte_from_serial() {
        assert_eq!(strip_sign_byte(&[0, 0xff]), [0xff]);
        assert_eq!(strip_sign_byte(&[0]), [0]);
        assert_eq!(strip_sign_byte(&[7]), [7]);
    }
}
