//! The plan of a mesh gateway: a filter chain for each server name that peering needs.
//!
//! | Server name | Destination |
//! | --- | --- |
//! | `server.DC.peering.DOMAIN` | The local servers |
//! | `SERVICE.NAMESPACE.PARTITION.PEER.external.DOMAIN` | An exported service |
//! | The same two in a peer's trust domain | That peer's gateways or servers |
//!
//! Peers choose the names in the last row, so those are added last and displace no others. Any
//! other connection is closed, which keeps services that are not exported out of reach.
//!
//! With tunnels, two kinds of names leave the ordinary listeners. An outbound-only gateway serves
//! its exports only in tunnels, and a hub forwards a site's names only on a separate listener.

use std::collections::{BTreeMap, BTreeSet};

use model::{
    NodeService, PeerName, Scope, Str, Tenancy,
    acl::{
        Access::{self, Read, Write},
        Permission, Resource,
    },
    connect::peered_sni,
    error_phrase::NO_LISTENER_PERMISSION,
    mesh::discovery_chain::{Chain, Overrides, ServiceId},
    mesh::traffic::FlowEnd,
    peering::{ANNOUNCED_ADDRESS, PeerRoute, announced_address, is_outbound_only},
    tenancy::DEFAULT,
};
use state::{
    exports::MeshExport,
    query::{PeeringList, shared_ca::SharedCa},
};

use super::{
    builder::Builder,
    chain::ChainOptions,
    clusters::UpstreamOptions,
    export_ports::{self, STAT_PREFIX},
    gateway::{self, NamedChains},
    names, peer_limits,
    proxy_ref::LocalProxy,
    tunnels,
};
use crate::plan::{
    ClientCertHeader, Cluster, Direction, Discovery, Endpoint, Endpoints, EndpointsQuery,
    FilterChain, Forwarding, Health, Identity, Protocol, Transport, local_end,
};

/// A destination to which TLS passes through, under a cluster that is named after its server name.
struct Passthrough {
    server_name: Str,
    cluster: Str,
    is_tunnelled: bool,
}

impl Passthrough {
    fn add_to(
        &self,
        builder: &mut Builder<'_>,
        chains: &mut NamedChains,
        prefix: &str,
        name: &str,
    ) {
        let forwarding = Forwarding::Tcp { cluster: self.cluster.clone(), idle_timeout: None };
        let chain = FilterChain::plaintext(names::stat_prefix(prefix, name), forwarding);
        chains.add(builder, &self.server_name, chain);
    }
}

pub(super) fn plan(builder: &mut Builder<'_>, proxy: &LocalProxy) {
    let service = &proxy.service;
    if !allows(builder, Resource::Mesh, Read) {
        // Without a listener, the gateway's check fails and peers avoid it.
        return builder.warn(format!(
            "the gateway opens {NO_LISTENER_PERMISSION} mesh:read, and mesh:write to serve HTTP \
             services"
        ));
    }

    let announced = service.proxy.config.get(ANNOUNCED_ADDRESS);
    if announced.is_some() && announced_address(service).is_none() {
        builder.warn(format!("{ANNOUNCED_ADDRESS} has no effect: set it to HOST:PORT"));
    }

    let binds = gateway::binds(builder, service);
    if let Some(reason) = tunnels::closed_reason(builder, service) {
        let closed = FilterChain::plaintext("mesh_gateway".into(), Forwarding::Closed { reason });
        for bind in binds {
            let chains = vec![closed.clone()];
            gateway::add_listener(builder, service, bind, Direction::Unspecified, chains);
        }
        return;
    }

    // Add the clusters once. The listeners of all bind addresses share them.
    let mut exports = BTreeMap::new();
    let mut shared = SharedCa::read_all(builder.reader);
    // Only the local roots verify the local trust domain.
    shared.retain(|ca| !ca.is_local);
    for export in builder.reader.exports(&builder.plan.tenancy.partition.clone()).in_mesh() {
        add_export(builder, &export, &shared, &mut exports);
    }
    let may_sign = allows(builder, Resource::Mesh, Write);
    let tunnel_bind = tunnels::add(builder, proxy, &binds, &mut exports, may_sign);
    let (tunnelled, imports): (Vec<_>, Vec<_>) =
        imports(builder, service).into_iter().partition(|to| to.is_tunnelled);
    let (servers, peer_servers) = control_plane(builder, service);
    let exports = if is_outbound_only(service) {
        NamedChains::default()
    } else {
        NamedChains::union(exports.into_values())
    };
    let has_lan = binds.iter().any(|bind| &*bind.name == "lan");
    for bind in binds {
        let mut chains = exports.clone();
        if let Some(servers) = &servers {
            let name = format!("{}.{}", bind.name, builder.plan.datacenter);
            servers.add_to(builder, &mut chains, "mesh_gateway_local_peering_server.", &name);
        }
        // Only local proxies and servers call peers through the gateway, and they dial its LAN
        // address. A separate WAN listener therefore does not forward to peers.
        if !(has_lan && &*bind.name == "wan") {
            for to in &peer_servers {
                let prefix = "mesh_gateway_remote_peering_servers.";
                to.add_to(builder, &mut chains, prefix, &to.server_name);
            }
            for to in &imports {
                to.add_to(builder, &mut chains, "mesh_gateway_local.", &bind.name);
            }
        }
        gateway::add_listener(builder, service, bind, Direction::Unspecified, chains.into_vec());
    }
    if let Some(bind) = tunnel_bind {
        let mut chains = NamedChains::default();
        for to in &tunnelled {
            to.add_to(builder, &mut chains, "mesh_gateway_local.", &bind.name);
        }
        gateway::add_listener(builder, service, bind, Direction::Unspecified, chains.into_vec());
    }
}

