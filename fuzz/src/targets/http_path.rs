//! Fuzzes HTTP request paths (`http_api`).

use http_api::parsers;

use crate::invariant;

/// Tokens that the mutator may insert.
pub const DICTIONARY: &[&str] = &[
    "/v1/kv/",
    "/v1/catalog/",
    "//",
    "/../",
    "/./",
    "%2F",
    "%00",
    "%zz",
    "%C3%A9",
    "%e2%80%8b",
    "+",
    " ",
    "/..",
];

/// Checks that redirects lead to a clean same-origin path and that percent-decoding round-trips.
///
/// # Panics
/// Panics if an invariant is violated.
pub fn run(data: &[u8]) {
    let Some(text) = invariant::as_utf8(data) else { return };
    if let Some(clean) = parsers::redirect_target(text) {
        assert!(
            clean.starts_with('/') && !clean.starts_with("//"),
            "{clean} redirects to another origin"
        );
        assert!(parsers::redirect_target(&clean).is_none(), "{clean}");
        assert!(clean.len() <= text.len() + 1);
    }
    match parsers::decode_path_suffix(text) {
        Ok(rest) => {
            assert!(!rest.contains(char::is_control), "{rest:?}");
            let encoded: String = rest.bytes().map(|byte| format!("%{byte:02x}")).collect();
            assert_eq!(parsers::decode_path_suffix(&encoded), Ok(rest));
        }
        Err(error) => invariant::assert_one_line(&error, data),
    }
}
