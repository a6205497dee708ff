//! A sidecar's upstreams: local services, imported services and prepared queries.

use std::time::Duration;

use model::{
    MeshGatewayMode, Str, Tenancy,
    catalog::{ConnectProxy, Upstream},
    config_entry::{Entries, PassiveHealthCheck, UpstreamLimits},
    connect::service_sni,
    mesh::discovery_chain::{self, Chain, ChainTarget, Overrides, ServiceId},
    mesh::port,
    mesh::traffic::FlowEnd,
};
use serde_json::Value;
use state::ServiceQuery;

use super::{
    builder::Builder,
    chain::ChainOptions,
    clusters::{Import, NamedCluster, UpstreamOptions},
    named_ports::LocalPort,
    names, opaque,
    protections::{UPGRADE_PROXY, unsupported},
    public_listener::handshake_timeout,
};
use crate::{
    plan::{
        Direction, Discovery, EndpointsQuery, FilterChain, Forwarding, Listener, Protocol, Route,
        UpstreamError, local_end,
    },
    sidecar::{BindAddress, HostPort},
};

/// An upstream with its defaults applied.
pub(super) struct Destination<'u> {
    upstream: &'u Upstream,
    /// For an imported service, the partition is the local one that holds the peering.
    pub(super) tenancy: Tenancy,
    /// Consul's ID of the upstream, which names its listener and routes: `db?peer=east`.
    id: Str,
    /// The named port, in lowercase.
    port: Option<Str>,
    gateway_mode: MeshGatewayMode,
}

/// The filter chain of an upstream, and the discovery chain that it follows, if any.
pub(super) struct Planned {
    pub(super) filter_chain: FilterChain,
    pub(super) chain: Option<Chain>,
}

/// Adds a listener for each upstream that has a port or a socket.
pub(super) fn add(builder: &mut Builder<'_>, proxy: &ConnectProxy) {
    for upstream in proxy.upstreams.iter().filter(|upstream| !upstream.centrally_configured) {
        let mut destination = Destination::new(upstream, proxy, &builder.plan.tenancy);
        let Some(address) = bind_address(upstream) else {
            if !builder.is_transparent(proxy) || !has_virtual_address(upstream) {
                builder.warn(format!(
                    "upstream {:?} is ignored: set local_bind_port or local_bind_socket_path",
                    upstream.destination_name
                ));
            }
            continue;
        };
        let name = names::listener(&destination.id, &address);
        // Two listeners for one destination may differ in their settings, and so in their routes.
        let prefix = format!("{}:", destination.id);
        if builder.plan.listeners.iter().any(|other| other.name.starts_with(&prefix)) {
            destination.id = name.clone();
        }
        let filter_chains = vec![destination.plan(builder).filter_chain];
        let balance = opaque::text(&upstream.config, "balance_outbound_connections");
        builder.add_listener(Listener {
            name,
            address,
            direction: Direction::Outbound,
            filter_chains,
            handshake_timeout: handshake_timeout(proxy),
            balances_connections: balance.as_deref() == Some("exact_balance"),
        });
    }
}

pub(super) fn is_query(upstream: &Upstream) -> bool {
    &*upstream.destination_type == "prepared_query"
}

/// Returns `true` if the upstream stands for a service's default port, to which its virtual
/// addresses lead.
pub(super) fn has_virtual_address(upstream: &Upstream) -> bool {
    !is_query(upstream) && upstream.destination_port.is_empty()
}

pub(super) fn bind_address(upstream: &Upstream) -> Option<BindAddress> {
    let Upstream { local_bind_socket_path: path, local_bind_socket_mode: mode, .. } = upstream;
    match upstream.local_bind_port {
        0 if path.is_empty() => None,
        0 => Some(BindAddress::Unix { path: path.clone(), mode: mode.clone() }),
        port => {
            let address = or(&upstream.local_bind_address, &"127.0.0.1".into());
            Some(BindAddress::Tcp(HostPort { address, port }))
        }
    }
}

