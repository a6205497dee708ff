//! Parts of plans, for the service `api` in the trust domain `home.consul`.

use std::sync::Arc;
use std::time::Duration;

use mesh::plan::{
    Authorization, ChainMatch, Cluster, Direction, Discovery, DownstreamTls, Endpoint, Endpoints,
    FilterChain, Forwarding, Health, Http, Identity, Leaf, Listener, Plan, Protocol, ProxyKind,
    Route, Update, UpstreamTls,
};
use mesh::{ApplicationAddress, BindAddress, DefaultPolicy, HostPort, Rule, Trust};
use model::intention::Service;
use model::peering::TrustBundle;
use model::{Secret, Tenancy};
use product_tests::ports;
use serde_json::{Value, from_value};

use crate::test_ca::{TestCa, service_uri};

pub(super) const HOME: &str = "home.consul";
pub(super) const EAST: &str = "east.consul";

pub(super) fn api() -> Identity {
    Identity::Service(Service::in_default_tenancy("api"))
}

pub(super) fn gateway() -> Identity {
    Identity::MeshGateway { partition: "default".into() }
}

pub(super) fn bundle(peer: &str, domain: &str, roots: &[&str]) -> Arc<TrustBundle> {
    Arc::new(TrustBundle {
        trust_domain: domain.into(),
        peer_name: peer.into(),
        root_pems: roots.iter().map(|root| (*root).to_owned()).collect(),
        ..TrustBundle::default()
    })
}

pub(super) fn empty_plan(home: &TestCa, east: &TestCa) -> Plan {
    let peers = [("east".into(), bundle("east", EAST, &[&east.root_pem]))].into();
    Plan {
        kind: ProxyKind::Sidecar,
        service: "api".into(),
        tenancy: Tenancy::default(),
        datacenter: "dc1".into(),
        trust: Trust { local: bundle("", HOME, &[&home.root_pem]), peers, ..Trust::default() },
        tls: Default::default(),
        listeners: Vec::new(),
        clusters: [].into(),
        access_logs: Default::default(),
        extensions: Vec::new(),
        destinations: None,
        tunnels: None,
        warnings: Vec::new(),
    }
}

/// Returns an update with the plan, and new leaves for [`api`] and [`gateway`].
pub(super) fn update(plan: &Plan, ca: &TestCa) -> Update {
    let leaf = |uri: &str| {
        let (chain_pem, key) = ca.issue(&[uri]);
        Some(Arc::new(Leaf { chain_pem, key_pem: Secret::new(key) }))
    };
    let leaves = vec![
        (api(), leaf(&service_uri(HOME, "api"))),
        (gateway(), leaf(&format!("spiffe://{HOME}/gateway/mesh/dc/dc1"))),
    ];
    Update { plan: Some(Arc::new(plan.clone())), leaves, ..Update::default() }
}

pub(super) fn loopback(port: u16) -> HostPort {
    HostPort { address: "127.0.0.1".into(), port }
}

/// Adds a listener and returns its port.
pub(super) fn listen(plan: &mut Plan, name: &str, filter_chains: Vec<FilterChain>) -> u16 {
    let port = ports::free_port();
    plan.listeners.push(Listener {
        name: name.into(),
        address: BindAddress::Tcp(loopback(port)),
        direction: Direction::Unspecified,
        filter_chains,
        handshake_timeout: Duration::from_secs(30),
        balances_connections: false,
    });
    port
}

pub(super) fn tcp(cluster: &str) -> Forwarding {
    Forwarding::Tcp { cluster: cluster.into(), idle_timeout: None }
}

pub(super) fn http(cluster: &str, edit: impl FnOnce(&mut Http)) -> Forwarding {
    let routes = vec![Route::to_cluster(cluster.into())];
    let mut http = Http::new(Protocol::Http, cluster.into(), "host".into(), routes);
    edit(&mut http);
    Forwarding::Http(Box::new(http))
}

pub(super) fn chain(stat_prefix: &str, forwarding: Forwarding) -> FilterChain {
    FilterChain {
        matching: ChainMatch::Any,
        tls: None,
        authorization: None,
        stat_prefix: stat_prefix.into(),
        max_connections: None,
        max_rate: None,
        required_names: Vec::new(),
        forwarding,
        port: None,
    }
}

pub(super) fn mutual(identity: Identity) -> Option<DownstreamTls> {
    Some(DownstreamTls::Mutual { identity, peers: ["east".into()].into() })
}

pub(super) fn intentions(sources: Value) -> Option<Authorization> {
    let rule =
        |source| Rule { destination: "api".into(), tenancy: Default::default(), source, jwt: None };
    Some(Authorization {
        jwt_providers: Vec::new(),
        destination: Service::in_default_tenancy("api"),
        rules: from_value::<Vec<_>>(sources).unwrap().into_iter().map(rule).collect(),
        default: DefaultPolicy::Implied(false),
    })
}

pub(super) fn application(port: u16) -> Cluster {
    Cluster::new("app".into(), Discovery::Application(ApplicationAddress::Tcp(loopback(port))))
}

pub(super) fn endpoints(list: &[(&str, u16, Health)]) -> Endpoints {
    let endpoint = |&(address, port, health): &(&str, u16, Health)| Endpoint {
        address: address.into(),
        port,
        weight: 2,
        health,
        locality: None,
    };
    Endpoints::new(list.iter().map(endpoint).collect(), None)
}

pub(super) fn fixed(list: &[(&str, u16, Health)]) -> Cluster {
    Cluster::new("upstream".into(), Discovery::Static(endpoints(list)))
}

/// Returns a cluster that expects the service with `uri` on a loopback port.
pub(super) fn verified(port: u16, identity: Identity, peer: &str, uri: &str) -> Cluster {
    let spiffe_ids = vec![uri.into()];
    let tls = UpstreamTls::Mutual { identity, peer: peer.into(), sni: "api".into(), spiffe_ids };
    Cluster { tls: Some(tls), ..fixed(&[("127.0.0.1", port, Health::Healthy)]) }
}
