//! The parts that all kinds of gateway have in common: bind addresses, settings and filter chains
//! that are selected by server name.

use std::{
    collections::{BTreeMap, btree_map::Entry},
    net::IpAddr,
};

use model::{
    NodeService, Str, Tenancy,
    catalog::VIRTUAL_IP_TAG,
    config_entry::{Entries, UpstreamLimits},
};
use serde_json::Value;

use super::{
    builder::Builder,
    names,
    opaque::{self, Config},
    public_listener::handshake_timeout,
};
use crate::{
    plan::{ChainMatch, Cluster, Direction, Discovery, FilterChain, Listener, Transport},
    sidecar::{BindAddress, CONNECT_TIMEOUT, HostPort},
};

/// Consul's settings that no proxy applies.
const IGNORED_KEYS: [&str; 4] = [
    "envoy_dns_discovery_type",
    "envoy_gateway_remote_tcp_keepalive_time",
    "envoy_gateway_remote_tcp_keepalive_interval",
    "envoy_gateway_remote_tcp_keepalive_probes",
];

/// An address of a gateway, with the name that its listeners start with.
pub(super) struct Bind {
    pub(super) name: Str,
    pub(super) address: HostPort,
}

/// Returns the distinct addresses to listen on, sorted by name.
pub(super) fn binds(builder: &mut Builder<'_>, service: &NodeService) -> Vec<Bind> {
    let config = &service.proxy.config;
    let mut named: Vec<(Str, Str, u16)> = Vec::new();
    if !flag(config, "no_default_bind") {
        named.push(("default".into(), service.address.clone(), service.port));
    }
    if flag(config, "bind_tagged_addresses") {
        let tagged = service.tagged_addresses.iter();
        let tagged = tagged.filter(|(tag, _)| !tag.starts_with(VIRTUAL_IP_TAG));
        named.extend(tagged.map(|(tag, it)| (tag.clone(), it.address.clone(), it.port)));
    }
    for (name, fields) in setting(config, "bind_addresses").into_iter().flat_map(object) {
        let fields: Config =
            object(fields).map(|(key, value)| (key.to_lowercase(), value.clone())).collect();
        let address = opaque::text(&fields, "address").unwrap_or_default();
        named.push((name.as_str().into(), address, opaque::number(&fields, "port").unwrap_or(0)));
    }
    named.sort();

    // Apply the default address and port. Of several names for one address, the first is used.
    let mut binds: Vec<Bind> = Vec::new();
    for (name, address, port) in named {
        let address = if address.is_empty() { "0.0.0.0".into() } else { address };
        let address = HostPort { address, port: if port == 0 { service.port } else { port } };
        if address.address.parse::<IpAddr>().is_err() {
            builder.warn(format!(
                "the gateway does not listen on {address}, its address {name:?}: bind an IP address"
            ));
        } else if binds.iter().all(|bind| bind.address != address) {
            binds.push(Bind { name, address });
        }
    }
    if binds.is_empty() {
        builder.warn("the gateway has no address to listen on: set -bind-address".to_owned());
    }
    binds
}

/// Returns `true` if the gateway's configuration lists addresses to listen on.
pub(super) fn has_bind_addresses(config: &Config) -> bool {
    setting(config, "bind_addresses").is_some()
}

/// Looks up a setting under its name, and under the older one of mesh gateways.
fn setting<'c>(config: &'c Config, name: &str) -> Option<&'c Value> {
    let keys = [format!("envoy_gateway_{name}"), format!("envoy_mesh_gateway_{name}")];
    keys.iter().find_map(|key| config.get(key))
}

fn flag(config: &Config, name: &str) -> bool {
    match setting(config, name) {
        Some(Value::Bool(flag)) => *flag,
        Some(Value::String(text)) => text.eq_ignore_ascii_case("true") || text == "1",
        Some(number) => number.as_u64() == Some(1),
        None => false,
    }
}

/// Returns the members of an object. HCL turns a block into a list of objects.
fn object(value: &Value) -> impl Iterator<Item = (&String, &Value)> {
    let blocks = value.as_array().map_or_else(|| std::slice::from_ref(value), Vec::as_slice);
    blocks.iter().filter_map(Value::as_object).flatten()
}

pub(super) fn add_listener(
    builder: &mut Builder<'_>,
    service: &NodeService,
    Bind { name, address }: Bind,
    direction: Direction,
    filter_chains: Vec<FilterChain>,
) {
    if address.port == 0 {
        return builder.warn(format!("listener {name:?} is ignored: it has no valid port"));
    }
    for key in IGNORED_KEYS.iter().filter(|key| service.proxy.config.contains_key(**key)) {
        builder.warn(format!("{key} has no effect: it is not supported"));
    }
    let address = BindAddress::Tcp(address);
    builder.add_listener(Listener {
        name: names::listener(&name, &address),
        address,
        direction,
        filter_chains,
        handshake_timeout: handshake_timeout(&service.proxy),
        balances_connections: false,
    });
}