fn or(text: &Str, fallback: &Str) -> Str {
    if text.is_empty() { fallback } else { text }.clone()
}

impl<'u> Destination<'u> {
    pub(super) fn new(upstream: &'u Upstream, proxy: &ConnectProxy, local: &Tenancy) -> Self {
        let tenancy = Tenancy {
            partition: or(&upstream.destination_partition, &local.partition),
            namespace: or(&upstream.destination_namespace, &local.namespace),
        };
        let kind = if is_query(upstream) { "prepared_query:" } else { "" };
        let name = names::qualified(&tenancy, &upstream.destination_name);
        let mut id = match (&*upstream.destination_peer, &*upstream.datacenter) {
            ("", "") => format!("{kind}{name}"),
            ("", datacenter) => format!("{kind}{name}?dc={datacenter}"),
            (peer, _) => format!("{kind}{name}?peer={peer}"),
        };
        let port = port::folded(&upstream.destination_port);
        if let Some(port) = &port {
            let is_first = upstream.destination_peer.is_local() && upstream.datacenter.is_empty();
            id = format!("{id}{}port={port}", if is_first { '?' } else { '&' });
        }
        let gateway_mode = match &upstream.mesh_gateway.mode {
            MeshGatewayMode::Unset => proxy.mesh_gateway.mode.clone(),
            mode => mode.clone(),
        };
        Self { upstream, tenancy, id: id.into(), port, gateway_mode }
    }

    /// Adds the upstream's clusters, and returns the filter chain that leads to them.
    pub(super) fn plan(&self, builder: &mut Builder<'_>) -> Planned {
        let options = self.options(builder);
        if let Some(port) = &self.port {
            return Planned { filter_chain: self.named_port(builder, port, &options), chain: None };
        }
        if is_query(self.upstream) {
            return Planned { filter_chain: self.prepared_query(builder, &options), chain: None };
        }
        if !self.upstream.destination_peer.is_local() {
            return Planned { filter_chain: self.imported(builder, &options), chain: None };
        }
        let Upstream { destination_name: name, datacenter, .. } = self.upstream;
        let datacenter = or(datacenter, &builder.plan.datacenter);
        let chain = self.compile(builder, options.connect_timeout);
        let forwarding = match &chain {
            Ok(chain) => {
                let options = ChainOptions {
                    identity: Some(builder.identity()),
                    route_name: self.id.clone(),
                    settings: options,
                    ..ChainOptions::default()
                };
                builder.add_chain(chain, &options)
            }
            Err(error) => {
                // Without a discovery chain, the cluster has no endpoints and reports the error. If
                // the chain is merely invalid, the built-in proxy calls the service directly.
                let mut id = builder.service_id(&self.tenancy, name);
                id.datacenter = datacenter;
                let cluster = match *error {
                    UpstreamError::InvalidChain if builder.is_built_in_sidecar => {
                        let service = (&self.tenancy, name);
                        builder.local_cluster(Some(&builder.identity()), service, None, None)
                    }
                    error => NamedCluster::unavailable(service_sni(&id), &self.id, error),
                };
                let cluster = cluster.configured(self.protocol(), &options);
                let route = Route::to_cluster(builder.add_failover(cluster, Vec::new()));
                builder.forwarding(self.protocol(), &self.id, vec![route])
            }
        };
        let stat_prefix = self.stat_prefix(builder);
        builder.count_calls(|it| &mut it.chains, &stat_prefix, local_end(&self.tenancy, name));
        Planned { filter_chain: FilterChain::plaintext(stat_prefix, forwarding), chain: chain.ok() }
    }

