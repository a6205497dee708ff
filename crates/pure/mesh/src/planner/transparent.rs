//! The outbound listener of a transparent proxy, which tells upstreams apart by the address that a
//! redirected connection was sent to.
//!
//! Its upstreams are the registered ones without a port, the local services that intentions let the
//! sidecar's service call, and all imported services, whose intentions are not replicated.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
    time::Duration,
};

use model::{
    PeerName, ProxyMode, Scope, Str, Tenancy,
    catalog::{CompoundServiceName, ConnectProxy, Upstream},
    config_entry::{Entries, EntryKind, ServiceDefaults},
    intention::Service,
    mesh::discovery_chain::{self, Chain, ChainTarget},
};
use state::query::{ConfigEntryList, PeeringList, VirtualAddressGet, dialable_registrations};

use super::{
    builder::Builder,
    endpoints, names,
    public_listener::handshake_timeout,
    upstreams::{Destination, Planned, bind_address, has_virtual_address},
};
use crate::{
    builtin::TRANSPARENT_PROXY,
    inbound::is_upstream,
    plan::{
        ChainMatch, Cluster, Direction, Discovery, FilterChain, Forwarding, Http, Listener,
        Protocol, Route, local_end,
    },
    sidecar::{BindAddress, HostPort},
};

const DEFAULT_PORT: u16 = 15_001;
const ORIGINAL_DESTINATION: &str = "original-destination";

/// The tagged address under which Kubernetes registers a service's cluster IP.
const CLUSTER_IP_TAG: &str = "virtual";

/// A local or imported service.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Target {
    peer: PeerName,
    service: Service,
}

/// The filter chains of the listener. Envoy rejects a listener in which two chains match the same
/// connections, so the first claim to an address wins.
#[derive(Default)]
struct Outbound {
    chains: Vec<FilterChain>,
    claimed: BTreeSet<IpAddr>,
    /// The passthrough target of each instance address, with the index of its registration. The
    /// latest registration wins, because addresses are reused.
    direct: BTreeMap<IpAddr, (u64, Service, Option<Duration>)>,
}

pub(super) fn add(builder: &mut Builder<'_>, proxy: &ConnectProxy) {
    if !builder.is_transparent(proxy) {
        if proxy.mode == ProxyMode::Transparent {
            builder.warn(TRANSPARENT_PROXY.to_owned());
        }
        return;
    }
    let mut outbound = Outbound::default();
    for target in targets(builder, proxy) {
        outbound.add_upstream(builder, proxy, &target);
    }
    outbound.add_passthroughs(builder);
    outbound.add_destinations(builder, proxy);

    // Any other connection goes to its original address, unless the `mesh` entry forbids that.
    let mesh = builder.reader.mesh(&builder.plan.tenancy.partition);
    if !mesh.is_some_and(|mesh| mesh.transparent_proxy.mesh_destinations_only) {
        let cluster = Cluster::new("the original address".into(), Discovery::OriginalDestination);
        let cluster = builder.add_cluster(ORIGINAL_DESTINATION, cluster);
        outbound.chains.push(tcp_chain(ChainMatch::Any, ORIGINAL_DESTINATION, cluster));
    }
    // Envoy rejects a listener without chains. Without the listener, connections are refused.
    if outbound.chains.is_empty() {
        return;
    }
    let port = Some(proxy.transparent_proxy.outbound_listener_port).filter(|port| *port != 0);
    let port = port.unwrap_or(DEFAULT_PORT);
    let address = BindAddress::Tcp(HostPort { address: "127.0.0.1".into(), port });
    builder.add_listener(Listener {
        name: names::listener(names::OUTBOUND_LISTENER, &address),
        address,
        direction: Direction::Outbound,
        filter_chains: outbound.chains,
        handshake_timeout: handshake_timeout(proxy),
        balances_connections: false,
    });
}

fn targets(builder: &Builder<'_>, proxy: &ConnectProxy) -> BTreeSet<Target> {
    let reader = builder.reader;
    let local = &builder.plan.tenancy;
    let unbound = proxy.upstreams.iter().filter(|upstream| {
        !upstream.centrally_configured
            && has_virtual_address(upstream)
            && bind_address(upstream).is_none()
    });
    let mut targets: BTreeSet<Target> = unbound.map(|it| Target::of(it, proxy, local)).collect();

    // Add the services that have a virtual IP: all imported ones, and the permitted local ones.
    let peerings = reader.query_unfiltered(&PeeringList { partition: local.partition.clone() });
    let peers = peerings.iter().filter(|row| row.peering.state.is_live());
    for peer in peers.map(|row| row.peering.name.clone()).chain([PeerName::local()]) {
        for row in reader.virtual_addresses(&Scope::peer(&local.partition, &peer)) {
            let CompoundServiceName { name, namespace, .. } = row.service.service_name.clone();
            let tenancy = Tenancy { partition: local.partition.clone(), namespace };
            let target = Target { peer: peer.clone(), service: Service { name, tenancy } };
            let is_listed = targets.contains(&target);
            if !is_listed && (!peer.is_local() || may_call(builder, &target.service)) {
                targets.insert(target);
            }
        }
    }
    targets
}

