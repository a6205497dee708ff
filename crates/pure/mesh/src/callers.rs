//! Who may call one service, for those who ask without a proxy: the API and the command line.

use std::sync::Arc;

use model::{
    acl::{Access::Read, Required, Resource, Right},
    intention::{Caller, Service},
};
use serde::{Deserialize, Serialize};
use state::{
    Reader,
    query::{KeyListPolicy, LeaderView, Query},
};

use crate::{
    authorize::{Decision, DefaultPolicy, authorize, decide},
    read::{rules_for, trust_for},
    rule::Rule,
    trust::Trust,
};

/// All that decides about calls to one service.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Callers {
    /// The intentions about it, the one that decides first.
    pub rules: Vec<Rule>,
    /// Whose certificates count; `None` while the cluster has no certificate authority.
    pub trust: Option<Trust>,
}

impl Callers {
    /// As the store is now.
    pub fn of(reader: &Reader<'_>, service: &Service) -> Self {
        Self { rules: rules_for(reader, service), trust: trust_for(reader, service) }
    }

    /// Decides by the URI of the caller's certificate, as the proxies do.
    pub fn authorize(&self, uri: &str, default: DefaultPolicy) -> Decision {
        match &self.trust {
            Some(trust) => authorize(&self.rules, uri, trust, default),
            None => denied("the cluster has no certificate authority yet".into()),
        }
    }

    /// Decides about a caller by its name. One from a peer that does not see the service is denied
    /// whatever the intentions say, because the proxies know no certificate of that peer.
    pub fn decide(&self, caller: &Caller, default: DefaultPolicy) -> Decision {
        let peer = &caller.peer;
        let sees = |trust: &Trust| trust.callers.iter().any(|one| one.eq_ignore_ascii_case(peer));
        if peer.is_empty() || self.trust.as_ref().is_some_and(sees) {
            return decide(&self.rules, caller, default);
        }
        denied(format!(
            "The service is not exported to peer {:?}, or there is no such peer",
            &**peer
        ))
    }
}

/// Reads the [`Callers`] of a service.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct CallersQuery {
    /// The destination of the calls.
    pub service: Service,
}

impl Query for CallersQuery {
    type Output = Arc<Callers>;

    fn run(&self, reader: &Reader<'_>, _: &dyn LeaderView) -> Self::Output {
        Arc::new(Callers::of(reader, &self.service))
    }

    fn required_permissions(&self, _: KeyListPolicy) -> Required {
        Right::to(Resource::Service, Read, &self.service.tenancy, &self.service.name)
    }

    fn is_filtered(&self) -> bool {
        false
    }

    fn is_cacheable(&self) -> bool {
        true
    }

    /// The inputs are watched row by row, and so are charged already.
    fn row_count(_: &Self::Output) -> usize {
        0
    }
}

fn denied(reason: String) -> Decision {
    Decision { allowed: false, reason, rule: None }
}
