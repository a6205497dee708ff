//! The plan of an ingress gateway, whose listeners accept clients without a mesh certificate and
//! call services under the gateway's own identity.

use std::collections::BTreeSet;

use model::{
    GatewayService, NodeService, ServiceKind, Str,
    config_entry::{
        Entries, GatewayTls, GatewayTlsSds, IngressGateway, IngressListener, IngressService,
        MeshDirectionalTls, PassiveHealthCheck, UpstreamLimits,
    },
    connect::is_reserved_for_servers,
    mesh::{
        discovery_chain::{Chain, Overrides, ServiceId},
        gateway_service::ANY_SERVICE,
    },
    tenancy::DEFAULT,
};
use state::query::GatewayServices;

use super::{
    builder::Builder,
    chain::ChainOptions,
    clusters::UpstreamOptions,
    gateway::{self, Bind, is_exact_server_name},
    names,
    proxy_ref::LocalProxy,
};
use crate::{
    plan::{
        ChainMatch, Direction, DownstreamTls, FilterChain, Forwarding, Http, INGRESS_WILDCARD,
        Identity, Protocol, VirtualHost, certified_name, local_end,
    },
    sidecar::HostPort,
};

/// One listener of the config entry.
struct Ingress<'a> {
    gateway: &'a NodeService,
    entry: &'a IngressGateway,
    listener: &'a IngressListener,
    /// The identity for TLS with a certificate from the mesh CA.
    identity: &'a Identity,
}

/// A service of a listener, with wildcards expanded.
struct Exposed<'a> {
    id: ServiceId,
    settings: &'a IngressService,
    chain: Chain,
    options: ChainOptions,
}

pub(super) fn plan(builder: &mut Builder<'_>, LocalProxy { service: gateway, .. }: &LocalProxy) {
    let reader = builder.reader;
    let own = builder.service();
    let Some(entry) = reader.entry_as::<IngressGateway>(&own.tenancy, &own.name) else {
        return builder.warn(format!(
            "the gateway has no listener: write an ingress-gateway config entry named {:?}",
            own.name
        ));
    };
    let query = GatewayServices { tenancy: own.tenancy.clone(), gateway: own.name.clone() };
    let links = reader.query_unfiltered(&query);
    let identity = Identity::Ingress { service: own, dns_names: dns_names(builder, entry) };
    let binds = gateway::binds(builder, gateway);
    let addresses: BTreeSet<Str> = binds.into_iter().map(|bind| bind.address.address).collect();
    for listener in entry.listeners.iter() {
        let ingress = Ingress { gateway, entry, listener, identity: &identity };
        let services = ingress.services(builder, &links);
        let planned = match Protocol::from(&listener.protocol) {
            Protocol::Tcp => services.first().map(|only| ingress.tcp_chain(builder, only)),
            protocol => Some(ingress.http_chains(builder, protocol, &services)),
        };
        let Some((name, chains)) = planned else { continue };
        let port = u16::try_from(listener.port).unwrap_or(0);
        for address in addresses.iter().cloned() {
            let bind = Bind { name: name.clone(), address: HostPort { address, port } };
            gateway::add_listener(builder, gateway, bind, Direction::Outbound, chains.clone());
        }
    }
}

/// Returns the names for the gateway's certificate. They depend on the config entry alone, so a new
/// service under a wildcard needs no new certificate.
fn dns_names(builder: &mut Builder<'_>, entry: &IngressGateway) -> Vec<Str> {
    let has_tls = |listener: &&IngressListener| {
        entry.tls.enabled || listener.tls.as_ref().is_some_and(|tls| tls.enabled)
    };
    let plan = &builder.plan;
    let datacenter = plan.datacenter.clone();
    let domain = plan.trust.local.trust_domain.clone();
    let mut names = BTreeSet::new();
    for service in entry.listeners.iter().filter(has_tls).flat_map(|it| it.services.iter()) {
        let namespace = match &*or(&service.namespace, &plan.tenancy.namespace) {
            DEFAULT => String::new(),
            namespace => format!("{namespace}."),
        };
        names.insert(format!("{INGRESS_WILDCARD}{namespace}consul"));
        names.insert(format!("{INGRESS_WILDCARD}{namespace}{datacenter}.consul"));
        names.extend(service.hosts.iter().map(|host| certified_name(host)));
    }
    // Omit invalid names, because the CA would reject the whole certificate for one of them.
    let (valid, invalid): (Vec<String>, Vec<String>) = names.into_iter().partition(|name| {
        is_server_name_pattern(name)
            && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"*-._".contains(&byte))
            && !is_reserved_for_servers(name, &datacenter, &domain)
    });
    for name in invalid {
        builder.warn(format!(
            "the mesh CA does not certify the host {name:?}: choose another, or use TLS.SDS"
        ));
    }
    valid.into_iter().map(Str::from).collect()
}

