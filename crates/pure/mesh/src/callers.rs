//! Authorization of service-to-service calls for the HTTP API and the CLI, which read intentions
//! from the store rather than from a proxy plan.

use std::sync::Arc;

use http::request::Parts;
use model::{
    acl::{
        Access::{Read, Write},
        Permission, Required, Resource,
    },
    config_entry::{Entries, RequestNormalization},
    intention::{Caller, Service},
};
use serde::{Deserialize, Serialize};
use state::{
    Reader,
    query::{KeyListPolicy, LeaderView, Query},
};

use crate::{
    authorize::{Decision, DefaultPolicy, authorize, decide},
    inbound::{jwt_providers_for, rules_for, trust_for},
    plan::Protocol,
    request::{Access, Normalizer},
    rule::Rule,
    trust::Trust,
};

const OLD_SERVER: &str = "an intention requires a JWT; upgrade the servers to enforce it";

/// The intentions and trust bundles that govern connections to one service.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct InboundPolicy {
    /// Intentions for the service, in precedence order.
    pub rules: Vec<Rule>,
    /// Trusted CA roots; `None` until the cluster has a CA.
    pub trust: Option<Trust>,
    /// Settings from the `mesh` config entry, which apply before intentions see a request.
    #[serde(default)]
    pub normalization: RequestNormalization,
    /// `true` if an intention requires a JWT. An agent of release 0.3 then denies every caller.
    #[serde(default)]
    pub requires_jwt: bool,
    /// `true` if `rules` carry their JWT requirements, which a server of 0.3 omits.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_jwt_rules: bool,
    /// The reason that the JWT requirements cannot be enforced. While it is set, every caller is
    /// denied.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub jwt_problem: Option<String>,
    /// `true` if the server that ran the query denies the calls that match no intention.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub servers_deny: bool,
}

impl InboundPolicy {
    /// Reads the current intentions and trust bundles for `service`.
    pub fn read(reader: &Reader<'_>, service: &Service) -> Self {
        let rules = rules_for(reader, service);
        let trust = trust_for(reader, service);
        let normalization = reader
            .mesh(&service.tenancy.partition)
            .and_then(|mesh| mesh.http.as_ref()?.incoming.as_ref()?.request_normalization.clone())
            .unwrap_or_default();
        let requires_jwt = rules.iter().flat_map(Rule::jwt_requirements).next().is_some();
        let providers = || jwt_providers_for(reader, service, &rules, is_http(reader, service));
        let jwt_problem = requires_jwt.then(providers).and_then(Result::err);
        let has_jwt_rules = requires_jwt;
        Self {
            rules,
            trust,
            normalization,
            requires_jwt,
            has_jwt_rules,
            jwt_problem,
            servers_deny: false,
        }
    }

    /// Authorizes a connection by the URI in the caller's certificate, as the proxies do.
    pub fn authorize(&self, uri: &str, default: DefaultPolicy) -> Decision {
        let default = default.with_servers_default(self.servers_deny);
        if let Err(reason) = self.check_open() {
            return deny(reason);
        }
        match &self.trust {
            Some(trust) => authorize(&self.rules, uri, trust, default),
            None => deny("the cluster has no certificate authority yet".into()),
        }
    }

    /// Authorizes a caller by name. If the service is not exported to the caller's peer, the caller
    /// is denied regardless of intentions, because the service's proxies do not trust that peer's
    /// certificates.
    pub fn decide(&self, caller: &Caller, default: DefaultPolicy) -> Decision {
        let default = default.with_servers_default(self.servers_deny);
        self.check_caller(caller).map_or_else(deny, |()| decide(&self.rules, caller, default))
    }

    /// Authorizes a request like [`Self::authorize`], evaluating L7 permissions. It is denied if
    /// it needs a JWT, because only the proxies have the keys.
    pub fn authorize_request(&self, uri: &str, head: Parts, default: DefaultPolicy) -> Decision {
        match self.trust.as_ref().map(|trust| trust.callers(uri)) {
            Some(Ok(names)) if self.check_open().is_ok() => {
                self.decide_for_names(&names, head, default)
            }
            _ => self.authorize(uri, default),
        }
    }

    /// Authorizes a request like [`Self::decide`], evaluating L7 permissions.
    pub fn decide_request(&self, caller: &Caller, head: Parts, default: DefaultPolicy) -> Decision {
        let names = std::slice::from_ref(caller);
        self.check_caller(caller)
            .map_or_else(deny, |()| self.decide_for_names(names, head, default))
    }

    fn decide_for_names(
        &self,
        names: &[Caller],
        mut head: Parts,
        default: DefaultPolicy,
    ) -> Decision {
        let default = default.with_servers_default(self.servers_deny);
        match Normalizer::new(&self.normalization).apply(&mut head) {
            Ok(()) => Access::new(&self.rules, names, default).decide(&head),
            Err(rejection) => deny(format!("The request is not forwarded: {rejection}")),
        }
    }

    fn check_open(&self) -> Result<(), String> {
        let outdated = (self.requires_jwt && !self.has_jwt_rules).then_some(OLD_SERVER);
        let problem = self.jwt_problem.as_deref().or(outdated);
        problem.map_or(Ok(()), |problem| Err(format!("The service admits no caller: {problem}")))
    }

    fn check_caller(&self, caller: &Caller) -> Result<(), String> {
        self.check_open()?;
        let peer = &caller.peer;
        let is_exported = |trust: &Trust| trust.callers.iter().any(|name| name.matches(peer));
        if peer.is_local() || self.trust.as_ref().is_some_and(is_exported) {
            return Ok(());
        }
        Err(format!("The service is not exported to peer {peer:?}, or there is no such peer"))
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

    fn run(&self, reader: &Reader<'_>, server: &dyn LeaderView) -> Self::Output {
        let mut policy = InboundPolicy::read(reader, &self.service);
        policy.servers_deny = server.denies_calls_by_default();
        if let Some(source) = &self.source {
            policy.rules.retain(|rule| rule.matches_caller(source));
            if let Some(trust) = &mut policy.trust {
                trust.peers.clear();
                trust.datacenters.clear();
                trust.callers.retain(|peer| peer.matches(&source.peer));
            }
        }
        Arc::new(policy)
    }

    fn required_permissions(&self, _: KeyListPolicy) -> Required {
        let access = if self.source.is_some() { Read } else { Write };
        Permission::named(
            Resource::Service,
            access,
            &self.service.tenancy,
            self.service.name.as_shared(),
        )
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

/// Returns `true` if config entries give the service an HTTP protocol.
fn is_http(reader: &Reader<'_>, Service { name, tenancy }: &Service) -> bool {
    let own = reader.service_defaults(tenancy, name).map(|it| it.protocol.clone());
    let global = || reader.proxy_defaults(&tenancy.partition).map(|it| it.protocol());
    Protocol::from(&own.filter(|it| !it.is_empty()).or_else(global).unwrap_or_default()).is_http()
}

fn deny(reason: String) -> Decision {
    Decision { allowed: false, reason, rule: None }
}
