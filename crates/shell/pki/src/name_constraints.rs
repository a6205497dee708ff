//! URI name constraints of roots (RFC 5280, 4.2.1.10), which confine a CA to a trust domain.
//!
//! rustls-webpki rejects every certificate with a URI under such a constraint. This module
//! therefore evaluates URI constraints and removes them from the trust anchor. rustls-webpki still
//! enforces all other kinds of constraint.

use rustls::RootCertStore;
use rustls_pki_types::TrustAnchor;
use x509_parser::asn1_rs::{Any, FromDer};

const SEQUENCE: u8 = 0x30;
const PERMITTED_SUBTREES_TAG: u8 = 0xa0;
const EXCLUDED_SUBTREES_TAG: u8 = 0xa1;
/// DER tag of the `uniformResourceIdentifier` variant of a `GeneralName`.
const URI: u8 = 0x86;
const DIRECTORY_NAME_TAG: u8 = 0xa4;

/// The content of a `NameConstraints` sequence, with the URI subtrees separated from the subtrees
/// of other name types.
#[derive(Debug, Default)]
struct NameConstraints<'a> {
    permitted: Vec<&'a str>,
    excluded: Vec<&'a str>,
    has_directory_names: bool,
    /// The DER content without the URI subtrees; empty if there are only URI subtrees.
    non_uri_der: Vec<u8>,
}

impl<'a> NameConstraints<'a> {
    /// Parses the content of a `NameConstraints` sequence. Returns `None` if the DER is malformed.
    fn parse(content: &'a [u8]) -> Option<Self> {
        let mut parsed = Self::default();
        for (list, subtrees) in parse_der_elements(content)? {
            let hosts = match list {
                PERMITTED_SUBTREES_TAG => &mut parsed.permitted,
                EXCLUDED_SUBTREES_TAG => &mut parsed.excluded,
                _ => return None,
            };
            let mut non_uri_subtrees = Vec::new();
            for (tag, subtree) in parse_der_elements(subtrees)? {
                // A subtree must have exactly one element, because RFC 5280 forbids the `minimum`
                // and `maximum` fields.
                match (tag, &*parse_der_elements(subtree)?) {
                    (SEQUENCE, &[(URI, host)]) if host.is_ascii() => {
                        hosts.push(std::str::from_utf8(host).ok()?);
                    }
                    (SEQUENCE, &[(kind, _)]) if kind != URI => {
                        parsed.has_directory_names |= kind == DIRECTORY_NAME_TAG;
                        non_uri_subtrees.extend(encode_der(SEQUENCE, subtree));
                    }
                    _ => return None,
                }
            }
            if !non_uri_subtrees.is_empty() {
                parsed.non_uri_der.extend(encode_der(list, &non_uri_subtrees));
            }
        }
        Some(parsed)
    }

    fn permits(&self, host: &str) -> bool {
        let covers = |constraint: &&str| covers(constraint, host);
        (self.permitted.is_empty() || self.permitted.iter().any(covers))
            && !self.excluded.iter().any(covers)
    }
}

/// Returns `true` if `host` matches the name constraint, by the rules of Go's `crypto/x509`.
///
/// A domain matches itself and its subdomains. A domain with a leading dot matches only its
/// subdomains. An empty constraint matches every host.
fn covers(constraint: &str, host: &str) -> bool {
    let constraint = constraint.to_ascii_lowercase();
    let host = host.to_ascii_lowercase();
    host.strip_suffix(&constraint).is_some_and(|prefix| match constraint.chars().next() {
        None => true,
        Some('.') => !prefix.is_empty(),
        Some(_) => prefix.is_empty() || prefix.ends_with('.'),
    })
}

/// Removes the URI constraints from each root whose constraints permit `trust_domain`, so that
/// rustls-webpki accepts leaves with a URI SAN. The caller must then check that the leaf's URI is
/// in `trust_domain`.
pub(crate) fn strip_satisfied_uri_constraints(roots: &mut RootCertStore, trust_domain: &str) {
    for anchor in &mut roots.roots {
        strip_uri_constraints_if(anchor, |constraints| constraints.permits(trust_domain));
    }
}

/// Removes the URI constraints from all roots, for a verifier that identifies the remote end only
/// by DNS name. URI constraints give such a verifier no protection, because the CA could issue the
/// same certificate without a URI.
pub(crate) fn strip_uri_constraints(roots: &mut RootCertStore) {
    for anchor in &mut roots.roots {
        strip_uri_constraints_if(anchor, |_| true);
    }
}

fn strip_uri_constraints_if(
    anchor: &mut TrustAnchor<'_>,
    predicate: impl Fn(&NameConstraints<'_>) -> bool,
) {
    let parsed = anchor.name_constraints.as_deref().and_then(NameConstraints::parse);
    if let Some(rest) = parsed.filter(predicate).map(|constraints| constraints.non_uri_der) {
        anchor.name_constraints = (!rest.is_empty()).then(|| rest.into());
    }
}

/// Returns the reason why this root cannot verify any service certificate in `trust_domain`, or
/// `None` if it is usable.
pub(crate) fn unusable_reason(anchor: &TrustAnchor<'_>, trust_domain: &str) -> Option<String> {
    let reason = match NameConstraints::parse(anchor.name_constraints.as_deref()?) {
        None => "its name constraints are malformed; reissue it".to_owned(),
        Some(constraints) if constraints.has_directory_names => {
            "directory name constraints are not supported; reissue it without them".to_owned()
        }
        Some(constraints) if constraints.permits(trust_domain) => return None,
        Some(_) => format!(
            "its URI name constraints do not permit the trust domain; reissue it with permitted;URI:{trust_domain}"
        ),
    };
    Some(reason)
}

/// Removes the URI subtrees from the value of a `nameConstraints` extension. Returns `None` if no
/// subtree remains. A malformed value is returned unchanged.
pub(crate) fn without_uri_subtrees(value: &[u8]) -> Option<Vec<u8>> {
    let parsed = match parse_der_elements(value).as_deref() {
        Some(&[(SEQUENCE, content)]) => NameConstraints::parse(content),
        _ => None,
    };
    let Some(NameConstraints { non_uri_der, .. }) = parsed else { return Some(value.to_vec()) };
    (!non_uri_der.is_empty()).then(|| encode_der(SEQUENCE, &non_uri_der))
}

/// Splits DER into `(identifier octet, content)` pairs.
fn parse_der_elements(mut bytes: &[u8]) -> Option<Vec<(u8, &[u8])>> {
    let mut parsed = Vec::new();
    while let Some(&tag) = bytes.first() {
        let (rest, element) = Any::from_der(bytes).ok()?;
        parsed.push((tag, element.data));
        bytes = rest;
    }
    Some(parsed)
}

fn encode_der(tag: u8, content: &[u8]) -> Vec<u8> {
    let length = content.len().to_be_bytes();
    let digits: Vec<u8> = length.into_iter().skip_while(|digit| *digit == 0).collect();
    let head = match content.len() {
        short @ ..0x80 => vec![tag, short as u8],
        _ => [&[tag, 0x80 | digits.len() as u8], &*digits].concat(),
    };
    [&*head, content].concat()
}

#[cfg(test)]
mod tests;
