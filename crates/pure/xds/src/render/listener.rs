//! Listeners and their filter chains.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
    sync::Arc,
};

use mesh::{
    BindAddress,
    plan::{
        ChainMatch, ClientCertHeader, Direction, DownstreamTls, FilterChain, Forwarding, Listener,
        Plan, Protocol,
    },
};
use model::{PeerName, join::HostId};

use super::{
    access_log::AccessLogs,
    caller_header,
    chain_match::Conditions,
    client_cert,
    closed::closed,
    cluster, gateway_certificate, http, jwt, limits,
    output::Output,
    rbac::{self, Grants, Layer, Removed},
    removals::Removals,
    revocations::Revocations,
    route, route_jwt,
    secrets::{self, Secrets},
    tls, traffic,
};
use crate::{
    proto::{self, Address, Any, Empty, Filter, Metadata, TrafficDirection, TransportSocket},
    release::Feature,
    resource::{Fallback, Resource, ResourceType},
    traffic::Reporting,
};

/// Maximum length of the path of a Unix socket on Linux, in bytes.
const MAX_SOCKET_PATH_BYTES: usize = 107;

struct ListenerRenderer<'a> {
    plan: &'a Plan,
    secrets: &'a Secrets,
    denies_all: bool,
    revocations: &'a mut Revocations,
    removals: &'a mut Removals,
    logs: AccessLogs,
    reporting: Option<&'a Reporting>,
    /// Validators by the peers that they accept. A gateway's exports have few different sets.
    validators: BTreeMap<&'a BTreeSet<PeerName>, Option<Any>>,
    /// The guards of chains without intentions, by the peers that they accept.
    gateway_guards: BTreeMap<(&'a BTreeSet<PeerName>, Layer), Guard>,
    output: &'a mut Output,
}

/// The filters that decide on a chain's callers.
#[derive(Clone, Default)]
struct Guard {
    filters: Vec<Filter>,
    metadata: Option<Metadata>,
    /// The removed hosts that may have open connections to the chain, which must end.
    draining: Arc<Vec<HostId>>,
}

/// Renders the listeners, with the routes, intentions and secrets that only they refer to.
pub(super) fn render_all(
    plan: &Plan,
    secrets: &Secrets,
    denies_all: bool,
    revocations: &mut Revocations,
    removals: &mut Removals,
    reporting: Option<&Reporting>,
    output: &mut Output,
) {
    let logs = AccessLogs::new(&plan.access_logs, output);
    let validators = BTreeMap::new();
    let mut renderer = ListenerRenderer {
        plan,
        secrets,
        denies_all,
        revocations,
        removals,
        logs,
        reporting,
        validators,
        gateway_guards: BTreeMap::new(),
        output,
    };
    for listener in &plan.listeners {
        renderer.listener(listener);
    }
}

impl<'a> ListenerRenderer<'a> {
    fn listener(&mut self, listener: &'a Listener) {
        let address = match address(&listener.address) {
            Ok(address) => address,
            Err(reason) => {
                return self
                    .output
                    .warn(format!("listener {} is omitted: {reason}", listener.name));
            }
        };
        let mut routes = BTreeSet::new();
        let mut chains = Vec::new();
        for chain in &listener.filter_chains {
            let rendered = self.filter_chain(listener, chain);
            if let (Ok(_), Forwarding::Http(http)) = (&rendered, &chain.forwarding) {
                routes.insert(http.route_name.clone());
            }
            // A chain without filters closes its connections. It keeps its condition, so that they
            // do not reach a less specific chain.
            let mut rendered = rendered.unwrap_or_else(|reason| {
                self.output
                    .warn(format!("listener {} closes connections: {reason}", listener.name));
                proto::FilterChain::default()
            });
            if let Some((reporting, flow)) =
                self.reporting.zip(self.plan.flow(listener, Some(chain)))
            {
                traffic::extend_chain(&mut rendered, chain, &flow, reporting, self.output);
            }
            chains.push(rendered);
        }

        // Envoy gets one copy of a chain for each of its server names and addresses.
        let conditions = Conditions::new(listener, self.output);
        let matched = conditions.0.iter().map(|(condition, index)| {
            let chain = index.and_then(|index| chains.get(index)).cloned().unwrap_or_default();
            proto::FilterChain { filter_chain_match: condition.to_proto(), ..chain }
        });
        let mut filter_chains: Vec<_> = matched.collect();
        if filter_chains.is_empty() {
            // Envoy rejects a listener without any chain.
            filter_chains.push(proto::FilterChain::default());
        }
        let direction = match listener.direction {
            Direction::Inbound => TrafficDirection::Inbound,
            Direction::Outbound => TrafficDirection::Outbound,
            Direction::Unspecified => TrafficDirection::Unspecified,
        };
        let exact_balance = proto::ConnectionBalanceConfig { exact_balance: Some(Empty {}) };
        let mut access_log = self.logs.of_listener();
        access_log
            .extend(self.reporting.and_then(|it| traffic::listener_log(self.plan, listener, it)));
        let message = proto::Listener {
            name: listener.name.to_string(),
            address: Some(address),
            filter_chains,
            default_filter_chain: conditions
                .fallback()
                .and_then(|index| chains.get(index).cloned()),
            listener_filters: conditions.listener_filters(listener, self.plan),
            listener_filters_timeout: Some(proto::duration(listener.handshake_timeout)),
            continue_on_listener_filters_timeout: conditions.has_optional_tls(),
            traffic_direction: direction.into(),
            connection_balance_config: listener.balances_connections.then_some(exact_balance),
            access_log,
        };
        let routes = routes.into_iter().collect();
        let mut resource = Resource::new(listener.name.clone(), &message, routes);
        if listener.filter_chains.iter().any(caller_header::has_filter) {
            // An Envoy without Lua rejects the listener, and would keep the one without the filter.
            let fallback = closed(ResourceType::Listener, &resource);
            resource = resource.with_fallback(Fallback::Closed, fallback);
        }
        self.output.resources.insert(ResourceType::Listener, resource);
    }

