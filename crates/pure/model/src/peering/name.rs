//! Validation of the names of peerings and peer groups.

use crate::label::is_dns_label;
use crate::{PeerName, sanitize_name};

const GROUP_PREFIX: &str = "group:";

/// A name that is not a lowercase DNS label of at most 63 bytes.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "{} is not a valid peer name: a valid peering name must consist of lower case alphanumeric characters or '-', and must start and end with an alphanumeric character",
    sanitize_name(.0)
)]
pub struct InvalidPeerName(pub String);

/// Checks that `name` matches `^[a-z0-9]([a-z0-9\-]{0,61}[a-z0-9])?$`.
pub fn validate_name(name: &str) -> Result<(), InvalidPeerName> {
    if is_dns_label(name) { Ok(()) } else { Err(InvalidPeerName(name.to_owned())) }
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "\"{}\" is not a valid group name; use only lowercase letters, digits and '-', and not the word unset",
    sanitize_name(.0)
)]
pub struct InvalidGroupName(pub String);

/// Checks a group's name without its prefix. `unset` is reserved, because `-group unset` leaves a
/// group.
pub fn validate_group(name: &str) -> Result<(), InvalidGroupName> {
    if is_dns_label(name) && name != "unset" { Ok(()) } else { Err(InvalidGroupName(name.into())) }
}

/// Returns `NAME` for the peer `group:NAME`. A stored config entry may hold any text there.
pub fn referenced_group(peer: &str) -> Option<&str> {
    peer.strip_prefix(GROUP_PREFIX)
}

/// Returns `group:NAME`.
pub fn group_reference(group: &str) -> PeerName {
    format!("{GROUP_PREFIX}{group}").into()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Covers peering/I-34 in `tests/inventory/peering.md`.
    #[test]
    fn accepts_only_lowercase_dns_labels() {
        for good in ["a", "cluster-02", "0", &"x".repeat(63)] {
            assert!(validate_name(good).is_ok(), "{good}");
        }
        for bad in ["", "-a", "a-", "A", "a_b", "ü", "a.b", "group:a", &"x".repeat(64)] {
            assert!(validate_name(bad).is_err(), "{bad}");
        }
    }
}
