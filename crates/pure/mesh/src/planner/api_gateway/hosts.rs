//! Merges the `http-route` entries of one port into a virtual host for each hostname.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
};

use model::{
    Str,
    config_entry::{
        ApiGatewayListener, EntryKind, HeaderModifiers, HttpRoute, HttpRouteMatch, JwtRequirement,
    },
    mesh::config_graph::GatewayRoute,
};

use super::{backends::Backends, rule};
use crate::{
    jwt::{self, Provider},
    plan::{Http, Protocol, Route, VirtualHost},
    planner::builder::Builder,
    request::route_problem,
};

/// Maximum size of a plan's routes, as counted by [`size`]. Each rule is repeated for each of its
/// matches and hostnames, so a small entry could otherwise exhaust a server's memory.
const MAX_ROUTE_BYTES: usize = 32 << 20;

pub(super) struct Hosts<'e> {
    /// One of the listeners that share the port. They all have the same protocol and hostname.
    listener: &'e ApiGatewayListener,
    /// Routes by lowercase hostname.
    routes: BTreeMap<String, Vec<Route>>,
    providers: BTreeMap<Str, Provider>,
    /// Size of the routes, including those of the earlier ports.
    pub(super) bytes: usize,
}

impl<'e> Hosts<'e> {
    pub(super) const fn new(listener: &'e ApiGatewayListener, bytes: usize) -> Self {
        Self { listener, routes: BTreeMap::new(), providers: BTreeMap::new(), bytes }
    }

    /// Adds the rules of a route that attaches to the port. Fails if the plan's routes would exceed
    /// `MAX_ROUTE_BYTES`.
    pub(super) fn add(
        &mut self,
        builder: &mut Builder<'_>,
        backends: &mut Backends,
        route: &GatewayRoute<'_>,
        is_accepted: bool,
    ) -> Result<(), String> {
        let mut listeners = route.listeners.clone();
        listeners.retain(|listener| listener.port == self.listener.port);
        let Some(entry) = HttpRoute::of(route.entry).filter(|_| !listeners.is_empty()) else {
            return Ok(());
        };
        let hostnames = self.hostnames(entry);
        let mut services = route.services.iter();
        for (index, settings) in entry.rules.iter().enumerate() {
            let subject = format!("Rules[{index}] of http-route {:?}", route.id.to_string());
            let planned = if is_accepted {
                let mut targets = Vec::new();
                for (backend, id) in settings.services.iter().zip(&mut services) {
                    let target = backends.route_to(builder, id);
                    // Count the backend's size once for each of its clusters, because each gets a
                    // copy of the backend's filters.
                    let copies = size(backend).saturating_mul(target.clusters.len());
                    self.reserve(copies.saturating_add(size(&target)), &subject)?;
                    targets.push(target);
                }
                if let Some(filter) = rule::ignored_filter(settings) {
                    builder.warn(format!(
                        "{subject} ignores the {filter} of its Services, because it has several; \
                         move it to the rule's Filters"
                    ));
                }
                let jwt = rule::jwt_requirements(settings, &listeners);
                self.add_providers(builder, &jwt)
                    .and_then(|()| Ok(Route { jwt, ..rule::route(settings, &targets)? }))
            } else if settings.jwt_requirements().next().is_some() {
                // Keep the rule as one that fails. If it were omitted, its requests could match
                // another rule that requires no JWT.
                Err("it requires a JWT, and the route is not accepted".to_owned())
            } else {
                continue;
            };
            let template = planned
                .unwrap_or_else(|reason| Route { failure: Some(reason), ..Route::default() });
            for matching in rule::matches(settings) {
                let failure = template.failure.clone().or_else(|| route_problem(&matching));
                let planned = if let Some(reason) = &failure {
                    builder.warn(format!("{subject} gives 503: {reason}"));
                    Route { matching, failure, ..Route::default() }
                } else {
                    Route { matching, ..template.clone() }
                };
                self.reserve(size(&planned).saturating_mul(hostnames.len()), &subject)?;
                for hostname in &hostnames {
                    self.routes.entry(hostname.clone()).or_default().push(planned.clone());
                }
            }
        }
        Ok(())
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
            routes.sort_by_key(|route| Reverse(precedence(&route.matching)));
            VirtualHost {
                name: hostname.as_str().into(),
                domains: domains(&hostname, port),
                routes,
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