fn allows(builder: &Builder<'_>, resource: Resource, access: Access) -> bool {
    let partition = Tenancy::of_partition(&builder.plan.tenancy.partition);
    builder.reader.missing_permission(&Permission::unnamed(resource, access, &partition)).is_none()
}

/// Adds the filter chains for each peer of an export that has sent its CA roots.
fn add_export(
    builder: &mut Builder<'_>,
    export: &MeshExport,
    shared: &[SharedCa],
    by_peer: &mut BTreeMap<PeerName, NamedChains>,
) {
    let partition = builder.plan.tenancy.partition.clone();
    let mut peers = export.peers.clone();
    peers.retain(|peer| builder.peer_bundle(&partition, peer).is_ok());
    if peers.is_empty() {
        return;
    }
    let tenancy = Tenancy { partition, namespace: export.service.namespace.clone() };
    let id = ServiceId { tenancy, name: export.service.name.clone() };
    let compiled = match builder.compile(&id, Overrides::default()) {
        Ok(chain) => chain,
        Err(error) => return builder.warn(format!("export {id} is not forwarded: {error}")),
    };
    let (identity, mut forwarding) = match check_permissions(builder, &id, &compiled) {
        Ok(identity) => (identity.clone(), add_forwarding(builder, &id, &compiled, identity)),
        // A closed chain shows in the gateway's health, and so in the health that peers import.
        Err(needed) => {
            let reason =
                format!("export {id} is not forwarded: the gateway's token needs {needed}");
            (None, Forwarding::Closed { reason })
        }
    };
    // A TCP export passes the ClientHello through, so its sidecars select the port.
    let ports = identity.as_ref().map(|it| export_ports::add(builder, &id, it, &mut forwarding));
    let prefix = gateway::stat_prefix(builder, STAT_PREFIX, &id.tenancy, &id.name);
    builder.count_calls(|it| &mut it.chains, &prefix, local_end(&id.tenancy, &id.name));
    for peer in peers {
        let chains = by_peer.entry(peer.clone()).or_default();
        let domain = &builder.plan.trust.local.trust_domain;
        let server_name = peered_sni(&id.name, &id.tenancy, &peer, domain);
        let mut chain = FilterChain::plaintext(prefix.clone(), forwarding.clone());
        peer_limits::limit(builder, &peer, &mut chain);
        if let Some(identity) = identity.clone() {
            let mut callers = rivals(builder, &compiled, &peer, shared);
            callers.insert(peer);
            chain.tls = Some(builder.mutual_tls(identity, callers));
        }
        let for_peer = |port: &FilterChain| FilterChain {
            port: port.port.clone(),
            stat_prefix: port.stat_prefix.clone(),
            forwarding: port.forwarding.clone(),
            ..chain.clone()
        };
        let ports: Vec<FilterChain> = ports.iter().flatten().map(for_peer).collect();
        chains.add_all(builder, &server_name, std::iter::once(chain).chain(ports).collect());
    }
}

