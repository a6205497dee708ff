//! The effect of the intentions on a call, for the trace and the topology.
//!
//! The default policy is an agent's setting, whereas a server reads the intentions. A [`Verdict`]
//! therefore leaves it open, and [`Verdict::effect`] applies it.

use mesh::Rule;
use serde::{Deserialize, Serialize};

/// The effect of an intention.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Effect {
    Allow,
    Deny,
    /// L7 permissions decide each request by its path, method or headers.
    L7,
}

/// The authorization of a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Verdict {
    Intention(Effect),
    /// No intention matches, so the serving agent's default policy applies.
    DefaultPolicy,
    /// No L7 permission allows a request, and the default policy decides those that match none.
    NoPermissionAllows,
    /// An L7 permission denies every request, and none before it allows one.
    EveryRequestDenied,
    NotExported,
    /// The destination accepts no mesh connections.
    NotInMesh,
    /// Another cluster decides, or the destination is known only at the time of the call.
    Elsewhere,
    /// The token lacks `service:read` on the destination.
    Hidden,
}

impl Verdict {
    /// Classifies the first intention that matches the source.
    pub(crate) fn of(rule: Option<&Rule>) -> Self {
        match rule {
            None => Self::DefaultPolicy,
            Some(rule) if rule.allows() => Self::Intention(Effect::Allow),
            Some(rule) if rule.source.permissions.is_empty() => Self::Intention(Effect::Deny),
            Some(rule) if rule.may_allow_request(false) => Self::Intention(Effect::L7),
            Some(rule) if rule.may_allow_request(true) => Self::NoPermissionAllows,
            Some(_) => Self::EveryRequestDenied,
        }
    }

    /// Returns the effect under a default policy, or `None` if no local intention is evaluated.
    pub const fn effect(self, allows_by_default: bool) -> Option<Effect> {
        match self {
            Self::Intention(effect) => Some(effect),
            Self::DefaultPolicy if allows_by_default => Some(Effect::Allow),
            Self::NoPermissionAllows if allows_by_default => Some(Effect::L7),
            Self::DefaultPolicy
            | Self::NoPermissionAllows
            | Self::EveryRequestDenied
            | Self::NotExported => Some(Effect::Deny),
            Self::NotInMesh | Self::Elsewhere | Self::Hidden => None,
        }
    }
}