fn is_server_name_pattern(name: &str) -> bool {
    is_exact_server_name(name.strip_prefix("*.").unwrap_or(name))
}

fn or(value: &Str, fallback: &Str) -> Str {
    if value.is_empty() { fallback.clone() } else { value.clone() }
}

impl<'a> Ingress<'a> {
    /// Returns the listener's services that the token may read.
    fn services(&self, builder: &mut Builder<'_>, links: &[GatewayService]) -> Vec<Exposed<'a>> {
        let is_on_listener = |link: &&GatewayService| {
            link.gateway_kind == ServiceKind::IngressGateway && link.port == self.listener.port
        };
        let mut services = Vec::new();
        for link in links.iter().filter(is_on_listener) {
            let id = ServiceId::from(link.service.clone());
            let own = &builder.plan.tenancy;

            // Find the item of the config entry that produced the link, which has the settings.
            let listed_as = if link.from_wildcard { ANY_SERVICE } else { &*id.name };
            let Some(settings) = self.listener.services.iter().find(|it| {
                it.name == listed_as
                    && or(&it.namespace, &own.namespace) == id.tenancy.namespace
                    && or(&it.partition, &own.partition) == id.tenancy.partition
            }) else {
                continue;
            };
            if !builder.may_read(&id.tenancy, &id.name) {
                // A warning must not reveal the name of a service that only a wildcard selects.
                if !link.from_wildcard {
                    builder.warn(format!(
                        "{id} is not served: the gateway's token needs service:read on it"
                    ));
                }
                continue;
            }
            let overrides = Overrides {
                protocol: self.listener.protocol.clone(),
                mesh_gateway: self.gateway.proxy.mesh_gateway.mode.as_str().into(),
                ..Overrides::default()
            };
            let options = ChainOptions {
                identity: Some(builder.identity()),
                route_name: names::qualified(&id.tenancy, &id.name).into(),
                settings: self.upstream_options(settings),
                ..ChainOptions::default()
            };
            match builder.compile(&id, overrides) {
                Ok(chain) => services.push(Exposed { id, settings, chain, options }),
                Err(error) => builder.warn(format!("{id} is not served: {error}")),
            }
        }
        services
    }

    /// Returns a service's limits, each of which falls back to the gateway's `Defaults`.
    fn upstream_options(&self, service: &IngressService) -> UpstreamOptions {
        let defaults = self.entry.defaults.clone().unwrap_or_default();
        let limit = |own: u32, default| [own, default].into_iter().find(|it| *it != 0);
        let limits = [
            limit(service.max_connections, defaults.max_connections),
            limit(service.max_pending_requests, defaults.max_pending_requests),
            limit(service.max_concurrent_requests, defaults.max_concurrent_requests),
        ];
        let [max_connections, max_pending_requests, max_concurrent_requests] =
            limits.map(|limit| limit.map(i64::from));
        let passive_health_check =
            match (service.passive_health_check.clone(), defaults.passive_health_check) {
                (Some(own), Some(default)) => Some(PassiveHealthCheck {
                    interval: if own.interval.0 == 0 { default.interval } else { own.interval },
                    max_failures: limit(own.max_failures, default.max_failures).unwrap_or(0),
                    enforcing_consecutive_5xx: own
                        .enforcing_consecutive_5xx
                        .or(default.enforcing_consecutive_5xx),
                    max_ejection_percent: own.max_ejection_percent.or(default.max_ejection_percent),
                    base_ejection_time: own.base_ejection_time.or(default.base_ejection_time),
                }),
                (own, default) => own.or(default),
            };
        UpstreamOptions {
            connect_timeout: None,
            limits: limits.iter().any(Option::is_some).then_some(UpstreamLimits {
                max_connections,
                max_pending_requests,
                max_concurrent_requests,
            }),
            passive_health_check,
        }
    }

    /// Returns the listener's name and its only filter chain.
    fn tcp_chain(&self, builder: &mut Builder<'_>, only: &Exposed<'_>) -> (Str, Vec<FilterChain>) {
        let Exposed { id, chain, options, .. } = only;
        let prefix = gateway::stat_prefix(builder, "upstream.", &id.tenancy, &id.name);
        builder.count_calls(|it| &mut it.chains, &prefix, local_end(&id.tenancy, &id.name));
        let chain = FilterChain::plaintext(prefix, builder.add_chain(chain, options));
        (options.route_name.clone(), vec![FilterChain { tls: self.tls(None), ..chain }])
    }

    /// Returns the listener's name, a filter chain for each service with a certificate of its own,
    /// and one for all other services.
    fn http_chains(
        &self,
        builder: &mut Builder<'_>,
        protocol: Protocol,
        services: &[Exposed<'_>],
    ) -> (Str, Vec<FilterChain>) {
        let port = self.listener.port;
        let tracing_json = builder.tracing_json.clone();
        let chain = |route_name: String, virtual_hosts, sds| {
            let prefix = names::stat_prefix("ingress_upstream_", &route_name);
            let http = Http::new(protocol, route_name.into(), Str::default(), Vec::new());
            let http = Http { virtual_hosts, tracing_json: tracing_json.clone(), ..http };
            let chain = FilterChain::plaintext(prefix, Forwarding::Http(Box::new(http)));
            FilterChain { tls: self.tls(sds), ..chain }
        };
        let mut chains = Vec::new();
        let mut shared = Vec::new();
        // Envoy rejects a listener or its routes if a name occurs twice, in any case.
        let mut domains = BTreeSet::new();
        let mut server_names = BTreeSet::new();
        for service in services {
            let Exposed { id, settings, options, .. } = service;
            let host = self.virtual_host(builder, service, &mut domains);
            builder.count_calls(|it| &mut it.hosts, &host.name, local_end(&id.tenancy, &id.name));

            // A service with its own certificate needs a filter chain that matches its hosts by
            // SNI.
            let sds = settings.tls.as_ref().and_then(|tls| tls.sds.as_ref());
            let sds = sds.filter(|sds| !sds.cert_resource.is_empty());
            let names = settings.hosts.iter().filter(|_| sds.is_some());
            let names: BTreeSet<Str> = names
                .map(|host| certified_name(host))
                .filter(|name| is_server_name_pattern(name) && server_names.insert(name.clone()))
                .map(Str::from)
                .collect();
            if host.domains.is_empty() || sds.is_some() && names.is_empty() {
                builder.warn(format!(
                    "{id} is not served on port {port}: its hosts are invalid or belong to other \
                     services; change Hosts"
                ));
            } else if sds.is_some() {
                let matching = ChainMatch::ServerNames(names.into_iter().collect());
                let own = chain(format!("{port}_{}", options.route_name), vec![host], sds);
                chains.push(FilterChain { matching, ..own });
            } else {
                shared.push(host);
            }
        }
        if chains.is_empty() || !shared.is_empty() {
            chains.push(chain(port.to_string(), shared, None));
        }
        (self.listener.protocol.as_str().into(), chains)
    }

    /// Returns a service's virtual host, with those of its domains that are not yet `taken`.
    fn virtual_host(
        &self,
        builder: &mut Builder<'_>,
        Exposed { id, settings, chain, options }: &Exposed<'_>,
        taken: &mut BTreeSet<String>,
    ) -> VirtualHost {
        let mut domains: Vec<String> = settings.hosts.iter().map(ToString::to_string).collect();
        if domains.is_empty() {
            domains.push(match &*id.tenancy.namespace {
                DEFAULT => format!("{}.ingress.*", id.name),
                namespace => format!("{}.ingress.{namespace}.*", id.name),
            });
        }
        domains.retain(|it| !it.is_empty() && it.bytes().all(|byte| byte.is_ascii_graphic()));

        // Clients may include the listener's port in `Host`, so match both forms.
        let without_port = domains.iter().filter(|domain| !domain.contains(':'));
        let with_port: Vec<String> =
            without_port.map(|domain| format!("{domain}:{}", self.listener.port)).collect();
        let domains = domains.into_iter().chain(with_port).map(|it| it.to_ascii_lowercase());
        VirtualHost {
            name: options.route_name.clone(),
            domains: domains.filter(|domain| taken.insert(domain.clone())).map(Str::from).collect(),
            routes: builder.add_routes(chain, options),
            request_headers: settings.request_headers.clone().unwrap_or_default(),
            response_headers: settings.response_headers.clone().unwrap_or_default(),
        }
    }

    /// Returns the TLS of a filter chain. A service's SDS settings take precedence over the
    /// listener's, and the listener's settings over the gateway's.
    fn tls(&self, service: Option<&GatewayTlsSds>) -> Option<DownstreamTls> {
        let layers = || self.listener.tls.iter().chain([&self.entry.tls]);
        let first = |field: fn(&GatewayTls) -> &Str| {
            layers().map(field).find(|text| !text.is_empty()).cloned().unwrap_or_default()
        };
        let suites = layers().map(|tls| &tls.cipher_suites).find(|suites| !suites.is_empty());
        let parameters = MeshDirectionalTls {
            tls_min_version: first(|tls| &tls.min_version),
            tls_max_version: first(|tls| &tls.max_version),
            cipher_suites: suites.cloned().unwrap_or_default(),
        };
        let sds = |field: fn(&GatewayTlsSds) -> &Str| {
            let layers = service.into_iter().chain(layers().filter_map(|tls| tls.sds.as_ref()));
            layers.map(field).find(|text| !text.is_empty()).cloned()
        };
        match sds(|sds| &sds.cluster_name).zip(sds(|sds| &sds.cert_resource)) {
            Some((cluster, resource)) => Some(DownstreamTls::Sds { cluster, resource, parameters }),
            None => layers()
                .any(|tls| tls.enabled)
                .then(|| DownstreamTls::Server { identity: self.identity.clone(), parameters }),
        }
    }
}
