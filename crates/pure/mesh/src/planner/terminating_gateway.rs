//! The plan of a terminating gateway, which acts as the sidecar of each service that is linked to
//! it: it presents the service's certificate and enforces its intentions.

use std::collections::BTreeMap;

use model::{
    GatewayService, NodeService, ServiceKind, Str,
    config_entry::{Destination, Entries, ServiceResolver, Subset},
    connect::{peered_sni, service_sni},
    intention::Service,
    mesh::discovery_chain::{ChainNode, ChainTarget, Overrides, ServiceId},
};
use state::query::GatewayServices;

use super::{
    builder::Builder,
    gateway::{self, NamedChains},
    names,
    proxy_ref::LocalProxy,
};
use crate::plan::{
    Cluster, Direction, Discovery, Endpoint, Endpoints, EndpointsQuery, FilterChain, Forwarding,
    Health, Identity, Protocol, Route, UpstreamTls,
};

/// A service behind the gateway.
struct Linked<'a> {
    gateway: &'a NodeService,
    link: &'a GatewayService,
    service: Service,
    protocol: Protocol,
    resolver: Option<&'a ServiceResolver>,
}

/// The local server name whose filter chain also serves a peer's server name.
///
/// If several services claim one name, the derived order decides: the export's primary target wins,
/// and otherwise the first by `local_name`.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Claim {
    is_indirect: bool,
    local_name: String,
}

pub(super) fn plan(builder: &mut Builder<'_>, LocalProxy { service: gateway, .. }: &LocalProxy) {
    let reader = builder.reader;
    let plan = &builder.plan;
    let query = GatewayServices { tenancy: plan.tenancy.clone(), gateway: plan.service.clone() };
    let mut links = reader.query_unfiltered(&query);
    links.retain(|link| link.gateway_kind == ServiceKind::TerminatingGateway);
    if links.is_empty() {
        builder.warn(format!(
            "no service is linked to the gateway: write a terminating-gateway config entry named \
             {:?}",
            query.gateway
        ));
    }
    let mut chains = NamedChains::default();
    let mut claims = BTreeMap::new();
    for link in &links {
        let ServiceId { tenancy, name } = link.service.clone().into();
        let service = Service { name, tenancy };
        let required = Identity::Service(service.clone()).required_permission();
        if reader.missing_permission(&required).is_some() {
            // The warning must not reveal the name of a service that only a wildcard links.
            let name = if link.from_wildcard { "a service that * links" } else { &*service.name };
            builder.warn(format!(
                "{name} is not served: the gateway's token needs service:write on it"
            ));
            continue;
        }
        let defaults = reader.service_defaults(&service.tenancy, &service.name);
        let own = defaults.map(|it| it.protocol.clone()).filter(|protocol| !protocol.is_empty());
        let global = || reader.proxy_defaults(&service.tenancy.partition).map(|it| it.protocol());
        let protocol = Protocol::from(&own.or_else(global).unwrap_or_default());
        let resolver = reader.service_resolver(&service.tenancy, &service.name);
        let linked = Linked { gateway, link, service, protocol, resolver };
        if let Some(destination) = defaults.and_then(|it| it.destination.as_ref()) {
            linked.add_destination(builder, destination, &mut chains);
        }
        linked.add_instances(builder, &mut chains);
        linked.claim_exports(builder, &mut claims);
    }

    // Peers use their own server names, each of which gets a copy of the local filter chain.
    for (server_name, Claim { local_name, .. }) in claims {
        if let Some(chain) = chains.get(&local_name).cloned() {
            chains.add(builder, &server_name, chain);
        }
    }
    let chains = chains.into_vec();
    for bind in gateway::binds(builder, gateway) {
        gateway::add_listener(builder, gateway, bind, Direction::Inbound, chains.clone());
    }
}

