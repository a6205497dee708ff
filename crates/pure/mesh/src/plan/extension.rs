//! The Envoy extensions of a plan.

use std::collections::BTreeSet;

use model::{Str, envoy_extension::Change};
use serde::{Deserialize, Serialize};

/// One change that an extension makes. A plan for the built-in proxy has none.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Extension {
    /// For example `builtin/lua`.
    pub name: Str,
    /// If `true`, the affected resources must serve no calls unless the change is applied.
    pub is_protective: bool,
    /// Names of listeners or, for a patch, of resources of the patched type.
    pub resources: BTreeSet<Str>,
    pub change: Change,
}