    fn named_port(
        &self,
        builder: &mut Builder<'_>,
        port: &Str,
        options: &UpstreamOptions,
    ) -> FilterChain {
        let Upstream { destination_name: name, destination_peer: peer, .. } = self.upstream;
        let closed = |reason| Forwarding::Closed { reason };
        let forwarding = if is_query(self.upstream) {
            closed("a prepared query has no named ports; remove destination_port".to_owned())
        } else if !port::is_valid_name(port) {
            closed(format!("{port:?} is not the name of a port; correct destination_port"))
        } else if !builder.supports_named_ports {
            closed(unsupported("named ports", UPGRADE_PROXY))
        } else if peer.is_local() {
            self.local_port(builder, port, options)
        } else {
            self.imported_forwarding(builder, options)
        };
        let stat_prefix = self.stat_prefix(builder);
        let service = FlowEnd { peer: peer.clone(), ..local_end(&self.tenancy, name) };
        builder.count_calls(|it| &mut it.chains, &stat_prefix, service);
        builder.count_port(&stat_prefix, port);
        FilterChain::plaintext(stat_prefix, forwarding)
    }

    fn local_port(
        &self,
        builder: &mut Builder<'_>,
        port: &Str,
        options: &UpstreamOptions,
    ) -> Forwarding {
        let name = &self.upstream.destination_name;
        let tenancy = &self.tenancy;
        if let Err(error) = self.check_access(builder) {
            let mut id = builder.service_id(tenancy, name);
            id.datacenter = or(&self.upstream.datacenter, &id.datacenter);
            let description = names::qualified(tenancy, name);
            let named = NamedCluster::unavailable(service_sni(&id), &description, error);
            let named = named.at_port(port).configured(self.protocol(), options);
            let route = Route::to_cluster(builder.add_failover(named, Vec::new()));
            return builder.forwarding(self.protocol(), &self.id, vec![route]);
        }
        if self.has_routing_rules(builder) {
            builder.warn(format!(
                "upstream {:?} is called without its router, splitter, subsets and failover: they \
                 apply only to an upstream that names no port",
                self.id
            ));
        }
        let protocol = if opaque::text(&self.upstream.config, "protocol").is_some() {
            self.protocol()
        } else {
            let own = builder.reader.service_defaults(tenancy, name);
            let global = builder.reader.proxy_defaults(&tenancy.partition);
            Protocol::from(&discovery_chain::protocol(own, global))
        };
        let identity = builder.identity();
        let target = LocalPort { tenancy, name, port, protocol };
        let route = builder.add_port_route(&identity, &target, "", options);
        builder.forwarding(protocol, &self.id, vec![route])
    }

    /// Returns `true` if the service's discovery chain does more than call all of its instances.
    fn has_routing_rules(&self, builder: &Builder<'_>) -> bool {
        let name = &self.upstream.destination_name;
        let service = ServiceId { tenancy: self.tenancy.clone(), name: name.clone() };
        let is_service = |target: &ChainTarget| {
            target.peer.is_local()
                && target.service.matches(name)
                && target.service_subset.is_empty()
                && target.namespace == self.tenancy.namespace
                && target.partition == self.tenancy.partition
                && target.datacenter == builder.plan.datacenter
        };
        let chain = builder.compile(&service, Overrides::default());
        !chain.is_ok_and(|chain| chain.nodes.len() == 1 && chain.targets.values().all(is_service))
    }

    /// Returns the name in the statistics of an upstream that is not a prepared query.
    fn stat_name(&self, builder: &Builder<'_>) -> String {
        let Upstream { destination_name: name, destination_peer: peer, .. } = self.upstream;
        let Tenancy { partition, namespace } = &self.tenancy;
        let name =
            self.port.as_ref().map_or_else(|| name.to_string(), |it| names::with_port(name, it));
        if peer.is_local() {
            let datacenter = or(&self.upstream.datacenter, &builder.plan.datacenter);
            format!("{name}.{namespace}.{partition}.{datacenter}")
        } else {
            format!("{name}.{namespace}.{peer}")
        }
    }

    fn stat_prefix(&self, builder: &Builder<'_>) -> Str {
        let is_local = self.upstream.destination_peer.is_local();
        let prefix = if is_local { "upstream." } else { "upstream_peered." };
        names::stat_prefix(prefix, &self.stat_name(builder))
    }

