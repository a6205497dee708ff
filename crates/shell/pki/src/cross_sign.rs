//! A new root as the old one vouches for it, for those who do not know the new one yet.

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

/// Leaves of the old root are gone by then, unless an operator lets them live longer.
const LIFETIME: Duration = Duration::from_secs(7 * 86_400);

/// Maximum number of cross-signed certificates that accompany a leaf. rustls-webpki builds no
/// longer paths, so older ones would only take space.
const MAX_CHAIN: usize = 6;

/// Lets `old` vouch for `new`, and with it whoever vouches for `old`: leaves of `new` are accepted
/// by all who know one of the last six roots. `old_key` is the key of `old`; `now` is in
/// seconds since the Unix epoch.
///
/// # Errors
/// `new` is as it was.
pub fn vouch(
    old: &CaRoot,
    old_key: &Secret<String>,
    new: &mut CaRoot,
    now: u64,
) -> Result<(), SignError> {
    let copy = cross_sign(new, old, old_key, now)?;
    let earlier = old.intermediate_certs.iter().filter(|pem| !cert_info::has_ended(pem, now));
    new.intermediate_certs =
        std::iter::once(copy).chain(earlier.cloned()).take(MAX_CHAIN).collect();
    Ok(())
}

/// A copy of `new`, signed by `old` with `old_key` and held to seven days from `now` (seconds since
/// the Unix epoch), as PEM: whoever is shown it next to a leaf of `new` needs to know `old` only.
pub(crate) fn cross_sign(
    new: &CaRoot,
    old: &CaRoot,
    old_key: &Secret<String>,
    now: u64,
) -> Result<String, SignError> {
    let issuer = leaf::issuer(&old.root_cert, old_key)?;
    let der = cert_info::first_certificate(&new.root_cert)?;
    let root = cert_info::parse(&der)?;
    let mut params = CertificateParams::default();
    params.distinguished_name = subject(root.subject()).ok_or(SignError::Subject)?;
    params.custom_extensions = root.extensions().iter().filter_map(copied).collect();
    params.use_authority_key_identifier_extension = true;
    let serial = fingerprint::random_serial(53).map_err(|_| SignError::Random)?;
    params.serial_number = Some(SerialNumber::from(serial));
    validity::limit(&mut params, now, LIFETIME)
        .ok_or(SignError::Validity { now, seconds: LIFETIME.as_secs() })?;
    let key = SubjectPublicKeyInfo::from_der(root.public_key().raw)?;
    let signed = params.signed_by(&key, &issuer)?;
    // A name that came out differently would break the chain for everyone who is shown it.
    match cert_info::parse(signed.der())?.subject().as_raw() == root.subject().as_raw() {
        true => Ok(signed.pem()),
        false => Err(SignError::Subject),
    }
}

/// Every extension as it is, but the one that names the signer's key, and URI name constraints:
/// rustls-webpki rejects every service certificate below an intermediate that has those.
fn copied(extension: &X509Extension<'_>) -> Option<CustomExtension> {
    let value = match extension.parsed_extension() {
        ParsedExtension::AuthorityKeyIdentifier(_) => return None,
        ParsedExtension::NameConstraints(_) => name_constraints::without_uris(extension.value)?,
        _ => extension.value.to_vec(),
    };
    let mut copy = CustomExtension::from_oid_content(&numbers(&extension.oid)?, value);
    copy.set_criticality(extension.critical);
    Some(copy)
}

fn subject(name: &X509Name<'_>) -> Option<DistinguishedName> {
    let mut subject = DistinguishedName::new();
    for attribute in name.iter_attributes() {
        let text = std::str::from_utf8(attribute.attr_value().data).ok()?;
        let value = match attribute.attr_value().tag() {
            Tag::Utf8String => DnValue::Utf8String(text.to_owned()),
            Tag::PrintableString => DnValue::PrintableString(text.try_into().ok()?),
            Tag::Ia5String => DnValue::Ia5String(text.try_into().ok()?),
            _ => return None,
        };
        subject.push(DnType::CustomDnType(numbers(attribute.attr_type())?), value);
    }
    Some(subject)
}

fn numbers(oid: &Oid<'_>) -> Option<Vec<u64>> {
    Some(oid.iter()?.collect())
}

#[cfg(test)]
mod tests;
