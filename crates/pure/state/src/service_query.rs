//! The query for the instances of a service.

use model::{Scope, Str};
use serde::{Deserialize, Serialize};

/// Selects the instances of a service.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct ServiceQuery {
    /// The local catalog, or one imported from a peer.
    pub scope: Scope,
    pub namespace: Str,
    pub name: Str,
    /// Selects the instances that accept mesh traffic for `name`, instead of those with that name.
    #[serde(default)]
    pub connect: bool,
    /// Tags that an instance must all have, compared case-insensitively as in Consul. Ignored with
    /// `connect`.
    #[serde(default)]
    pub tags: Vec<Str>,
}
