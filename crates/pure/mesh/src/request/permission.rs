//! Authorization of HTTP requests by intentions and their permissions.
//!
//! The first rule that matches the caller applies. If it has permissions, the first one that
//! matches the request decides. If none does, the default policy decides, and never a later rule.
//! A path that the application may resolve further is denied before any permission sees it.
//!
//! JWTs play no part in matching. A request that would be allowed is denied unless it meets the
//! requirements of both the entry and the permission.

use std::sync::Arc;

use http::{HeaderMap, HeaderValue, request::Parts};
use model::{
    config_entry::{Action, HeaderPermission, IntentionPermission, JwtRequirement},
    connect::SpiffeId,
    intention::Caller,
};
use syntax::pattern::Compiler;

use super::{
    caller_header::caller_name,
    client_cert::forwarded_uri,
    matcher::{Conditions, HeaderMatcher, TextMatcher, TextSpec, compiler},
    normalize::has_dot_segment,
};
use crate::{
    authorize::{Decision, DefaultPolicy, decide_any},
    jwt::unmet_reason,
    plan::Authorization,
    rule::Rule,
    trust::Trust,
};

/// The compiled intentions of a filter chain that requires client certificates.
#[derive(Debug)]
pub struct Authorizer {
    trust: Trust,
    /// `None` admits every trusted service, as a mesh gateway does.
    authorization: Option<Authorization>,
    /// One element for each rule.
    permissions: Vec<Compiled>,
}

/// The requests that one caller may send. Valid as long as the rules and the trust are unchanged.
#[derive(Clone, Debug)]
pub struct Access(Grant);

#[derive(Clone, Debug)]
enum Grant {
    Constant(Decision),
    ByRequest {
        permissions: Arc<[Permission]>,
        default: bool,
        index: usize,
        rule: String,
        jwt: Option<JwtRequirement>,
    },
}

/// The step that decided a request.
enum Cause {
    Caller,
    DotSegment,
    Permission(usize),
    NoPermission,
    UnmetJwt(String),
}

/// The permissions of a rule, or the reason that they cannot be enforced.
type Compiled = Result<Arc<[Permission]>, String>;

#[derive(Debug)]
struct Permission {
    allows: bool,
    conditions: Conditions,
    jwt: Option<JwtRequirement>,
}

impl Authorizer {
    pub fn new(authorization: Option<Authorization>, trust: Trust) -> Self {
        let rules = authorization.iter().flat_map(|authorization| &authorization.rules);
        let permissions = rules.map(compile).collect();
        Self { trust, authorization, permissions }
    }

    /// Returns `true` if `uri` identifies a mesh gateway that may name the callers of the
    /// destination. Use [`Self::forwarded_access`] for each of its requests.
    pub fn is_local_gateway(&self, uri: &str) -> bool {
        let (Some(authorization), Some(SpiffeId::MeshGateway(gateway))) =
            (&self.authorization, SpiffeId::parse(uri))
        else {
            return false;
        };
        gateway.host.eq_ignore_ascii_case(&self.trust.local.trust_domain)
            && self.trust.has_datacenter("", &gateway.datacenter)
            && gateway.partition.eq_ignore_ascii_case(&authorization.destination.tenancy.partition)
    }

    /// Returns the access of the service whose certificate has `uri`.
    pub fn access(&self, uri: &str) -> Access {
        match self.trust.callers(uri) {
            Ok(names) => self.access_of(&names),
            Err(error) => Access::denied(error.to_string()),
        }
    }

    /// Returns the reason that a client may send no request at all. A local mesh gateway is never
    /// denied as a whole, because each of its requests names its own caller.
    pub fn connection_denial(&self, uri: &str) -> Option<String> {
        let access = self.access(uri);
        (access.denies_all() && !self.is_local_gateway(uri)).then(|| match access.0 {
            Grant::Constant(decision) => decision.reason,
            Grant::ByRequest { rule, .. } => format!("L7 intention allows no request: {rule}"),
        })
    }