    pub(super) fn options(&self, builder: &mut Builder<'_>) -> UpstreamOptions {
        let config = &self.upstream.config;
        let id = &self.id;
        for key in ["envoy_listener_json", "envoy_cluster_json"] {
            if opaque::text(config, key).is_some() {
                builder
                    .warn(format!("{key} of upstream {id:?} has no effect: it is not supported"));
            }
        }
        UpstreamOptions {
            connect_timeout: opaque::positive_millis(config, "connect_timeout_ms"),
            limits: self.decode(builder, "limits", UpstreamLimits::decode),
            passive_health_check: self.decode(
                builder,
                "passive_health_check",
                PassiveHealthCheck::decode,
            ),
        }
    }

    fn decode<T>(
        &self,
        builder: &mut Builder<'_>,
        key: &str,
        decode: fn(&Value) -> Result<T, String>,
    ) -> Option<T> {
        let value = self.upstream.config.get(key).filter(|value| !value.is_null())?;
        let warn = |problem| {
            builder.warn(format!("{key} of upstream {:?} has no effect: {problem}", self.id));
        };
        decode(value).map_err(warn).ok()
    }

    fn protocol(&self) -> Protocol {
        Protocol::from_name(&opaque::text(&self.upstream.config, "protocol").unwrap_or_default())
    }

    fn is_in_other_datacenter(&self, builder: &Builder<'_>) -> bool {
        let datacenter = &self.upstream.datacenter;
        !datacenter.is_empty() && *datacenter != builder.plan.datacenter
    }

    fn check_access(&self, builder: &Builder<'_>) -> Result<(), UpstreamError> {
        if self.is_in_other_datacenter(builder) {
            Err(UpstreamError::OtherDatacenter)
        } else if builder.may_read(&self.tenancy, &self.upstream.destination_name) {
            Ok(())
        } else {
            Err(UpstreamError::FilteredByAcls)
        }
    }

    fn compile(
        &self,
        builder: &mut Builder<'_>,
        connect_timeout: Option<Duration>,
    ) -> Result<Chain, UpstreamError> {
        let name = &self.upstream.destination_name;
        self.check_access(builder)?;
        let protocol = opaque::text(&self.upstream.config, "protocol").unwrap_or_default();
        let nanoseconds = connect_timeout.and_then(|it| i64::try_from(it.as_nanos()).ok());
        let overrides = Overrides {
            mesh_gateway: self.gateway_mode.as_str().into(),
            protocol: model::Protocol::from(protocol).folded(),
            connect_timeout: nanoseconds.unwrap_or(0),
        };
        let service = ServiceId { tenancy: self.tenancy.clone(), name: name.clone() };
        builder.compile(&service, overrides).map_err(|error| {
            let effect = if builder.is_built_in_sidecar {
                "is called without its router, splitter and resolver"
            } else {
                "cannot be called"
            };
            builder.warn(format!("upstream {:?} {effect}: {error}", self.id));
            UpstreamError::InvalidChain
        })
    }

    fn imported(&self, builder: &mut Builder<'_>, options: &UpstreamOptions) -> FilterChain {
        let Upstream { destination_name: name, destination_peer: peer, .. } = self.upstream;
        let forwarding = self.imported_forwarding(builder, options);
        let stat_prefix = self.stat_prefix(builder);
        let service = FlowEnd { peer: peer.clone(), ..local_end(&self.tenancy, name) };
        builder.count_calls(|it| &mut it.chains, &stat_prefix, service);
        FilterChain::plaintext(stat_prefix, forwarding)
    }

    fn imported_forwarding(
        &self,
        builder: &mut Builder<'_>,
        options: &UpstreamOptions,
    ) -> Forwarding {
        let Upstream { destination_name: name, destination_peer: peer, .. } = self.upstream;
        let import =
            Import { tenancy: &self.tenancy, name, peer, gateway_mode: &self.gateway_mode };
        let mut cluster = builder.peer_cluster(&builder.identity(), &import);
        if let Some(port) = &self.port {
            cluster = cluster.at_port(port);
        }
        // The exporter decides the protocol and the timeout.
        let protocol = cluster.cluster.protocol;
        let cluster = builder.add_failover(cluster.configured(protocol, options), Vec::new());
        let route = Route { timeout: Some(Duration::ZERO), ..Route::to_cluster(cluster) };
        self.forwarding(builder, protocol, &self.stat_name(builder), route)
    }

