//! A sidecar's upstreams: local services, imported services and prepared queries.

use std::time::Duration;

use model::{
    MeshGatewayMode, Str, Tenancy,
    catalog::{ConnectProxy, Upstream},
    config_entry::{PassiveHealthCheck, UpstreamLimits},
    connect::service_sni,
    mesh::discovery_chain::{Chain, Overrides, ServiceId},
    mesh::traffic::FlowEnd,
};
use serde_json::Value;
use state::ServiceQuery;

use super::{
    builder::Builder,
    chain::ChainOptions,
    clusters::{Import, NamedCluster, UpstreamOptions},
    names, opaque,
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
            if !builder.is_transparent(proxy) || is_query(upstream) {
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
        let id = match (&*upstream.destination_peer, &*upstream.datacenter) {
            ("", "") => format!("{kind}{name}"),
            ("", datacenter) => format!("{kind}{name}?dc={datacenter}"),
            (peer, _) => format!("{kind}{name}?peer={peer}"),
        };
        let gateway_mode = match &upstream.mesh_gateway.mode {
            MeshGatewayMode::Unset => proxy.mesh_gateway.mode.clone(),
            mode => mode.clone(),
        };
        Self { upstream, tenancy, id: id.into(), gateway_mode }
    }

    /// Adds the upstream's clusters, and returns the filter chain that leads to them.
    pub(super) fn plan(&self, builder: &mut Builder<'_>) -> Planned {
        let options = self.options(builder);
        if is_query(self.upstream) {
            return Planned { filter_chain: self.prepared_query(builder, &options), chain: None };
        }
        if !self.upstream.destination_peer.is_local() {
            return Planned { filter_chain: self.imported(builder, &options), chain: None };
        }
        let Upstream { destination_name: name, datacenter, .. } = self.upstream;
        let Tenancy { partition, namespace } = &self.tenancy;
        let datacenter = or(datacenter, &builder.plan.datacenter);
        let stat_name = format!("{name}.{namespace}.{partition}.{datacenter}");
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
        let stat_prefix = names::stat_prefix("upstream.", &stat_name);
        builder.count_calls(|it| &mut it.chains, &stat_prefix, local_end(&self.tenancy, name));
        Planned { filter_chain: FilterChain::plaintext(stat_prefix, forwarding), chain: chain.ok() }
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

    fn compile(
        &self,
        builder: &mut Builder<'_>,
        connect_timeout: Option<Duration>,
    ) -> Result<Chain, UpstreamError> {
        let name = &self.upstream.destination_name;
        if self.is_in_other_datacenter(builder) {
            return Err(UpstreamError::OtherDatacenter);
        }
        if !builder.may_read(&self.tenancy, name) {
            return Err(UpstreamError::FilteredByAcls);
        }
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
        let import =
            Import { tenancy: &self.tenancy, name, peer, gateway_mode: &self.gateway_mode };
        let cluster = builder.peer_cluster(&builder.identity(), &import);
        // The exporter decides the protocol and the timeout.
        let protocol = cluster.cluster.protocol;
        let cluster = builder.add_failover(cluster.configured(protocol, options), Vec::new());
        let route = Route { timeout: Some(Duration::ZERO), ..Route::to_cluster(cluster) };
        let stat_name = format!("{name}.{}.{peer}", self.tenancy.namespace);
        let forwarding = self.forwarding(builder, protocol, &stat_name, route);
        let stat_prefix = names::stat_prefix("upstream_peered.", &stat_name);
        let service = FlowEnd { peer: peer.clone(), ..local_end(&self.tenancy, name) };
        builder.count_calls(|it| &mut it.chains, &stat_prefix, service);
        FilterChain::plaintext(stat_prefix, forwarding)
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