/// Returns the peers in the trust domain of `peer` that the sidecars behind `chain` accept.
///
/// Those sidecars believe the URI that the gateway forwards. It must therefore trust only the roots
/// that these peers have in common, as a sidecar does, or one could sign the other's identities.
fn rivals(
    builder: &Builder<'_>,
    chain: &Chain,
    peer: &PeerName,
    shared: &[SharedCa],
) -> BTreeSet<PeerName> {
    let partition = &builder.plan.tenancy.partition;
    let has = |ca: &SharedCa, peer: &PeerName| {
        ca.peers.iter().any(|(it, _)| it.partition == *partition && it.peer_name == *peer)
    };
    let Some(ca) = shared.iter().find(|ca| has(ca, peer)) else { return BTreeSet::new() };
    let consumers = chain.targets.values().filter(|it| it.peer.is_local()).flat_map(|target| {
        let tenancy = Tenancy { partition: partition.clone(), namespace: target.namespace.clone() };
        builder.reader.consumer_peers(&ServiceId { tenancy, name: target.service.clone() })
    });
    consumers.filter(|consumer| has(ca, consumer)).collect()
}

/// Returns the identity with which the gateway terminates an export's TLS, if it does. The error is
/// a permission without which no call can succeed.
fn check_permissions(
    builder: &mut Builder<'_>,
    id: &ServiceId,
    chain: &Chain,
) -> Result<Option<Identity>, &'static str> {
    const READ: &str = "service:read on the services behind it, also in other namespaces";
    let partition = &id.tenancy.partition;
    let local =
        chain.targets.values().filter(|it| it.peer.is_local() && it.partition == *partition);
    let (readable, hidden): (Vec<_>, Vec<_>) = local.partition(|target| {
        let tenancy = Tenancy { partition: partition.clone(), namespace: target.namespace.clone() };
        builder.may_read(&tenancy, &target.service)
    });
    match (readable.is_empty(), hidden.is_empty()) {
        (_, true) => {}
        (true, false) => return Err(READ),
        (false, false) => builder
            .warn(format!("some calls to export {id} fail: the gateway's token needs {READ}")),
    }

    // TCP passes through encrypted. To route HTTP, the gateway needs its own certificate.
    if !Protocol::from(&chain.protocol).is_http() {
        return Ok(None);
    }
    let identity = Identity::MeshGateway { partition: partition.clone() };
    allows(builder, Resource::Mesh, Write).then_some(Some(identity)).ok_or("mesh:write")
}

/// Adds the clusters of an export, and returns the forwarding to them.
fn add_forwarding(
    builder: &mut Builder<'_>,
    id: &ServiceId,
    chain: &Chain,
    identity: Option<Identity>,
) -> Forwarding {
    let options = ChainOptions {
        identity,
        prefix: "exported~",
        route_name: names::qualified(&id.tenancy, &id.name).into(),
        is_local_only: true,
        settings: UpstreamOptions {
            limits: gateway::limits(builder),
            ..UpstreamOptions::default()
        },
    };
    let mut forwarding = builder.add_chain(chain, &options);
    if let Forwarding::Http(http) = &mut forwarding {
        http.client_cert_header = ClientCertHeader::SanitizeSet;
    }
    forwarding
}