impl Linked<'_> {
    fn server_name(&self, builder: &Builder<'_>, subset: &str) -> String {
        let name = service_sni(&builder.service_id(&self.service.tenancy, &self.service.name));
        if subset.is_empty() { name } else { format!("{subset}.{name}") }
    }

    /// Adds a filter chain for all instances in the catalog, and one for each subset.
    fn add_instances(&self, builder: &mut Builder<'_>, chains: &mut NamedChains) {
        let Service { name, tenancy } = &self.service;
        let subsets = self.resolver.iter().flat_map(|resolver| resolver.subsets.clone());
        for (subset, Subset { filter, only_passing }) in
            std::iter::once(Default::default()).chain(subsets)
        {
            let tenancy = tenancy.clone();
            let name = name.clone();
            let query = EndpointsQuery::Service { tenancy, name, filter, only_passing };
            let server_name = self.server_name(builder, &subset);
            let rewrites_host = self.link.auto_host_rewrite;
            let chain = self.chain(builder, &server_name, Discovery::Query(query), rewrites_host);
            chains.add(builder, &server_name, chain);
        }
    }

    fn add_destination(
        &self,
        builder: &mut Builder<'_>,
        Destination { addresses, port }: &Destination,
        chains: &mut NamedChains,
    ) {
        let id = builder.service_id(&self.service.tenancy, &self.service.name);
        let Ok(port) = u16::try_from(*port) else { return };
        for address in addresses {
            let only = Endpoint {
                address: address.clone(),
                port,
                weight: 1,
                health: Health::Healthy,
                locality: None,
            };
            let discovery = Discovery::Static(Endpoints::new(vec![only].into(), None));
            let server_name = names::destination(&id, address);
            let chain = self.chain(builder, &server_name, discovery, false);
            chains.add(builder, &server_name, chain);
        }
    }

    /// Adds a cluster, and returns the filter chain that leads to it.
    fn chain(
        &self,
        builder: &mut Builder<'_>,
        cluster_name: &str,
        discovery: Discovery,
        rewrites_host: bool,
    ) -> FilterChain {
        let Service { name, tenancy } = &self.service;
        let load_balancer = self.resolver.and_then(|it| it.load_balancer.clone());
        let hash_policies = load_balancer.iter().flat_map(|it| it.hash_policies.clone()).collect();
        let cluster = Cluster {
            protocol: self.protocol,
            tls: self.originated_tls(builder),
            load_balancer,
            limits: gateway::limits(builder),
            ..gateway::cluster(self.gateway, &names::qualified(tenancy, name), discovery)
        };
        let cluster = builder.add_cluster(cluster_name, cluster);
        let timeout = self.resolver.and_then(|it| it.request_timeout.to_std());
        let timeout = timeout.filter(|timeout| !timeout.is_zero());
        let route =
            Route { rewrites_host, timeout, hash_policies, ..Route::to_cluster(cluster.clone()) };
        let mut forwarding = builder.forwarding(self.protocol, &cluster, vec![route]);
        if let Forwarding::Http(http) = &mut forwarding {
            http.client_cert_header = builder.client_cert_header();
            http.normalization = builder.normalization();
        }
        FilterChain {
            tls: Some(builder.inbound_tls(&self.service)),
            authorization: Some(builder.authorization(&self.service)),
            ..FilterChain::plaintext(
                gateway::stat_prefix(builder, "upstream.", tenancy, name),
                forwarding,
            )
        }
    }

    fn originated_tls(&self, builder: &mut Builder<'_>) -> Option<UpstreamTls> {
        let GatewayService { ca_file, cert_file, key_file, sni, .. } = self.link.clone();
        let name = if self.link.from_wildcard { "*" } else { &*self.service.name };
        match (ca_file.is_empty(), sni.is_empty()) {
            (true, false) => builder.warn(format!(
                "SNI of {name:?} has no effect, and its traffic is not encrypted: set CAFile"
            )),
            (false, true) => builder
                .warn(format!("{name:?} may present any certificate from its CAFile: set SNI")),
            (true, true) | (false, false) => {}
        }
        (!ca_file.is_empty()).then_some(UpstreamTls::Files { ca_file, cert_file, key_file, sni })
    }

    /// Claims the server names under which peers reach the service. They arrive unchanged if a mesh
    /// gateway passes TLS through, or if there is none.
    fn claim_exports(&self, builder: &Builder<'_>, claims: &mut BTreeMap<Str, Claim>) {
        let Service { name, tenancy } = &self.service;
        let is_own = |target: &&ChainTarget| {
            target.peer.is_local()
                && target.partition == tenancy.partition
                && target.namespace == tenancy.namespace
                && target.service.matches_ascii(name)
        };
        let own = ServiceId { tenancy: tenancy.clone(), name: name.clone() };
        for export in builder.reader.exports_reaching(&own) {
            let mut id = ServiceId { name: export.service.name, ..own.clone() };
            id.tenancy.namespace = export.service.namespace;
            let Ok(chain) = builder.compile(&id, Overrides::default()) else { continue };
            // Find the export's primary target. For a router, that is the target of its last route,
            // which is the default. A splitter has no primary target.
            let start = match chain.nodes.get(&chain.start_node) {
                Some(ChainNode::Router { routes, .. }) => {
                    routes.last().and_then(|route| chain.nodes.get(&route.next_node))
                }
                node => node,
            };
            let primary = match start {
                Some(ChainNode::Resolver { resolver, .. }) => chain.targets.get(&resolver.target),
                _ => None,
            };
            let primary = primary.filter(is_own);
            let Some(target) = primary.or_else(|| chain.targets.values().find(is_own)) else {
                continue;
            };
            for peer in &export.peers {
                let domain = &builder.plan.trust.local.trust_domain;
                let server_name = peered_sni(&id.name, &id.tenancy, peer, domain);
                let local_name = self.server_name(builder, &target.service_subset);
                let claim = Claim { is_indirect: primary.is_none(), local_name };
                let server_name = Str::from(server_name.to_ascii_lowercase());
                if claims.get(&server_name).is_none_or(|other| claim < *other) {
                    claims.insert(server_name, claim);
                }
            }
        }
    }
}
