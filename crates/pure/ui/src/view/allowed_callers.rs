//! The services of a peer that are allowed to call an exported service.

use std::fmt;
use troubleshoot::authorization::Effect;

use crate::{context::RenderContext, data::ExportRow};

/// The peer services allowed to call an exported service, derived from mesh membership, intentions
/// and the default policy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum AllowedCallers {
    /// The service has no sidecar, so callers connect to it directly.
    OutsideMesh,
    /// The allowed callers are unknown, because intentions may be filtered by ACLs.
    Unknown,
    /// All of the peer's services are allowed, except the listed ones.
    AllExcept(Vec<String>),
    /// Only the listed services are allowed. The list may be empty.
    Only(Vec<String>),
}

impl AllowedCallers {
    pub(super) fn new(context: &RenderContext<'_>, export: &ExportRow) -> Self {
        if !export.is_in_mesh {
            return Self::OutsideMesh;
        }
        let Some(callers) = &export.callers else { return Self::Unknown };
        let names_without = |excluded: Effect| {
            let rules = callers.rules.iter().filter(|(_, effect)| *effect != excluded);
            let names = rules.map(|(name, effect)| match effect {
                Effect::L7 => format!("{name} (L7 permissions)"),
                _ => name.to_string(),
            });
            names.collect()
        };
        let by_default = context.shell.intention_policy.allows_peers;
        if callers.wildcard().map_or(by_default, |effect| effect == Effect::Allow) {
            Self::AllExcept(names_without(Effect::Allow))
        } else {
            let mut names: Vec<String> = names_without(Effect::Deny);
            if by_default && !callers.covers_all_namespaces {
                names.push("services outside the default namespace".to_owned());
            }
            Self::Only(names)
        }
    }

    /// Returns `true` if intentions apply and deny every caller.
    pub(super) const fn denies_all(&self) -> bool {
        matches!(self, Self::Only(names) if names.is_empty())
    }
}

impl fmt::Display for AllowedCallers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::OutsideMesh => f.write_str("Not in the mesh: intentions do not apply"),
            Self::Unknown => f.write_str("Unknown: needs intention:read"),
            Self::AllExcept(names) if names.is_empty() => f.write_str("all services"),
            Self::AllExcept(names) => write!(f, "all services except {}", names.join(", ")),
            Self::Only(names) if names.is_empty() => f.write_str("none"),
            Self::Only(names) => f.write_str(&names.join(", ")),
        }
    }
}
