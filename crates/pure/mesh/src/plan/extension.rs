//! The Envoy extensions of a plan.

use std::collections::BTreeSet;

use model::{Str, envoy_extension::Change};
use serde::{Deserialize, Serialize};

/// A filter, access log or patch that an Envoy extension adds to the proxy's resources. A plan for
/// the built-in proxy has no extensions.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Extension {
    /// Name of the extension, for example `builtin/lua`.
    pub name: Str,
    /// If `true`, the affected resources must serve no calls unless the change is applied.
    pub is_protective: bool,
    /// Names of the resources to change: listeners or, for a patch, resources of the patched type.
    pub resources: BTreeSet<Str>,
    pub change: Change,
}
