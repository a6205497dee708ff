//! Fuzzes names within the DNS zone, such as `tag.web.service.dc1` (`dns::parse`,
//! `dns::DomainName`).

use dns::{DomainName, ParsedName};

use crate::invariant;

/// Tokens that the mutator may insert.
pub const DICTIONARY: &[&str] = &[
    "service",
    "node",
    "connect",
    "virtual",
    "ingress",
    "query",
    "addr",
    ".peer",
    ".dc",
    ".ap",
    ".ns",
    ".sg",
    "_web",
    "._tcp",
    "0a000001",
    "web",
    ".",
    "dc1",
    "20010db8000000000000000000000007",
];

/// Checks that a DNS name round-trips through its labels, and that letter case does not change the
/// kind of lookup that the name selects.
///
/// # Panics
/// Panics if an invariant is violated.
pub fn run(data: &[u8]) {
    let Some(text) = invariant::as_utf8(data) else { return };
    if let Some(name) = DomainName::parse(text) {
        assert!(name.wire_len() <= 255);
        let labels: Vec<&[u8]> = name.labels().collect();
        assert_eq!(DomainName::from_labels(labels), Some(name.clone()));
        assert!(name.eq_ignore_case(&name.to_lowercase()));
        invariant::assert_bounded("a name", name.to_string().len(), data);
    }
    let labels: Vec<&str> = text.split('.').collect();
    for srv in [false, true] {
        let Some(lookup) = dns::parse(&labels, srv) else { continue };
        if let ParsedName::Address(ip) = lookup {
            assert!(!ip.to_string().is_empty());
        }
        let lowercase_labels: Vec<String> =
            labels.iter().map(|label| label.to_ascii_lowercase()).collect();
        let lowercase_labels: Vec<&str> = lowercase_labels.iter().map(String::as_str).collect();
        let kind = std::mem::discriminant(&lookup);
        let lowercase_kind =
            dns::parse(&lowercase_labels, srv).map(|other| std::mem::discriminant(&other));
        assert_eq!(lowercase_kind, Some(kind), "case changes the kind of {labels:?}");
    }
}
