//! Fuzzes redirect locations returned to HTTP health checks (`connector::redirect`).

use connector::redirect;
use http::Uri;

use crate::invariant;

/// Tokens that the mutator may insert.
pub const DICTIONARY: &[&str] = &[
    "http://",
    "https://",
    "//b.example",
    "/x",
    "../",
    "./",
    "..",
    "?a=b",
    "#c",
    "%2e",
    ":81",
    "[::1]",
    "@",
];

/// Checks that a resolved redirect has a scheme and a host.
///
/// # Panics
/// Panics if an invariant is violated.
pub fn run(data: &[u8]) {
    let Some(text) = invariant::as_utf8(data) else { return };
    let base = Uri::from_static("http://a.example:81/one/two?q=1");
    let Some(target) = redirect::resolve(&base, text) else { return };
    assert!(target.scheme().is_some() && target.host().is_some(), "{target}");
    invariant::assert_bounded("a target", target.to_string().len(), data);
}