    /// Returns the access of the caller that a mesh gateway names in `headers`. Only peers call
    /// through a gateway, so its certificate cannot be used to pose as a local service.
    pub fn forwarded_access(&self, headers: &HeaderMap) -> Access {
        match forwarded_uri(headers).map(|uri| self.trust.callers(uri)) {
            Some(Ok(names)) if names.iter().all(|name| !name.peer.is_local()) => {
                self.access_of(&names)
            }
            Some(Ok(_)) => Access::denied("A mesh gateway may forward only a peer's calls".into()),
            Some(Err(error)) => Access::denied(error.to_string()),
            None => Access::denied("The mesh gateway sent no valid x-forwarded-client-cert".into()),
        }
    }

    /// Returns the value of `X-Consul-Caller` for the identity `uri`, unless that is ambiguous.
    /// For a mesh gateway's request, `uri` is the forwarded one.
    pub fn caller_name(&self, uri: &str) -> Option<HeaderValue> {
        caller_name(&self.trust, uri)
    }

    fn access_of(&self, names: &[Caller]) -> Access {
        let Some(Authorization { rules, default, .. }) = &self.authorization else {
            let reason = "The caller's certificate is trusted".into();
            return Access(Grant::Constant(Decision { allowed: true, reason, rule: None }));
        };
        let compiled = |index: usize, rule: &Rule| {
            self.permissions.get(index).cloned().unwrap_or_else(|| compile(rule))
        };
        Access::with(rules, names, *default, compiled)
    }
}

impl Access {
    /// Returns the access of a caller with the given names, compiling only the rule that applies.
    pub(crate) fn new(rules: &[Rule], names: &[Caller], default: DefaultPolicy) -> Self {
        Self::with(rules, names, default, |_, rule| compile(rule))
    }

    const fn denied(reason: String) -> Self {
        Self(Grant::Constant(Decision { allowed: false, reason, rule: None }))
    }

    fn with(
        rules: &[Rule],
        names: &[Caller],
        default: DefaultPolicy,
        compiled: impl FnOnce(usize, &Rule) -> Compiled,
    ) -> Self {
        let decision = decide_any(rules, names, default);
        let matched = decision.rule.and_then(|index| Some((index, rules.get(index)?)));
        let Some((index, rule)) = matched.filter(|(_, rule)| rule.decides_requests()) else {
            return Self(Grant::Constant(decision));
        };
        Self(match compiled(index, rule) {
            Ok(permissions) => {
                // Without permissions, the rule's own action allows every request.
                let default = permissions.is_empty() || decide_any(&[], names, default).allowed;
                let jwt = rule.jwt.clone();
                Grant::ByRequest { permissions, default, index, rule: rule.to_string(), jwt }
            }
            Err(problem) => Grant::Constant(Decision {
                allowed: false,
                reason: format!("Cannot enforce L7 intention ({problem}): {rule}"),
                rule: Some(index),
            }),
        })
    }

    /// Decides a normalized request. Only a JWT requirement makes it allocate.
    pub fn allows(&self, head: &Parts) -> bool {
        self.evaluate(head).0
    }

    /// Decides a normalized request like [`Self::allows`], and gives the reason.
    pub fn decide(&self, head: &Parts) -> Decision {
        let (index, rule) = match &self.0 {
            Grant::Constant(decision) => return decision.clone(),
            Grant::ByRequest { index, rule, .. } => (*index, rule),
        };
        let (allowed, cause) = self.evaluate(head);
        let cause = match cause {
            Cause::Caller => "Matched".into(),
            Cause::DotSegment => "The path has a dot segment with parameters, denied by".into(),
            Cause::Permission(position) => format!("Matched Permissions[{position}] of"),
            Cause::NoPermission => "Matched no permission, so the default applies, in".into(),
            Cause::UnmetJwt(reason) => format!("The request {reason}, in"),
        };
        Decision { allowed, reason: format!("{cause} L7 intention: {rule}"), rule: Some(index) }
    }

    /// Returns `true` if only a JWT requirement denies the request.
    pub fn lacks_jwt(&self, head: &Parts) -> bool {
        matches!(self.evaluate(head).1, Cause::UnmetJwt(_))
    }