    /// Returns the chain without its condition, or the reason that it carries no traffic.
    fn filter_chain(
        &mut self,
        listener: &Listener,
        chain: &'a FilterChain,
    ) -> Result<proto::FilterChain, String> {
        // Envoy makes the same replacement in the statistics of clusters.
        let stat_prefix = chain.stat_prefix.replace(':', "_");
        let mut filters = Vec::new();
        if let Some(DownstreamTls::Mutual { peers, .. }) = &chain.tls {
            let is_forwarded = matches!(&chain.forwarding, Forwarding::Http(http)
                if http.client_cert_header == ClientCertHeader::SanitizeSet);
            let trust = || self.plan.trust_for(peers);
            filters.push(client_cert::filter(is_forwarded, trust, self.output.envoy));
        }
        filters.extend(limits::network_filters(chain, self.output.envoy));
        let (transport_socket, mut metadata, callers) = match &chain.forwarding {
            Forwarding::Closed { reason } => return Err(reason.clone()),
            Forwarding::Tcp { cluster, idle_timeout } => {
                let socket = self.transport_socket(chain, Protocol::Tcp)?;
                let Guard { filters: rbac, metadata, draining } = self.guard(chain, Layer::Network);
                filters.extend(rbac);
                let config = proto::TcpProxy {
                    stat_prefix,
                    cluster: Some(cluster.to_string()),
                    access_log: self.logs.of_filter(),
                    idle_timeout: idle_timeout.map(proto::duration),
                    access_log_options: None,
                };
                let config =
                    Any::pack("envoy.extensions.filters.network.tcp_proxy.v3.TcpProxy", &config);
                filters.push(Filter::inline("envoy.filters.network.tcp_proxy", config));
                (socket, metadata, draining)
            }
            Forwarding::Http(settings) => {
                let socket = self.transport_socket(chain, settings.protocol)?;
                let Guard { filters: mut rbac, metadata, draining } =
                    self.guard(chain, Layer::Http);
                rbac.extend(route_jwt::filters(settings, self.output));
                rbac.extend(chain.max_rate.map(limits::request_filter));
                route::render(settings, self.output);
                let reply = chain
                    .authorization
                    .as_ref()
                    .filter(|_| self.output.envoy.has(Feature::JwtFailureStatus))
                    .and_then(|it| jwt::failure::local_reply(&it.jwt_providers));
                filters.push(http::filter(
                    settings,
                    chain.port.is_some(),
                    stat_prefix,
                    rbac,
                    reply,
                    &self.logs,
                    self.output,
                ));
                (socket, metadata, draining)
            }
        };
        self.removals.mark(self.plan, &listener.name, chain, &callers, &mut metadata);
        let timeout = transport_socket.as_ref().map(|_| listener.handshake_timeout);
        Ok(proto::FilterChain {
            name: String::new(),
            filter_chain_match: None,
            filters,
            metadata,
            transport_socket_connect_timeout: timeout.map(proto::duration),
            transport_socket,
        })
    }