/// Returns `true` if the token may read `service` and intentions allow at least some calls to it.
fn may_call(builder: &Builder<'_>, service: &Service) -> bool {
    builder.may_read(&service.tenancy, &service.name)
        && is_upstream(builder.reader, &builder.service(), service, builder.default)
}

fn tcp_chain(matching: ChainMatch, stat_name: &str, cluster: Str) -> FilterChain {
    let forwarding = Forwarding::Tcp { cluster, idle_timeout: None };
    FilterChain {
        matching,
        ..FilterChain::plaintext(names::stat_prefix("upstream.", stat_name), forwarding)
    }
}

impl Target {
    fn of(upstream: &Upstream, proxy: &ConnectProxy, local: &Tenancy) -> Self {
        let tenancy = Destination::new(upstream, proxy, local).tenancy;
        let service = Service { name: upstream.destination_name.clone(), tenancy };
        Self { peer: upstream.destination_peer.clone(), service }
    }

    /// Returns the upstream that the registration or an override has for the target, or else one
    /// with the central defaults.
    fn upstream(&self, proxy: &ConnectProxy, local: &Tenancy) -> Upstream {
        let mut services = proxy.upstreams.iter().filter(|upstream| has_virtual_address(upstream));
        let own = services.clone().find(|upstream| Self::of(upstream, proxy, local) == *self);
        let defaults =
            || services.find(|it| it.centrally_configured && it.destination_name.is_wildcard());
        Upstream {
            destination_name: self.service.name.clone(),
            destination_namespace: self.service.tenancy.namespace.clone(),
            destination_partition: self.service.tenancy.partition.clone(),
            destination_peer: self.peer.clone(),
            ..own.or_else(defaults).cloned().unwrap_or_default()
        }
    }

    fn addresses(&self, builder: &Builder<'_>) -> BTreeSet<IpAddr> {
        let Service { name, tenancy: Tenancy { partition, namespace } } = self.service.clone();
        let scope = Scope::peer(&partition, &self.peer);
        let mut texts = Vec::new();
        // A cluster IP is meaningful only in the partition that assigned it.
        if scope == Scope::local(&builder.plan.tenancy.partition) {
            for instance in dialable_registrations(builder.reader, &scope, &namespace, &name) {
                let tagged = instance.service.tagged_addresses.get(CLUSTER_IP_TAG);
                texts.extend(tagged.map(|tagged| tagged.address.clone()));
            }
        }
        let query = VirtualAddressGet { scope, namespace, service: name };
        let row = builder.reader.query_unfiltered(&query);
        texts.extend(row.iter().flat_map(|row| row.manual.clone()));
        let allocated = row.map(|row| IpAddr::from(row.address()));
        texts.iter().filter_map(|text| text.parse().ok()).chain(allocated).collect()
    }
}

impl Outbound {
    fn add_upstream(&mut self, builder: &mut Builder<'_>, proxy: &ConnectProxy, target: &Target) {
        let mut addresses = target.addresses(builder);
        addresses.retain(|address| self.claimed.insert(*address));
        if addresses.is_empty() {
            return;
        }
        let upstream = target.upstream(proxy, &builder.plan.tenancy);
        let destination = Destination::new(&upstream, proxy, &builder.plan.tenancy);
        let Planned { filter_chain, chain } = destination.plan(builder);
        let addresses = addresses.into_iter().collect();
        let matching = ChainMatch::Destination { addresses, port: None };
        self.chains.push(FilterChain { matching, ..filter_chain });
        if let Some(chain) = chain {
            self.find_direct_instances(builder, &chain);
        }
    }

    /// Records the instances of the chain's local targets that may be dialed at their own address.
    fn find_direct_instances(&mut self, builder: &Builder<'_>, chain: &Chain) {
        let is_local = |target: &&ChainTarget| target.datacenter == builder.plan.datacenter;
        for target in chain.targets.values().filter(is_local) {
            let ChainTarget { service: name, namespace, partition, .. } = target.clone();
            let scope = Scope::local(&partition);
            let instances = dialable_registrations(builder.reader, &scope, &namespace, &name);
            let service = Service { name, tenancy: Tenancy { partition, namespace } };
            let timeout = target.connect_timeout.to_std().filter(|it| !it.is_zero());
            for instance in instances {
                let is_direct = target.transparent_proxy.dialed_directly
                    || instance.service.proxy.transparent_proxy.dialed_directly;
                let address = endpoints::address(&instance, &scope).0.parse::<IpAddr>();
                let Some(address) = address.ok().filter(|_| is_direct) else { continue };
                let claim = (instance.service.modify_index, service.clone(), timeout);
                if self.direct.get(&address).is_none_or(|earlier| earlier.0 < claim.0) {
                    self.direct.insert(address, claim);
                }
            }
        }
    }