/// Adds a cluster for each imported service, which sidecars in `local` mode reach.
fn imports(builder: &mut Builder<'_>, service: &NodeService) -> Vec<Passthrough> {
    let partition = builder.plan.tenancy.partition.clone();
    let rows = builder.reader.query_unfiltered(&PeeringList { partition: partition.clone() });
    let mut peers: Vec<_> = rows
        .iter()
        .filter_map(|row| Some((row, builder.peer_bundle(&partition, &row.peering.name).ok()?)))
        .collect();
    // Roots are public, so any peer can enter another's trust domain. A contested server name
    // belongs to the peer that was there first.
    peers.sort_by_key(|(_, bundle)| bundle.create_index);
    let mut owners: BTreeMap<String, &PeerName> = BTreeMap::new();
    let site_names = tunnels::SiteNames::read(builder);
    let sites = builder.plan.tunnels.iter().flat_map(|tunnels| &tunnels.sites);
    let sites: BTreeSet<PeerName> = sites.map(|site| site.name.clone()).collect();
    let mut imports = Vec::new();
    for (row, bundle) in peers {
        let peer = &row.peering.name;
        let suffix = format!(".external.{}", bundle.trust_domain).to_ascii_lowercase();
        let scope = Scope::peer(&partition, peer);
        let accepts_tunnel = row.is_tunnelled() && sites.contains(peer);

        // Accept only server names in the peer's trust domain, so that the peer cannot attract the
        // traffic of another cluster.
        let mut services = BTreeMap::new();
        let mut rejected = BTreeSet::new();
        for instance in builder.reader.imported_mesh_instances(&scope) {
            let meta = instance.connect.peer_meta.as_ref();
            let Some(sni) = meta.and_then(|meta| meta.sni.first()) else { continue };
            let name = if instance.connect.native {
                instance.service.clone()
            } else {
                instance.proxy.destination_service_name.clone()
            };
            let sni = sni.to_ascii_lowercase();
            if sni.ends_with(&suffix) && gateway::is_exact_server_name(&sni) {
                services.entry(sni).or_insert_with(|| (instance.namespace.clone(), name));
            } else {
                rejected.insert(name);
            }
        }
        if let Some(first) = rejected.first() {
            builder.warn(format!(
                "{} of the services of peer {peer} are not forwarded, such as {first:?}: their \
                 server names are invalid or outside the peer's trust domain",
                rejected.len()
            ));
        }
        for (sni, (namespace, name)) in services {
            if site_names.contains(&sni) {
                builder.warn(format!(
                    "services of peer {peer} are not forwarded: an outbound-only peer of the \
                     default partition uses their trust domain"
                ));
                continue;
            }
            let owner = *owners.entry(sni.clone()).or_insert(peer);
            if owner != peer {
                builder.warn(format!(
                    "services of peer {peer} are not forwarded: peer {owner} used their trust \
                     domain and server names first; if the two share a CA, they must name this \
                     cluster differently"
                ));
                continue;
            }
            let description = format!("{name} at peer {peer}");
            let imported = FlowEnd::new(peer, &partition, &namespace, &name);
            let (discovery, transport) = if accepts_tunnel {
                (Discovery::Static(Endpoints::default()), Transport::Tunnel(row.peering.id.clone()))
            } else if row.is_tunnelled() {
                // The site still owns the name, so that no other peer can open a way to it.
                continue;
            } else {
                let scope = scope.clone();
                let filter = Str::default();
                let query =
                    EndpointsQuery::Connect { scope, namespace, name, filter, only_passing: false };
                (Discovery::Query(query), transport_to_peers(service))
            };
            let cluster = gateway::cluster_over(transport, service, &description, discovery);
            let passthrough = add_passthrough(builder, &sni, cluster);
            builder.count_calls(|it| &mut it.clusters, &passthrough.cluster, imported);
            imports.push(passthrough);
        }
    }
    imports
}

/// Adds the clusters of the local servers and of the servers that they dial.
fn control_plane(
    builder: &mut Builder<'_>,
    service: &NodeService,
) -> (Option<Passthrough>, Vec<Passthrough>) {
    if &*builder.plan.tenancy.partition != DEFAULT || !builder.reader.peers_through_gateways() {
        return (None, Vec::new());
    }
    let datacenter = &builder.plan.datacenter;
    let domain = &builder.plan.trust.local.trust_domain;
    let name = format!("server.{datacenter}.peering.{domain}").to_ascii_lowercase();
    let discovery = Discovery::Query(EndpointsQuery::Servers);
    let servers = gateway::cluster(service, "the local servers", discovery);
    let servers = (!is_outbound_only(service)).then(|| add_passthrough(builder, &name, servers));
    if !allows(builder, Resource::Peering, Read) {
        builder.warn(
            "the servers cannot dial peers through this gateway: its token needs peering:read"
                .to_owned(),
        );
        return (servers, Vec::new());
    }
    let mut peer_servers = Vec::new();
    for PeerRoute { server_name, addresses } in builder.reader.peer_routes() {
        let endpoints: BTreeSet<Endpoint> =
            addresses.iter().filter_map(|it| endpoint(it)).collect();
        if !endpoints.is_empty() {
            let endpoints = Endpoints::new(endpoints.into_iter().collect(), None);
            let transport = transport_to_peers(service);
            let discovery = Discovery::Static(endpoints);
            let cluster = gateway::cluster_over(transport, service, &server_name, discovery);
            peer_servers.push(add_passthrough(builder, &server_name, cluster));
        }
    }
    (servers, peer_servers)
}

fn add_passthrough(builder: &mut Builder<'_>, server_name: &str, cluster: Cluster) -> Passthrough {
    let cluster = Cluster { limits: gateway::limits(builder), ..cluster };
    Passthrough {
        server_name: server_name.into(),
        is_tunnelled: matches!(cluster.transport, Transport::Tunnel(_)),
        cluster: builder.add_cluster(server_name, cluster),
    }
}

/// Returns the transport of the clusters that lead to a peer's own addresses.
fn transport_to_peers(service: &NodeService) -> Transport {
    if is_outbound_only(service) { Transport::ForwardProxy } else { Transport::Direct }
}

fn endpoint(address: &str) -> Option<Endpoint> {
    let to = gateway::parse_address(address)?;
    let health = Health::Healthy;
    Some(Endpoint { address: to.address, port: to.port, weight: 1, health, locality: None })
}
