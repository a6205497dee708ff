//! Tenancy: partitions, namespaces, and the distinction between local and imported rows.

use std::{fmt, sync::Arc};

use serde::{Deserialize, Serialize};

use crate::{PeerName, ServiceName, Str};

/// Name of the default partition and namespace.
pub const DEFAULT: &str = "default";

/// Wildcard for all namespaces of a partition, accepted by list queries.
pub const ALL_NAMESPACES: &str = "*";

/// Wildcard for all partitions, accepted when listing peerings.
pub const ALL_PARTITIONS: &str = "*";

/// Returns [`DEFAULT`] as a [`Str`].
pub fn default_name() -> Str {
    Arc::from(DEFAULT)
}

/// The partition and namespace of a service, key or config entry.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Tenancy {
    pub partition: Str,
    pub namespace: Str,
}

impl Tenancy {
    /// Returns the wildcard tenancy for all namespaces of `partition`.
    pub fn all_namespaces(partition: &str) -> Self {
        Self { partition: Arc::from(partition), namespace: Arc::from(ALL_NAMESPACES) }
    }

    /// Returns the default namespace of `partition`, which holds its partition-wide rows.
    pub fn of_partition(partition: &str) -> Self {
        Self { partition: Arc::from(partition), namespace: default_name() }
    }
}

impl Default for Tenancy {
    fn default() -> Self {
        Self { partition: default_name(), namespace: default_name() }
    }
}

impl fmt::Display for Tenancy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.partition, self.namespace)
    }
}

/// The origin of catalog rows: a partition and either the local cluster or a peer. Every catalog
/// key starts with its scope, so imported rows never collide with local ones.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Scope {
    pub partition: Str,
    /// Local name of the peer. Empty for local rows.
    pub peer: PeerName,
}

impl Scope {
    /// Returns the scope of a partition's local rows.
    pub fn local(partition: &str) -> Self {
        Self { partition: Arc::from(partition), peer: PeerName::local() }
    }

    /// Returns the scope of the rows that `partition` imported from `peer`.
    pub fn peer(partition: &str, peer: &str) -> Self {
        Self { partition: Arc::from(partition), peer: PeerName::of(peer).folded() }
    }

    pub fn is_local(&self) -> bool {
        self.peer.is_local()
    }
}

impl Default for Scope {
    fn default() -> Self {
        Self::local(DEFAULT)
    }
}

/// Returns `true` if `pattern`, a namespace or [`ALL_NAMESPACES`], matches `namespace`.
pub fn namespace_matches(pattern: &str, namespace: &str) -> bool {
    pattern == ALL_NAMESPACES || pattern == namespace
}

/// A service name qualified by its namespace.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct QualifiedName {
    pub namespace: Str,
    pub name: ServiceName,
}

impl QualifiedName {
    /// Creates a name in the default namespace.
    pub fn in_default_namespace(name: &str) -> Self {
        Self { namespace: default_name(), name: name.into() }
    }
}