    fn transport_socket(
        &mut self,
        chain: &'a FilterChain,
        protocol: Protocol,
    ) -> Result<Option<TransportSocket>, String> {
        let plan = self.plan;
        let names = self.secrets;
        let leaf = |identity| match names.leaf(identity) {
            Some(name) => Ok(tls::secret(name)),
            None => Err(format!("there is no leaf certificate for {identity}")),
        };
        let Some(settings) = &chain.tls else { return Ok(None) };
        let protocols = tls::accepted_protocols(protocol, chain.port.as_deref());
        Ok(Some(match settings {
            DownstreamTls::Mutual { identity, peers } => {
                let certificate = leaf(identity)?;
                let validator = self.validators.entry(peers).or_insert_with(|| {
                    secrets::caller_validator(&plan.trust_for(peers), self.output)
                });
                let validator = validator.as_ref().ok_or("there is no valid CA root")?;
                // The secret's name must not depend on the peers. Otherwise adding a peer would
                // change the filter chain and drain its connections.
                let owner = match &chain.matching {
                    ChainMatch::ServerNames(names) if names.len() == 1 => names.first(),
                    _ => None,
                };
                let owner = owner.unwrap_or(&chain.stat_prefix);
                let callers = secrets::add_callers(owner, validator, self.output);
                tls::downstream(
                    vec![certificate],
                    Some(&callers),
                    plan.tls.incoming.as_ref(),
                    protocols,
                )
            }
            DownstreamTls::Server { identity, parameters } => {
                tls::downstream(vec![leaf(identity)?], None, Some(parameters), protocols)
            }
            DownstreamTls::Sds { cluster, resource, parameters } => {
                let certificate = tls::operator_secret(cluster, resource);
                tls::downstream(vec![certificate], None, Some(parameters), protocols)
            }
            DownstreamTls::Certificates { certificates, parameters } => {
                let certificates = gateway_certificate::add_all(certificates, self.output)?;
                tls::downstream(certificates, None, Some(parameters), protocols)
            }
        }))
    }

    /// Returns the filters that enforce the chain's intentions and refuse removed hosts.
    fn guard(&mut self, chain: &'a FilterChain, layer: Layer) -> Guard {
        let peers = match &chain.tls {
            Some(DownstreamTls::Mutual { peers, .. }) => Some(peers),
            _ => None,
        };
        let Some(authorization) = &chain.authorization else {
            return peers.map_or_else(Guard::default, |peers| self.gateway_guard(peers, layer));
        };
        let hosts = Arc::clone(self.removals.hosts());
        let trust = peers.filter(|_| !self.denies_all).map(|peers| self.plan.trust_for(peers));
        let (rules, grants, removed) = match &trust {
            Some(trust) => {
                let (rules, grants) = rbac::rules(authorization, trust, layer, self.output);
                let removed = Removed::new(&hosts, trust, Some(&grants));
                (rules, grants, removed)
            }

            // Empty rules deny every caller.
            None => Default::default(),
        };
        let destination = secrets::service_path(&authorization.destination);
        let (name, mut filters) = rbac::filters(&destination, rules, &removed, layer, self.output);
        if layer == Layer::Http && !authorization.jwt_providers.is_empty() {
            filters.insert(0, jwt::filter(&destination, &authorization.jwt_providers, self.output));
        }
        let metadata = self.revocations.record(&name, grants);
        Guard { filters, metadata, draining: Arc::new(removed.draining()) }
    }

    /// Returns the guard of a chain that terminates TLS and leaves intentions to the next proxy,
    /// which never sees the caller's certificate. It refuses only removed hosts.
    fn gateway_guard(&mut self, peers: &'a BTreeSet<PeerName>, layer: Layer) -> Guard {
        if let Some(guard) = self.gateway_guards.get(&(peers, layer)) {
            return guard.clone();
        }
        let hosts = Arc::clone(self.removals.hosts());
        let trust = self.plan.trust_for(peers);
        let removed = Removed::new(&hosts, &trust, None);
        let rules = if self.denies_all { proto::Rbac::default() } else { rbac::any_caller() };
        let names: Vec<&str> = peers.iter().map(|peer| peer.as_str()).collect();
        let destination = format!("from-peers/{}", names.join(","));
        let (name, filters) = rbac::filters(&destination, rules, &removed, layer, self.output);
        let metadata = self.revocations.record(&name, Grants::default());
        let guard = Guard { filters, metadata, draining: Arc::new(removed.draining()) };
        self.gateway_guards.insert((peers, layer), guard.clone());
        guard
    }
}

fn address(address: &BindAddress) -> Result<Address, &'static str> {
    match address {
        BindAddress::Tcp(tcp) => match cluster::host(&tcp.address) {
            "localhost" => Ok(Address::tcp("127.0.0.1", tcp.port)),
            ip if ip.parse::<IpAddr>().is_ok() => Ok(Address::tcp(ip, tcp.port)),
            _ => Err("Envoy cannot listen on a host name; use an IP address"),
        },
        BindAddress::Unix { path, .. } if path.len() > MAX_SOCKET_PATH_BYTES => {
            Err("its socket path has more than 107 bytes")
        }
        BindAddress::Unix { path, mode } if mode.is_empty() => Ok(Address::unix(path, 0)),
        BindAddress::Unix { path, mode } => {
            let mode = u32::from_str_radix(mode.trim_start_matches("0o"), 8).ok();
            let mode = mode.filter(|mode| *mode <= 0o777);
            Ok(Address::unix(path, mode.ok_or("its socket mode is not octal, from 0 to 0777")?))
        }
    }
}
