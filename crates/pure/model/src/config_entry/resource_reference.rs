//! References between API gateway config entries.

use super::settings::settings;
use crate::{Str, shape::is_zero};

settings! {
    /// A reference to a config entry, or to a section of an entry such as a listener.
    pub struct ResourceReference {
        kind: Str as "Kind",
        name: Str as "Name",
        /// Section of the entry, such as a gateway listener. Empty refers to the whole entry.
        section_name: Str as "SectionName",
        /// Partition of the referenced entry. Defaults to the partition of the referring entry.
        partition: Str as "Partition" unless "is_zero",
        /// Namespace of the referenced entry. Defaults to the namespace of the referring entry.
        namespace: Str as "Namespace" unless "is_zero",
    }
}

impl ResourceReference {
    /// Sets the kind if it is empty.
    pub(super) fn set_default_kind(&mut self, kind: &str) {
        if self.kind.is_empty() {
            self.kind = kind.into();
        }
    }
}

/// Returns an error message unless a route's parents are distinct API gateway references.
pub(super) fn parents_problem(parents: &[ResourceReference]) -> Option<String> {
    for (i, parent) in parents.iter().enumerate() {
        if &*parent.kind != "api-gateway" {
            let kind = &*parent.kind;
            return Some(format!("unsupported parent kind: {kind:?}, must be 'api-gateway'"));
        }
        if parents[..i].contains(parent) {
            return Some("route parents must be unique".to_owned());
        }
    }
    None
}
