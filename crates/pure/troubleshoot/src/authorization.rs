//! The effect of the intentions on a call, for the trace, the peering doctor and the topology.
//!
//! A server reads the intentions, but the default policy is a setting of each agent. A [`Verdict`]
//! therefore excludes the default policy, and [`Verdict::effect`] applies it later.

use mesh::Rule;
use model::{
    PeerName,
    intention::{Caller, Service},
};
use serde::{Deserialize, Serialize};

/// The effect of an intention.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Effect {
    Allow,
    Deny,
    /// Each request is decided by its path, method, headers or JWT.
    L7,
}

/// The authorization of a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Verdict {
    Intention(Effect),
    /// No intention matches, so the serving agent's default policy applies.
    DefaultPolicy,
    /// The intention has L7 permissions, but none of them allows a request. The default policy
    /// decides the requests that match no permission.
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
            Some(rule) if !rule.decides_requests() => Self::Intention(Effect::Deny),
            Some(rule) if rule.may_allow_request(false) => Self::Intention(Effect::L7),
            Some(rule) if rule.may_allow_request(true) => Self::NoPermissionAllows,
            Some(_) => Self::EveryRequestDenied,
        }
    }

    /// Returns `true` if this verdict, under the given default policy, allows at least some
    /// requests.
    pub(crate) const fn admits(self, allows_by_default: bool) -> bool {
        matches!(self.effect(allows_by_default), Some(Effect::Allow | Effect::L7))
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

/// Returns `true` if some of the requests that `rule` allows need a JWT.
pub(crate) fn needs_jwt(rule: &Rule) -> bool {
    rule.decides_requests() && rule.jwt_requirements().any(|it| !it.providers.is_empty())
}

/// Returns `true` if a destination's `rules` admit any service of `peer`.
pub(crate) fn admits_peer(rules: &[Rule], peer: &PeerName, allows_by_default: bool) -> bool {
    // The peer's services are not known here, so test each source that a rule admits (a rule of
    // higher precedence may still deny it), and one source that no rule names.
    let named = rules
        .iter()
        .filter(|it| {
            it.source.peer.matches(peer) && Verdict::of(Some(it)).admits(allows_by_default)
        })
        .map(|rule| Caller::from_source(&rule.source, &rule.tenancy));
    let unnamed = Caller { peer: peer.clone(), service: Service::in_default_tenancy("*") };
    // As in the proxies, the first rule that matches decides.
    let decide = |caller: Caller| Verdict::of(rules.iter().find(|it| it.matches_caller(&caller)));
    named.chain([unnamed]).any(|caller| decide(caller).admits(allows_by_default))
}
