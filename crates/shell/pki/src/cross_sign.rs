//! Cross-signing of a new root by the old one, for peers that do not trust the new root yet.

use std::time::Duration;

use model::{Secret, connect::CaRoot};
use rcgen::{
    CertificateParams, CustomExtension, DistinguishedName, DnType, DnValue, SerialNumber,
    SubjectPublicKeyInfo,
};
use x509_parser::{
    asn1_rs::Tag, extensions::ParsedExtension, oid_registry::Oid, prelude::X509Extension,
    x509::X509Name,
};

use crate::{
    cert_info, fingerprint,
    leaf::{self, SignError},
    name_constraints, validity,
};

/// Validity period of a cross-signed certificate. With the default leaf TTL, all leaves issued by
/// the old root expire within this period.
const CROSS_SIGNED_LIFETIME: Duration = Duration::from_secs(7 * 86_400);

/// Maximum number of cross-signed certificates sent with a leaf. rustls-webpki accepts at most six
/// intermediates in a chain, so additional certificates would be useless.
pub(crate) const MAX_CROSS_SIGNED_CERTS: usize = 6;

/// Cross-signs the root `new` with the root `old`, and stores the result as the first intermediate
/// of `new`. The unexpired intermediates of `old` are stored after it.
///
/// Leaves issued by `new` then also verify against up to six previous roots. `now` is in seconds
/// since the Unix epoch.
///
/// # Errors
/// Fails if `old` cannot sign or the certificate of `new` cannot be copied. `new` is then left
/// unchanged.
pub fn attach_cross_signed(
    old: &CaRoot,
    old_key: &Secret<String>,
    new: &mut CaRoot,
    now: u64,
) -> Result<(), SignError> {
    let copy = cross_sign(new, old, old_key, now)?;
    attach_chain(copy, &old.intermediate_certs, new, now);
    Ok(())
}

/// Sets the intermediates of `new` to its cross-signed `copy`, followed by the unexpired
/// certificates of `earlier` rotations.
pub(crate) fn attach_chain(copy: String, earlier: &[String], new: &mut CaRoot, now: u64) {
    let earlier = earlier.iter().filter(|pem| !cert_info::is_expired(pem, now));
    new.intermediate_certs =
        std::iter::once(copy).chain(earlier.cloned()).take(MAX_CROSS_SIGNED_CERTS).collect();
}

/// Returns a PEM copy of the root certificate `new`, signed by `old` and valid for seven days from
/// `now` (Unix seconds).
///
/// When this copy is sent along with a leaf issued by `new`, a verifier that trusts only `old` can
/// build a chain.
pub(crate) fn cross_sign(
    new: &CaRoot,
    old: &CaRoot,
    old_key: &Secret<String>,
    now: u64,
) -> Result<String, SignError> {
    cross_sign_pem(&new.root_cert, &old.root_cert, old_key, now, CROSS_SIGNED_LIFETIME)
}

pub(crate) fn cross_sign_pem(
    new: &str,
    old: &str,
    old_key: &Secret<String>,
    now: u64,
    lifetime: Duration,
) -> Result<String, SignError> {
    let issuer = leaf::load_issuer(old, old_key)?;
    let der = cert_info::first_certificate(new)?;
    let root = cert_info::parse(&der)?;
    let mut params = CertificateParams::default();
    params.distinguished_name = copy_subject(root.subject()).ok_or(SignError::Subject)?;
    params.custom_extensions = root.extensions().iter().filter_map(copy_extension).collect();
    params.use_authority_key_identifier_extension = true;
    let serial = fingerprint::random_serial(53).map_err(|_| SignError::Random)?;
    params.serial_number = Some(SerialNumber::from(serial));
    validity::set_period(&mut params, now, lifetime)
        .ok_or(SignError::Validity { now, seconds: lifetime.as_secs() })?;
    let key = SubjectPublicKeyInfo::from_der(root.public_key().raw)?;
    let signed = params.signed_by(&key, &issuer)?;
    // Verifiers compare names byte for byte when they build a chain, so the copied subject must
    // have exactly the original encoding.
    if cert_info::parse(signed.der())?.subject().as_raw() == root.subject().as_raw() {
        Ok(signed.pem())
    } else {
        Err(SignError::Subject)
    }
}

/// Copies a root's extension for use in the cross-signed certificate. Returns `None` if the
/// extension must be omitted.
///
/// The authority key identifier is omitted because the issuer changes. URI name constraints are
/// removed because rustls-webpki rejects every service certificate issued under an intermediate
/// that has them.
fn copy_extension(extension: &X509Extension<'_>) -> Option<CustomExtension> {
    let value = match extension.parsed_extension() {
        ParsedExtension::AuthorityKeyIdentifier(_) => return None,
        ParsedExtension::NameConstraints(_) => {
            name_constraints::without_uri_subtrees(extension.value)?
        }
        _ => extension.value.to_vec(),
    };
    let mut copy = CustomExtension::from_oid_content(&oid_arcs(&extension.oid)?, value);
    copy.set_criticality(extension.critical);
    Some(copy)
}

fn copy_subject(name: &X509Name<'_>) -> Option<DistinguishedName> {
    let mut subject = DistinguishedName::new();
    for attribute in name.iter_attributes() {
        let text = std::str::from_utf8(attribute.attr_value().data).ok()?;
        let value = match attribute.attr_value().tag() {
            Tag::Utf8String => DnValue::Utf8String(text.to_owned()),
            Tag::PrintableString => DnValue::PrintableString(text.try_into().ok()?),
            Tag::Ia5String => DnValue::Ia5String(text.try_into().ok()?),
            _ => return None,
        };
        subject.push(DnType::CustomDnType(oid_arcs(attribute.attr_type())?), value);
    }
    Some(subject)
}

fn oid_arcs(oid: &Oid<'_>) -> Option<Vec<u64>> {
    Some(oid.iter()?.collect())
}

#[cfg(test)]
mod tests;
