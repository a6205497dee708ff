//! Test fixture: a sidecar's plan, and views of what it renders to.

use std::{sync::Arc, time::Duration};

use mesh::{
    BindAddress, DefaultPolicy, HostPort, Rule, Trust,
    plan::{
        Authorization, ChainMatch, Cluster, Direction, Discovery, DownstreamTls, Endpoint,
        Endpoints, EndpointsQuery, FilterChain, Forwarding, Health, Http, Identity, Leaf, Listener,
        Plan, Protocol, ProxyKind, Route, Update, UpstreamTls,
    },
};
use model::{Secret, Tenancy, intention::Service, peering::TrustBundle};
use serde_json::{Value, from_value};
use xds::{
    Changes, Renderer, ResourceType,
    proto::{self, Any, Message},
};

pub(crate) const LISTENER: &str = "public_listener:127.0.0.1:21000";

/// Returns a new self-signed certificate as PEM.
pub(crate) fn root() -> String {
    rcgen::generate_simple_self_signed([]).unwrap().cert.pem()
}

pub(crate) fn bundle(
    peer: &str,
    domain: &str,
    partition: &str,
    roots: &[&str],
) -> Arc<TrustBundle> {
    Arc::new(TrustBundle {
        trust_domain: domain.into(),
        peer_name: peer.into(),
        exported_partition: partition.into(),
        root_pems: roots.iter().map(|root| (*root).to_owned()).collect(),
        ..TrustBundle::default()
    })
}

pub(crate) fn identity() -> Identity {
    Identity::Service(Service::in_default_tenancy("api"))
}

pub(crate) fn leaf(key: &str) -> (Identity, Option<Arc<Leaf>>) {
    let leaf = Leaf { chain_pem: "chain".into(), key_pem: Secret::new(key.into()) };
    (identity(), Some(Arc::new(leaf)))
}

pub(crate) fn rule(source: Value) -> Rule {
    Rule {
        jwt: None,
        destination: "api".into(),
        tenancy: Default::default(),
        source: from_value(source).unwrap(),
    }
}

pub(crate) fn query(name: &str) -> EndpointsQuery {
    let tenancy = Tenancy::default();
    let name = name.into();
    EndpointsQuery::Service { tenancy, name, filter: "".into(), only_passing: false }
}

pub(crate) fn endpoints(name: &str, addresses: &[&str]) -> (EndpointsQuery, Arc<Endpoints>) {
    let endpoint = |address: &&str| Endpoint {
        address: (*address).into(),
        port: 21000,
        weight: 1,
        health: Health::Healthy,
        locality: None,
    };
    let endpoints = addresses.iter().map(endpoint).collect();
    (query(name), Arc::new(Endpoints::new(endpoints, None)))
}

pub(crate) fn upstream(name: &str) -> Cluster {
    let tls = UpstreamTls::Mutual {
        identity: identity(),
        peer: "".into(),
        sni: name.into(),
        spiffe_ids: vec![format!("spiffe://home.consul/ns/default/dc/dc1/svc/{name}").into()],
    };
    Cluster { tls: Some(tls), ..Cluster::new(name.into(), Discovery::Query(query(name))) }
}

pub(crate) fn http(routes: Vec<Route>) -> Forwarding {
    Forwarding::Http(Box::new(Http::new(Protocol::Http, "routes".into(), "host".into(), routes)))
}

/// Returns the plan of a TCP sidecar without intentions, with the clusters `db` and `cache`.
pub(crate) fn plan() -> Plan {
    let chain = FilterChain {
        matching: ChainMatch::Any,
        tls: Some(DownstreamTls::Mutual { identity: identity(), peers: [].into() }),
        authorization: Some(Authorization {
            jwt_providers: Vec::new(),
            destination: Service::in_default_tenancy("api"),
            rules: Vec::new(),
            default: DefaultPolicy::Implied(true),
        }),
        stat_prefix: "public_listener".into(),
        max_connections: None,
        max_rate: None,
        required_names: Vec::new(),
        forwarding: Forwarding::Tcp { cluster: "db".into(), idle_timeout: None },
        port: None,
    };
    let listener = Listener {
        name: LISTENER.into(),
        address: BindAddress::Tcp(HostPort { address: "127.0.0.1".into(), port: 21000 }),
        direction: Direction::Inbound,
        filter_chains: vec![chain],
        handshake_timeout: Duration::from_secs(10),
        balances_connections: false,
    };
    Plan {
        kind: ProxyKind::Sidecar,
        service: "api".into(),
        tenancy: Tenancy::default(),
        datacenter: "dc1".into(),
        trust: Trust { local: bundle("", "home.consul", "", &[&root()]), ..Trust::default() },
        tls: Default::default(),
        listeners: vec![listener],
        clusters: ["db", "cache"].map(|name| (name.into(), upstream(name))).into(),
        access_logs: Default::default(),
        extensions: Vec::new(),
        destinations: None,
        tunnels: None,
        warnings: Vec::new(),
    }
}

pub(crate) fn chain(plan: &mut Plan) -> &mut FilterChain {
    &mut plan.listeners[0].filter_chains[0]
}

/// Lets the services of a peer call the public listener.
pub(crate) fn add_caller(plan: &mut Plan, bundle: Arc<TrustBundle>) {
    let Some(DownstreamTls::Mutual { peers, .. }) = &mut chain(plan).tls else { panic!() };
    peers.insert(bundle.peer_name.clone());
    plan.trust.peers.insert(bundle.peer_name.clone(), bundle);
}

pub(crate) fn with_plan(plan: &Plan) -> Update {
    Update { plan: Some(Arc::new(plan.clone())), ..Update::default() }
}

/// Renders a plan with all of its leaves.
pub(crate) fn render(plan: &Plan) -> Renderer {
    let leaves = plan.identities().into_iter().map(|id| (id.clone(), leaf("key").1)).collect();
    let mut renderer = Renderer::default();
    renderer.apply(&Update { leaves, ..with_plan(plan) });
    renderer
}

#[track_caller]
pub(crate) fn decode<M: Message + Default>(
    renderer: &Renderer,
    kind: ResourceType,
    name: &str,
) -> M {
    let resource = renderer.resources().get(kind, name);
    M::decode(&*resource.unwrap_or_else(|| panic!("no {name} in {renderer:#?}")).encoded).unwrap()
}

pub(crate) fn unpack<M: Message + Default>(any: Option<&Any>) -> M {
    M::decode(&*any.unwrap().value).unwrap()
}

/// Returns the rules of the only extension.
pub(crate) fn rbac(renderer: &Renderer) -> proto::Rbac {
    let names: Vec<_> = renderer.resources().of(ResourceType::Extension).keys().collect();
    let [name] = names[..] else { panic!("{names:?}") };
    let extension: proto::TypedExtensionConfig = decode(renderer, ResourceType::Extension, name);
    let config = extension.typed_config.as_ref();
    if name.starts_with("intentions/http/") {
        unpack::<proto::HttpRbac>(config).shadow_rules.unwrap()
    } else {
        unpack::<proto::NetworkRbac>(config).rules.unwrap()
    }
}

pub(crate) fn describe(changes: &Changes) -> Vec<String> {
    changes.iter().map(|(kind, name)| format!("{kind:?} {name}")).collect()
}

#[track_caller]
pub(crate) fn assert_warns(renderer: &Renderer, text: &str) {
    let warnings = renderer.warnings();
    assert!(warnings.iter().any(|warning| warning.contains(text)), "{text}: {warnings:#?}");
}
