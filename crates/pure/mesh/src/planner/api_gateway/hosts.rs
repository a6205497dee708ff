//! Merges the `http-route` entries of one port into a virtual host for each hostname.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
};

use model::{
    Str,
    config_entry::{
        ApiGatewayListener, EntryKind, HeaderModifiers, HttpRoute, HttpRouteMatch, HttpRouteRule,
        JwtRequirement,
    },
    mesh::{config_graph::GatewayRoute, discovery_chain::ServiceId},
};

use super::{
    backends::{Backends, Usage},
    router, rule,
};
use crate::{
    jwt::{self, Provider},
    plan::{Http, Protocol, Route, VirtualHost},
    planner::builder::Builder,
    request::route_problem,
};

/// Maximum size of a plan's routes, as counted by [`size`]. Each rule is repeated for each of its
/// matches and hostnames, so a small entry could otherwise exhaust a server's memory.
const MAX_ROUTE_BYTES: usize = 32 << 20;

type Ranked = ([usize; 5], Route);

pub(super) struct Hosts<'e> {
    /// One of the listeners that share the port. They all have the same protocol and hostname.
    listener: &'e ApiGatewayListener,
    /// Routes by lowercase hostname, each with the precedence of the rule's match that it is for.
    routes: BTreeMap<String, Vec<Ranked>>,
    providers: BTreeMap<Str, Provider>,
    /// Size of the routes, including those of the earlier ports.
    pub(super) bytes: usize,
}

/// A rule on one port.
struct Rule<'r> {
    settings: &'r HttpRouteRule,
    /// The rule's name in messages.
    subject: String,
    services: Vec<&'r ServiceId>,
    jwt: Vec<JwtRequirement>,
    /// Number of virtual hosts that get a copy of the rule's routes.
    host_count: usize,
}

impl<'e> Hosts<'e> {
    pub(super) const fn new(listener: &'e ApiGatewayListener, bytes: usize) -> Self {
        Self { listener, routes: BTreeMap::new(), providers: BTreeMap::new(), bytes }
    }

    /// Adds the rules of a route that attaches to the port. A rule that cannot be planned keeps its
    /// matches and responds with 503. Fails if even those would exceed `MAX_ROUTE_BYTES`.
    pub(super) fn add(
        &mut self,
        builder: &mut Builder<'_>,
        backends: &mut Backends,
        route: &GatewayRoute<'_>,
    ) -> Result<(), String> {
        let mut listeners = route.listeners.clone();
        listeners.retain(|listener| listener.port == self.listener.port);
        let Some(entry) = HttpRoute::of(route.entry).filter(|_| !listeners.is_empty()) else {
            return Ok(());
        };
        let hostnames = self.hostnames(entry);
        let mut services = route.services.iter();
        for (index, settings) in entry.rules.iter().enumerate() {
            let rule = Rule {
                settings,
                subject: format!("Rules[{index}] of http-route {:?}", route.id.to_string()),
                services: services.by_ref().take(settings.services.len()).collect(),
                jwt: rule::jwt_requirements(settings, &listeners),
                host_count: hostnames.len(),
            };
            let bytes_before = self.bytes;
            let planned = self.plan_rule(builder, backends, &rule).or_else(|reason| {
                self.bytes = bytes_before;
                let matches = rule::matches(settings).into_iter();
                let failing = matches.map(|it| self.fail(builder, &rule, it, reason.clone()));
                failing.collect::<Result<Vec<_>, String>>()
            })?;
            for hostname in &hostnames {
                self.routes.entry(hostname.clone()).or_default().extend(planned.iter().cloned());
            }
        }
        Ok(())
    }

    fn plan_rule(
        &mut self,
        builder: &mut Builder<'_>,
        backends: &mut Backends,
        rule: &Rule<'_>,
    ) -> Result<Vec<Ranked>, String> {
        let Rule { settings, subject, services, jwt, host_count } = rule;
        let usage = if services.len() == 1 { Usage::Only } else { Usage::Weighted };
        let mut targets = Vec::new();
        let mut routed = Vec::new();
        let mut problems = Vec::new();
        for (service, id) in settings.services.iter().zip(services) {
            let backend = backends.get(builder, id, usage);
            for target in backend.routed.iter().chain([&backend.default]) {
                // Count the service's size once for each cluster, because each gets a copy of its
                // filters.
                let copies = size(service).saturating_mul(target.clusters.len());
                self.reserve(copies.saturating_add(size(target)), subject)?;
            }
            targets.push(backend.default.clone());
            routed.extend(backend.routed.iter().cloned());
            problems.extend(backend.problem.clone());
        }
        if let Some(problem) = problems.pop().filter(|_| problems.len() + 1 == services.len()) {
            return Err(problem);
        }
        if let Some(filter) = rule::ignored_filter(settings) {
            builder.warn(format!(
                "{subject} ignores the {filter} of its Services, because it has several; move it \
                 to the rule's Filters"
            ));
        }
        self.add_providers(builder, jwt)?;
        let template = Route { jwt: jwt.clone(), ..rule::route(settings, &targets)? };
        let mut planned = Vec::new();
        for matching in rule::matches(settings) {
            if let Some(problem) = route_problem(&matching) {
                planned.push(self.fail(builder, rule, matching, problem)?);
                continue;
            }
            let rank = precedence(&matching);
            let own = rule::with_match(&template, matching);
            for (index, inner) in routed.iter().enumerate() {
                // Charge for each pair, even one without a common request, to bound the work too.
                self.reserve(size(&inner.matching), subject)?;
                let combined = router::combine(&own, settings, inner).unwrap_or_else(|cause| {
                    builder.warn(format!(
                        "{subject} skips Routes[{index}] of its backend's service-router, {cause}"
                    ));
                    Vec::new()
                });
                for route in combined {
                    self.reserve(size(&route).saturating_mul(*host_count), subject)?;
                    planned.push((rank, route));
                }
            }
            self.reserve(size(&own).saturating_mul(*host_count), subject)?;
            planned.push((rank, own));
        }
        Ok(planned)
    }