    fn evaluate(&self, head: &Parts) -> (bool, Cause) {
        let (permissions, default, jwt) = match &self.0 {
            Grant::Constant(decision) => return (decision.allowed, Cause::Caller),
            Grant::ByRequest { permissions, default, jwt, .. } => (permissions, *default, jwt),
        };
        let matched = permissions.iter().enumerate().find(|(_, it)| it.conditions.matches(head));
        let (allows, cause) = match matched {
            _ if permissions.is_empty() => (default, Cause::Caller),
            _ if has_dot_segment(head.uri.path()) => (false, Cause::DotSegment),
            Some((position, permission)) => (permission.allows, Cause::Permission(position)),
            None => (default, Cause::NoPermission),
        };
        let required = jwt.iter().chain(matched.and_then(|(_, it)| it.jwt.as_ref()));
        match required.filter(|_| allows).find_map(|it| unmet_reason(it, head)) {
            Some(reason) => (false, Cause::UnmetJwt(reason)),
            None => (allows, cause),
        }
    }

    /// Returns `true` if no request of the caller can be allowed.
    fn denies_all(&self) -> bool {
        match &self.0 {
            Grant::Constant(decision) => !decision.allowed,
            Grant::ByRequest { permissions, default, .. } => {
                !default && permissions.iter().all(|permission| !permission.allows)
            }
        }
    }
}

impl Rule {
    /// Returns the reason that the rule's permissions cannot be enforced. Such a rule denies every
    /// request of its source.
    pub fn permissions_problem(&self) -> Option<String> {
        compile(self).err()
    }
}

fn compile(rule: &Rule) -> Compiled {
    let mut compiler = compiler();
    let compile = |(index, permission)| {
        Permission::new(permission, &mut compiler)
            .map_err(|problem| format!("Permissions[{index}] {problem}"))
    };
    rule.source.permissions.iter().enumerate().map(compile).collect()
}

impl Permission {
    fn new(permission: &IntentionPermission, compiler: &mut Compiler) -> Result<Self, String> {
        let http = permission.http.as_ref().ok_or("has no HTTP conditions")?;
        let path = TextSpec {
            exact: &http.path_exact,
            prefix: &http.path_prefix,
            regex: &http.path_regex,
            ..TextSpec::default()
        };
        let path = TextMatcher::new(path, compiler)?;
        let header = |header: &HeaderPermission| {
            let HeaderPermission { exact, prefix, suffix, contains, regex, .. } = header;
            let ignore_case = header.ignore_case;
            let spec = TextSpec { exact, prefix, suffix, contains, regex, ignore_case };
            HeaderMatcher::new(&header.name, TextMatcher::new(spec, compiler)?, header.invert)
        };
        let headers = http.header.iter().map(header).collect::<Result<_, _>>()?;
        let methods = http.methods.clone();
        Ok(Self {
            allows: permission.action == Some(Action::Allow),
            conditions: Conditions { path, headers, methods },
            jwt: permission.jwt.clone(),
        })
    }
}

#[cfg(test)]
mod tests {
    use model::{ConfigEntry, Tenancy, intention::Service, peering::TrustBundle};
    use proptest::{collection::vec, prelude::*};
    use serde_json::{Value, json};

    use super::{super::head::request, *};

    const WEB: &str = "spiffe://home.consul/ns/default/dc/dc1/svc/web";
    const EAST_WEB: &str = "spiffe://east.consul/ns/default/dc/dc1/svc/web";

    fn trust() -> Trust {
        let bundle = |peer: &str, domain: &str| {
            let peer_name = peer.into();
            let trust_domain = domain.into();
            Arc::new(TrustBundle { peer_name, trust_domain, ..TrustBundle::default() })
        };
        Trust {
            local: bundle("", "home.consul"),
            peers: [("east".into(), bundle("east", "east.consul"))].into(),
            callers: ["east".into()].into(),
            ..Trust::default()
        }
    }