    fn add_passthroughs(&mut self, builder: &mut Builder<'_>) {
        let mut by_service: BTreeMap<_, Vec<IpAddr>> = BTreeMap::new();
        for (address, (_, service, timeout)) in std::mem::take(&mut self.direct) {
            if self.claimed.insert(address) {
                by_service.entry((service, timeout)).or_default().push(address);
            }
        }
        for ((Service { name, tenancy }, timeout), addresses) in by_service {
            let identity = builder.identity();
            let mut named = builder.local_cluster(Some(&identity), (&tenancy, &name), None, None);
            named.cluster.discovery = Discovery::OriginalDestination;
            named.cluster.connect_timeout = timeout.unwrap_or(named.cluster.connect_timeout);
            let cluster =
                builder.add_cluster(&format!("passthrough~{}", named.name), named.cluster);
            builder.count_calls(|it| &mut it.clusters, &cluster, local_end(&tenancy, &name));
            let Tenancy { partition, namespace } = tenancy;
            let stat_name = format!("{name}.{namespace}.{partition}.{}", builder.plan.datacenter);
            let matching = ChainMatch::Destination { addresses, port: None };
            self.chains.push(tcp_chain(matching, &stat_name, cluster));
        }
    }

    /// Adds the external addresses that `service-defaults` entries declare. They are reached
    /// through a terminating gateway.
    fn add_destinations(&mut self, builder: &mut Builder<'_>, proxy: &ConnectProxy) {
        let reader = builder.reader;
        let local = builder.plan.tenancy.clone();
        let tenancy = Tenancy::all_namespaces(&local.partition);
        let entries = reader
            .query_unfiltered(&ConfigEntryList { tenancy, kind: ServiceDefaults::KIND.into() });
        let mut claimed = BTreeSet::new();
        let mut http_by_port: BTreeMap<u16, Http> = BTreeMap::new();
        for entry in entries.iter().filter_map(|entry| ServiceDefaults::of(entry)) {
            let Some(external) = &entry.destination else { continue };
            let Ok(port) = u16::try_from(external.port) else { continue };
            let tenancy = Tenancy { namespace: entry.tenancy.namespace().clone(), ..local.clone() };
            let service = Service { name: entry.name.clone().into(), tenancy };
            if !may_call(builder, &service) {
                continue;
            }
            let global = reader.proxy_defaults(&local.partition);
            let protocol = Protocol::from(&discovery_chain::protocol(Some(entry), global));
            let id = builder.service_id(&service.tenancy, &service.name);
            let target = Target { peer: PeerName::local(), service };
            let upstream = target.upstream(proxy, &local);
            let options = Destination::new(&upstream, proxy, &local).options(builder);
            for address in &external.addresses {
                let host = Str::from(address.to_ascii_lowercase());
                let ip = host.parse::<IpAddr>().ok();
                if !claimed.insert((ip.map_or_else(|| host.to_string(), |ip| ip.to_string()), port))
                {
                    builder.warn(format!(
                        "address {address:?} of destination {:?} is ignored: another destination \
                         has the same address and port",
                        entry.name
                    ));
                    continue;
                }
                let name = names::destination(&id, address);
                let identity = builder.identity();
                let service = &target.service;
                let service = (&service.tenancy, &service.name);
                let named = builder.local_cluster(Some(&identity), service, None, Some(&name));
                let cluster =
                    builder.add_cluster(&name, named.configured(protocol, &options).cluster);
                let external = local_end(&target.service.tenancy, &target.service.name);
                builder.count_calls(|it| &mut it.clusters, &cluster, external);

                // A TCP destination is recognized by its IP address or, for a host name, by SNI.
                if !protocol.is_http() {
                    let matching = match ip {
                        Some(ip) => {
                            ChainMatch::Destination { addresses: vec![ip], port: Some(port) }
                        }
                        None => ChainMatch::ServerNameAndPort { name: host, port },
                    };
                    self.chains.push(tcp_chain(matching, &name, cluster));
                    continue;
                }

                // HTTP destinations on one port share a filter chain, with a virtual host for each
                // address.
                let shared = builder.service_id(&target.service.tenancy, &"~http".into());
                let route_name = names::destination(&shared, &port.to_string());
                let mut http =
                    Http::new(protocol, route_name, name, vec![Route::to_cluster(cluster)]);
                http.tracing_json = builder.tracing_json.clone();
                let domains =
                    vec![host.clone(), HostPort { address: host, port }.to_string().into()];
                let mut hosts = std::mem::take(&mut http.virtual_hosts);
                hosts.iter_mut().for_each(|host| host.domains = domains.clone());
                http_by_port.entry(port).or_insert(http).virtual_hosts.extend(hosts);
            }
        }
        for (port, http) in http_by_port {
            let stat_prefix = names::stat_prefix("upstream.", &http.route_name);
            let chain = FilterChain::plaintext(stat_prefix, Forwarding::Http(Box::new(http)));
            let matching = ChainMatch::Destination { addresses: Vec::new(), port: Some(port) };
            self.chains.push(FilterChain { matching, ..chain });
        }
    }
}
