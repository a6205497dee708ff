//! Namespaced IDs of the services and checks on a node.

use std::fmt;

use crate::{
    HealthCheck, NodeService, Str,
    tenancy::{DEFAULT, default_name},
};

/// The ID of a service instance or check together with its namespace. Unique per node.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ScopedId {
    pub namespace: Str,
    /// ID of the instance or check. An empty instance ID refers to the node itself.
    pub id: Str,
}

impl ScopedId {
    pub fn new(namespace: &str, id: &str) -> Self {
        Self { namespace: namespace.into(), id: id.into() }
    }

    /// Creates an ID in the default namespace.
    pub fn in_default_namespace(id: &str) -> Self {
        Self { namespace: default_name(), id: id.into() }
    }

    /// Returns the ID of a service instance.
    pub fn from_service(row: &NodeService) -> Self {
        Self { namespace: row.namespace.clone(), id: row.id.clone() }
    }

    /// Returns the ID of a check.
    pub fn from_check(row: &HealthCheck) -> Self {
        Self { namespace: row.namespace.clone(), id: row.check_id.clone() }
    }

    /// Returns `true` if `self` and `other` refer to the same catalog row. The catalog compares IDs
    /// case-insensitively.
    pub fn eq_ignore_case(&self, other: &Self) -> bool {
        self.namespace == other.namespace && self.id.to_lowercase() == other.id.to_lowercase()
    }

    /// Returns the ID of the instance that a check belongs to. The ID is empty for a node check.
    pub fn from_check_service(row: &HealthCheck) -> Self {
        Self { namespace: row.namespace.clone(), id: row.service_id.clone() }
    }
}

impl fmt::Display for ScopedId {
    /// Formats as `web`, or as `team/web` outside the default namespace.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if &*self.namespace != DEFAULT {
            write!(f, "{}/", self.namespace)?;
        }
        f.write_str(&self.id)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn display_omits_default_namespace() {
        assert_eq!(ScopedId::in_default_namespace("web").to_string(), "web");
        assert_eq!(ScopedId::new("team", "web").to_string(), "team/web");
    }
}
