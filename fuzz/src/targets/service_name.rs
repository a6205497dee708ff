//! Fuzzes service names received from peers (`peering::identity`).

use peering::{WireName, identity::bare_name};

use crate::invariant;

/// Tokens that the mutator may insert.
pub const DICTIONARY: &[&str] = &["/", "default", "default/default/web", "web", "-sidecar-proxy"];

/// Checks that a parsed name round-trips through its text form.
///
/// # Panics
/// Panics if an invariant is violated.
pub fn run(data: &[u8]) {
    let Some(text) = invariant::as_utf8(data) else { return };
    for partition in ["", "default", "team"] {
        let name = WireName::parse(text, partition);
        assert_eq!(WireName::parse(&name.to_string(), &name.partition), name);
        assert!(text.ends_with(bare_name(text)));
        assert_eq!(bare_name(text), &*name.name);
    }
}
