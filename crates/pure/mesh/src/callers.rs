//! Authorization of service-to-service calls for the HTTP API and the CLI, which read intentions
//! from the store rather than from a proxy plan.

use std::sync::Arc;

use model::{
    acl::{
        Access::{Read, Write},
        Permission, Required, Resource,
    },
    intention::{Caller, Service},
};
use serde::{Deserialize, Serialize};
use state::{
    Reader,
    query::{KeyListPolicy, LeaderView, Query},
};

use crate::{
    authorize::{Decision, DefaultPolicy, authorize, decide},
    inbound::{rules_for, trust_for},
    rule::Rule,
    trust::Trust,
};

/// The intentions and trust bundles that govern connections to one service.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct InboundPolicy {
    /// Intentions for the service, in precedence order.
    pub rules: Vec<Rule>,
    /// Trusted CA roots; `None` until the cluster has a CA.
    pub trust: Option<Trust>,
}

impl InboundPolicy {
    /// Reads the current intentions and trust bundles for `service`.
    pub fn read(reader: &Reader<'_>, service: &Service) -> Self {
        Self { rules: rules_for(reader, service), trust: trust_for(reader, service) }
    }

    /// Authorizes a connection by the URI in the caller's certificate, as the proxies do.
    pub fn authorize(&self, uri: &str, default: DefaultPolicy) -> Decision {
        match &self.trust {
            Some(trust) => authorize(&self.rules, uri, trust, default),
            None => deny("the cluster has no certificate authority yet".into()),
        }
    }

    /// Authorizes a caller by name. If the service is not exported to the caller's peer, the caller
    /// is denied regardless of intentions, because the service's proxies do not trust that peer's
    /// certificates.
    pub fn decide(&self, caller: &Caller, default: DefaultPolicy) -> Decision {
        let peer = &caller.peer;
        let is_exported =
            |trust: &Trust| trust.callers.iter().any(|name| name.eq_ignore_ascii_case(peer));
        if peer.is_empty() || self.trust.as_ref().is_some_and(is_exported) {
            return decide(&self.rules, caller, default);
        }
        deny(format!("The service is not exported to peer {:?}, or there is no such peer", &**peer))
    }
}

/// Query for the [`InboundPolicy`] of a service.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct CallersQuery {
    /// Destination service whose inbound policy is read.
    pub service: Service,
    /// Limits the policy to the part that [`InboundPolicy::decide`] needs for this caller, which
    /// requires `service:read`. The whole policy requires `service:write`, as a proxy plan does.
    #[serde(default)]
    pub source: Option<Caller>,
}

impl Query for CallersQuery {
    type Output = Arc<InboundPolicy>;

    fn run(&self, reader: &Reader<'_>, _: &dyn LeaderView) -> Self::Output {
        let mut policy = InboundPolicy::read(reader, &self.service);
        if let Some(source) = &self.source {
            policy.rules.retain(|rule| rule.matches_caller(source));
            if let Some(trust) = &mut policy.trust {
                trust.peers.clear();
                trust.callers.retain(|peer| peer.eq_ignore_ascii_case(&source.peer));
            }
        }
        Arc::new(policy)
    }

    fn required_permissions(&self, _: KeyListPolicy) -> Required {
        let access = if self.source.is_some() { Read } else { Write };
        Permission::named(Resource::Service, access, &self.service.tenancy, &self.service.name)
    }

    fn is_filtered(&self) -> bool {
        false
    }

    fn is_cacheable(&self) -> bool {
        true
    }

    /// Returns 0, because the policy's underlying rows are watched individually and already count
    /// against the cache budget.
    fn row_count(_: &Self::Output) -> usize {
        0
    }
}

fn deny(reason: String) -> Decision {
    Decision { allowed: false, reason, rule: None }
}
