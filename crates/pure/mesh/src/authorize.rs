//! Intention-based authorization of connections, shared by the proxies and the API.

use model::intention::Caller;
use serde::{Deserialize, Serialize};

use crate::{jwt, rule::Rule, trust::Trust};

/// Policy for connections that match no intention. Callers from a peer are allowed by default only
/// if the policy is explicitly set to allow.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub enum DefaultPolicy {
    /// Policy set explicitly by `default_intention_policy`.
    #[serde(rename = "Set")]
    Explicit(bool),
    /// Policy derived from the ACL default policy; `true` if ACLs are disabled.
    Implied(bool),
}

impl DefaultPolicy {
    /// Returns `true` if callers from the local cluster are allowed.
    pub const fn allows(self) -> bool {
        let (Self::Explicit(allows) | Self::Implied(allows)) = self;
        allows
    }

    /// Makes an implied policy deny if the servers deny by default. A policy that was set
    /// explicitly on the agent stays as it is.
    #[must_use]
    pub const fn with_servers_default(self, servers_deny: bool) -> Self {
        match self {
            Self::Implied(allows) => Self::Implied(allows && !servers_deny),
            Self::Explicit(_) => self,
        }
    }
}

/// Result of authorizing a connection, with its reason.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Decision {
    pub allowed: bool,
    /// One-line explanation of the decision, in Consul's wording where an equivalent exists.
    pub reason: String,
    /// Index of the matching rule; `None` if no rule matched.
    pub rule: Option<usize>,
}

/// Authorizes a connection by the URI in the caller's certificate. `rules` are those of the
/// destination service.
pub fn authorize(rules: &[Rule], uri: &str, trust: &Trust, default: DefaultPolicy) -> Decision {
    match trust.callers(uri) {
        Ok(names) => decide_any(rules, &names, default),
        Err(error) => Decision { allowed: false, reason: error.to_string(), rule: None },
    }
}

/// Authorizes a caller identified by name.
pub fn decide(rules: &[Rule], caller: &Caller, default: DefaultPolicy) -> Decision {
    decide_any(rules, std::slice::from_ref(caller), default)
}

/// Authorizes a caller that may have several identities, one for each peering with its cluster. The
/// first rule that matches any of them applies.
pub(crate) fn decide_any(rules: &[Rule], names: &[Caller], default: DefaultPolicy) -> Decision {
    let matches_caller = |rule: &Rule| names.iter().any(|caller| rule.matches_caller(caller));
    if let Some(index) = rules.iter().position(matches_caller) {
        let rule = &rules[index];
        return Decision { allowed: rule.allows(), reason: match_reason(rule), rule: Some(index) };
    }
    let peer_caller = names.iter().find(|caller| !caller.peer.is_local());
    let (allowed, reason) = match (default, peer_caller) {
        (DefaultPolicy::Explicit(allows), _) => (allows, "Default intention policy".into()),
        (DefaultPolicy::Implied(_), Some(Caller { peer, service })) => {
            (false, format!("No intention matches {:?} at peer {peer:?}", service.name))
        }
        (DefaultPolicy::Implied(allows), None) => {
            (allows, "Default behavior configured by ACLs".into())
        }
    };
    Decision { allowed, reason, rule: None }
}

fn match_reason(rule: &Rule) -> String {
    if let Some(required) = rule.jwt.as_ref().filter(|_| rule.decides_requests()) {
        let required = jwt::describe(required);
        return format!("Matched L7 intention, which requires {required} in each request: {rule}");
    }
    let layer = if rule.source.permissions.is_empty() { "L4" } else { "L7" };
    format!("Matched {layer} intention: {rule}")
}