    /// Gives each target of the query a cluster, so that a change of health changes no plan.
    fn prepared_query(&self, builder: &mut Builder<'_>, options: &UpstreamOptions) -> FilterChain {
        let query = &self.upstream.destination_name;
        let plan = &builder.plan;
        let datacenter = or(&self.upstream.datacenter, &plan.datacenter);
        let name = format!("{query}.default.{datacenter}.query.{}", plan.trust.local.trust_domain);
        let targets = if self.is_in_other_datacenter(builder) {
            Err(UpstreamError::OtherDatacenter)
        } else {
            builder
                .reader
                .prepared_query_targets(&self.tenancy.partition, query)
                .map_err(|_| UpstreamError::UnknownQuery)
        };
        let clusters: Vec<NamedCluster> = match targets {
            Ok(targets) => targets.into_iter().map(|it| self.query_target(builder, it)).collect(),
            Err(error) => vec![NamedCluster::unavailable(String::new(), &self.id, error)],
        };
        let protocol = self.protocol();
        let mut clusters = clusters.into_iter().map(|it| it.configured(protocol, options).cluster);
        let forwarding = match clusters.next() {
            Some(cluster) => {
                let name = builder.add_failover(NamedCluster { name, cluster }, clusters.collect());
                self.forwarding(builder, protocol, &self.id, Route::to_cluster(name))
            }
            None => Forwarding::Closed { reason: UpstreamError::EmptyQueryResult.to_string() },
        };
        FilterChain::plaintext(names::stat_prefix("upstream.", &self.id), forwarding)
    }

    fn query_target(&self, builder: &mut Builder<'_>, target: ServiceQuery) -> NamedCluster {
        let ServiceQuery { scope, namespace, name, .. } = target;
        // Count the calls to the prepared query as calls to the service that is its first target.
        let service = FlowEnd::new(&scope.peer, &scope.partition, &namespace, &name);
        builder.count_calls(
            |it| &mut it.chains,
            &names::stat_prefix("upstream.", &self.id),
            service,
        );
        let tenancy = Tenancy { partition: scope.partition, namespace };
        let identity = builder.identity();
        let mut named = if !scope.peer.is_local() {
            let peer = &scope.peer;
            let gateway_mode = &self.gateway_mode;
            let import = Import { tenancy: &tenancy, name: &name, peer, gateway_mode };
            builder.peer_cluster(&identity, &import)
        } else if builder.may_read(&tenancy, &name) {
            builder.local_cluster(Some(&identity), (&tenancy, &name), None, None)
        } else {
            NamedCluster::unavailable(String::new(), &self.id, UpstreamError::FilteredByAcls)
        };
        // Apply the prepared query's filters to the endpoints. That is impossible for calls through
        // a local gateway, which chooses among the peer's instances itself.
        if let Discovery::Query(EndpointsQuery::Connect { scope, namespace, name, .. }) =
            named.cluster.discovery.clone()
        {
            let partition = self.tenancy.partition.clone();
            let query = self.upstream.destination_name.clone().into();
            let query = EndpointsQuery::Prepared { partition, query, scope, namespace, name };
            named.cluster.discovery = Discovery::Query(query);
        }
        named
    }

    fn forwarding(
        &self,
        builder: &Builder<'_>,
        protocol: Protocol,
        host_name: &str,
        route: Route,
    ) -> Forwarding {
        let mut forwarding = builder.forwarding(protocol, &self.id, vec![route]);
        if let Forwarding::Http(http) = &mut forwarding {
            http.virtual_hosts.iter_mut().for_each(|host| host.name = host_name.into());
        }
        forwarding
    }
}