    /// Returns a route that responds with 503 to the requests of one match.
    fn fail(
        &mut self,
        builder: &mut Builder<'_>,
        rule: &Rule<'_>,
        matching: HttpRouteMatch,
        reason: String,
    ) -> Result<Ranked, String> {
        builder.warn(format!("{} gives 503: {reason}", rule.subject));
        let route = Route { matching, failure: Some(reason), ..Route::default() };
        self.reserve(size(&route).saturating_mul(rule.host_count), &rule.subject)?;
        Ok((precedence(&route.matching), route))
    }

    /// Returns the intersection of a route's hostnames with the listener's.
    fn hostnames(&self, route: &HttpRoute) -> BTreeSet<String> {
        let own = &*self.listener.hostname;
        if route.hostnames.is_empty() {
            return [if own.is_empty() { "*".to_owned() } else { own.to_ascii_lowercase() }].into();
        }
        let served = route.hostnames.iter().filter(|host| self.listener.serves_host(host));
        served.map(|host| host.to_ascii_lowercase()).collect()
    }

    fn add_providers(
        &mut self,
        builder: &Builder<'_>,
        requirements: &[JwtRequirement],
    ) -> Result<(), String> {
        // Reject a requirement without providers instead of treating it as met. It may have had
        // some: Consul Community Edition and earlier Proconsul releases drop them.
        if requirements.iter().any(|requirement| requirement.providers.is_empty()) {
            return Err(
                "its JWT requirement names no provider; add Providers, or remove JWT".into()
            );
        }
        // Check every requirement, also one whose providers an earlier rule has added.
        requirements.iter().try_for_each(jwt::check_claim_paths)?;
        let has_new_provider = |requirement: &&JwtRequirement| {
            requirement.providers.iter().any(|it| !self.providers.contains_key(&it.name))
        };
        let new: Vec<&JwtRequirement> = requirements.iter().filter(has_new_provider).collect();
        let found = jwt::providers(builder.reader, &builder.plan.tenancy.partition, &new)?;
        self.providers.extend(found.into_iter().map(|provider| (provider.name.clone(), provider)));
        Ok(())
    }

    fn reserve(&mut self, bytes: usize, subject: &str) -> Result<(), String> {
        self.bytes = self.bytes.saturating_add(bytes);
        if self.bytes <= MAX_ROUTE_BYTES {
            return Ok(());
        }
        Err(format!(
            "the gateway's routes exceed {} MiB at {subject}; use fewer hostnames or matches",
            MAX_ROUTE_BYTES >> 20
        ))
    }

    pub(super) fn into_http(self, builder: &Builder<'_>) -> Http {
        let port = self.listener.port;
        let virtual_hosts = self.routes.into_iter().map(|(hostname, mut routes)| {
            // The sort is stable, so ties go to the older entry, and then to its earlier rule.
            routes.sort_by_key(|(rank, _)| Reverse(*rank));
            VirtualHost {
                name: hostname.as_str().into(),
                domains: domains(&hostname, port),
                routes: routes.into_iter().map(|(_, route)| route).collect(),
                request_headers: HeaderModifiers::default(),
                response_headers: HeaderModifiers::default(),
            }
        });
        Http {
            virtual_hosts: virtual_hosts.collect(),
            // Normalize paths as the backend's sidecar does, so that the gateway's rules match the
            // path that the backend receives.
            normalization: builder.normalization(),
            tracing_json: builder.tracing_json.clone(),
            max_request_headers_kb: self.listener.max_request_headers_kb,
            jwt_providers: Some(self.providers.into_values().collect()),
            ..Http::new(Protocol::Http, port.to_string().into(), Str::default(), Vec::new())
        }
    }
}

/// Returns the forms that a hostname can take in the `Host` header, so that no request for it
/// reaches the routes for `*` instead.
///
/// They include other ports than `port`, because a load balancer in front of the gateway may listen
/// on one.
fn domains(hostname: &str, port: i64) -> Vec<Str> {
    let own_port = format!(":{port}");
    let suffixes = match hostname {
        "*" => vec![""],
        // A wildcard hostname cannot also match any port: Envoy allows one wildcard in a domain,
        // and tries a leading one before a trailing one.
        _ if hostname.starts_with('*') => vec!["", own_port.as_str()],
        _ => vec!["", own_port.as_str(), ":*", ".", ".:*"],
    };
    suffixes.into_iter().map(|suffix| format!("{hostname}{suffix}").into()).collect()
}

/// Ranks a match. The first three keys are Consul's; the others break its ties in favour of the
/// narrower match, as the Kubernetes Gateway API does.
fn precedence(matching: &HttpRouteMatch) -> [usize; 5] {
    let HttpRouteMatch { path_exact, path_prefix, path_regex, .. } = matching;
    [
        path_exact.len() + path_prefix.len() + path_regex.len(),
        matching.header.len(),
        matching.query_param.len(),
        path_exact.len(),
        matching.methods.len(),
    ]
}

/// Returns the length of a value's JSON, in bytes.
fn size(value: &impl serde::Serialize) -> usize {
    serde_json::to_vec(value).map_or(usize::MAX, |json| json.len())
}