/// Returns a plain cluster with the gateway's `connect_timeout_ms`.
pub(super) fn cluster(service: &NodeService, description: &str, discovery: Discovery) -> Cluster {
    cluster_over(Transport::Direct, service, description, discovery)
}

/// Like [`cluster`], but a forward proxy has a longer default, because `CONNECT` can take seconds.
pub(super) fn cluster_over(
    transport: Transport,
    service: &NodeService,
    description: &str,
    discovery: Discovery,
) -> Cluster {
    let cluster = Cluster::new(description.into(), discovery);
    let default = if transport == Transport::ForwardProxy {
        CONNECT_TIMEOUT
    } else {
        cluster.connect_timeout
    };
    let timeout = opaque::positive_millis(&service.proxy.config, "connect_timeout_ms");
    let mut cluster = Cluster { connect_timeout: default, transport, ..cluster };
    cluster.configure_timeout(timeout);
    cluster
}

/// Parses a peer's `HOST:PORT`, where an IPv6 address may lack its brackets.
pub(super) fn parse_address(address: &str) -> Option<HostPort> {
    let (host, port) = address.rsplit_once(':')?;
    let host = host.strip_prefix('[').and_then(|host| host.strip_suffix(']')).unwrap_or(host);
    let port = port.parse().ok().filter(|port| *port != 0 && !host.is_empty())?;
    Some(HostPort { address: host.into(), port })
}

/// Returns the limits of every cluster, from the gateway's own `service-defaults`.
pub(super) fn limits(builder: &Builder<'_>) -> Option<UpstreamLimits> {
    let defaults = builder.reader.service_defaults(&builder.plan.tenancy, &builder.plan.service)?;
    defaults.upstream_config.as_ref()?.defaults.as_ref()?.limits.clone()
}

/// Returns `PREFIX` followed by `NAME.NAMESPACE.PARTITION.DATACENTER`.
pub(super) fn stat_prefix(builder: &Builder<'_>, prefix: &str, at: &Tenancy, name: &str) -> Str {
    let Tenancy { partition, namespace } = at;
    let datacenter = &builder.plan.datacenter;
    names::stat_prefix(prefix, &format!("{name}.{namespace}.{partition}.{datacenter}"))
}

/// Returns `true` if `name` can only match itself. Envoy rejects a whole listener for a server name
/// with a misplaced wildcard.
pub(super) fn is_exact_server_name(name: &str) -> bool {
    (1..=255).contains(&name.len())
        && !name.starts_with('.')
        && name.bytes().all(|byte| byte.is_ascii_graphic() && byte != b'*')
}

/// Filter chains by server name. Each name has a chain of its own, because Envoy drains the
/// connections of a chain whose names change. The chains of its named ports follow it.
#[derive(Clone, Default)]
pub(super) struct NamedChains(BTreeMap<Str, Vec<FilterChain>>);

impl NamedChains {
    /// Adds a chain for `server_name`, unless the name is invalid or already has a chain.
    pub(super) fn add(&mut self, builder: &mut Builder<'_>, server_name: &str, chain: FilterChain) {
        self.add_all(builder, server_name, vec![chain]);
    }

    /// Like [`Self::add`], for a chain that is followed by those of its named ports.
    pub(super) fn add_all(
        &mut self,
        builder: &mut Builder<'_>,
        server_name: &str,
        mut chains: Vec<FilterChain>,
    ) {
        let name = Str::from(server_name.to_ascii_lowercase());
        if !is_exact_server_name(&name) {
            builder.warn(format!(
                "\"{:.255}\" is not forwarded: a TLS server name has at most 255 printable ASCII \
                 characters, and no *; rename the service",
                name.escape_debug().to_string()
            ));
        } else if let Entry::Vacant(entry) = self.0.entry(name.clone()) {
            for chain in &mut chains {
                chain.matching = ChainMatch::ServerNames(vec![name.clone()]);
            }
            entry.insert(chains);
        } else {
            builder.warn(format!("two destinations claim {name:?}; only the first is forwarded"));
        }
    }

    /// Joins tables that have no name in common.
    pub(super) fn union(tables: impl IntoIterator<Item = Self>) -> Self {
        Self(tables.into_iter().flat_map(|table| table.0).collect())
    }

    pub(super) fn get(&self, server_name: &str) -> Option<&FilterChain> {
        self.0.get(&*server_name.to_ascii_lowercase())?.first()
    }

    pub(super) fn names(&self) -> impl Iterator<Item = &Str> {
        self.0.keys()
    }

    pub(super) fn into_vec(self) -> Vec<FilterChain> {
        self.0.into_values().flatten().collect()
    }
}
