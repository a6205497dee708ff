//! Query for the instances of a service.

use model::{Scope, ServiceName, Str};
use serde::{Deserialize, Serialize};

/// Query for the instances of a service.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct ServiceQuery {
    /// The local catalog, or one imported from a peer.
    pub scope: Scope,
    pub namespace: Str,
    pub name: ServiceName,
    /// If `true`, selects the proxies and Connect-native instances that accept mesh traffic for
    /// `name`, instead of the instances named `name`.
    #[serde(default)]
    pub connect: bool,
    /// Tags that every selected instance must have, compared case-insensitively as in Consul.
    /// Ignored if `connect` is set.
    #[serde(default)]
    pub tags: Vec<Str>,
}
