//! Conversion from `hickory_proto` names.

use hickory_proto::rr::Name;

use crate::DomainName;

/// Converts a name, returning `None` if it is too long.
pub(super) fn from_hickory(name: &Name) -> Option<DomainName> {
    DomainName::from_labels(name.iter())
}