    fn authorizer(sources: &Value, default: DefaultPolicy) -> Authorizer {
        let entry = json!({"Kind": "service-intentions", "Name": "db", "Sources": sources});
        let mut entry = ConfigEntry::decode(&entry).unwrap();
        entry.set_tenancy(&Tenancy::default());
        entry.normalize().unwrap();
        let destination = Service::in_default_tenancy("db");
        let rules = crate::rule::rules([&entry], &destination);
        Authorizer::new(
            Some(Authorization { destination, rules, default, jwt_providers: Vec::new() }),
            trust(),
        )
    }

    #[test]
    fn unenforceable_permission_denies_its_source() {
        for second in [
            json!({"Action": "deny", "HTTP": {"PathRegex": "/(?!a)"}}),
            json!({"Action": "allow", "HTTP": {"Header": [{"Name": "a", "Regex": "(?!a)"}]}}),
        ] {
            let first = json!({"Action": "allow", "HTTP": {"PathPrefix": "/"}});
            let sources = json!([{"Name": "web", "Permissions": [first, second]}]);
            let access = authorizer(&sources, DefaultPolicy::Explicit(true)).access(WEB);
            let decision = access.decide(&request("GET /a", &[]));
            assert!(access.denies_all() && !decision.allowed);
            assert!(decision.reason.contains("(Permissions[1] "), "{decision:?}");
        }
    }

    #[test]
    fn only_local_gateway_names_callers_and_only_those_of_peers() {
        let authorizer =
            authorizer(&json!([{"Name": "spy", "Action": "deny"}]), DefaultPolicy::Explicit(true));
        assert!(authorizer.is_local_gateway("spiffe://HOME.consul/gateway/mesh/dc/dc1"));
        for uri in [
            "spiffe://east.consul/gateway/mesh/dc/dc1",
            "spiffe://home.consul/ap/team/gateway/mesh/dc/dc1",
            WEB,
        ] {
            assert!(!authorizer.is_local_gateway(uri), "{uri}");
        }
        let allows = |uri: &str| {
            let header = format!(
                r#"x-forwarded-client-cert: By=g;Hash=0;Cert="";Chain="";Subject="";URI={uri}"#
            );
            let head = request("GET /", &[&header]);
            authorizer.forwarded_access(&head.headers).allows(&head)
        };
        assert!(allows(EAST_WEB));
        assert!(!allows(WEB) && !allows(&EAST_WEB.replace("east", "west")) && !allows(""));
        assert!(authorizer.forwarded_access(&HeaderMap::new()).denies_all());
    }

    #[test]
    fn chain_without_intentions_still_requires_trust() {
        let mut trust = trust();
        assert!(!Authorizer::new(None, trust.clone()).access(EAST_WEB).denies_all());
        trust.callers.clear();
        assert!(Authorizer::new(None, trust).access(EAST_WEB).denies_all());
    }

    proptest! {
        #[test]
        fn first_matching_permission_decides_then_the_default(
            permissions in vec((any::<bool>(), "/[ab]{0,2}"), 1..5),
            path in "/[ab]{0,3}",
            default in prop_oneof![
                any::<bool>().prop_map(DefaultPolicy::Explicit),
                any::<bool>().prop_map(DefaultPolicy::Implied),
            ],
            is_peer: bool,
        ) {
            let action = |allows: bool| if allows { "allow" } else { "deny" };
            let listed: Vec<Value> = permissions
                .iter()
                .map(|(allows, at)| json!({"Action": action(*allows), "HTTP": {"PathPrefix": at}}))
                .collect();
            let (peer, uri) = if is_peer { ("east", EAST_WEB) } else { ("", WEB) };
            let fallback = default.allows() && !(is_peer && default == DefaultPolicy::Implied(true));
            let sources = json!([
                {"Name": "web", "Peer": peer, "Permissions": listed},
                {"Name": "*", "Peer": peer, "Action": action(!fallback)},
            ]);
            let first = permissions.iter().find(|(_, prefix)| path.starts_with(prefix));
            let expected = first.map_or(fallback, |(allows, _)| *allows);
            let access = authorizer(&sources, default).access(uri);
            let head = request(&format!("GET {path}?/a"), &[]);
            prop_assert_eq!((access.allows(&head), access.decide(&head).allowed), (expected, expected));
            prop_assert!(!(expected && access.denies_all()));
        }
    }
}
