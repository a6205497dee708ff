//! A peer's limits in the plans of gateways and sidecars, and what older readers get instead.

use mesh::{
    consul_agent::MeshServices,
    plan::{FilterChain, Plan},
};
use serde_json::{Value, json};
use state::query::Query;

use crate::{
    cluster::Cluster,
    default_intention::DenyingServer,
    gateway_fixture::{chain, export, plan, register_gateway, set_protocol},
    sidecar,
};

/// Returns a cluster with a gateway, which exports `web` to `west` and `north`.
fn exporter() -> Cluster {
    let mut cluster = sidecar::with_proxy(json!({}));
    register_gateway(&mut cluster, "mesh-gateway", &json!({}));
    cluster.add_peer("west", "west.consul");
    cluster.add_peer("north", "north.consul");
    export(&mut cluster, &["web"], &["west", "north"]);
    cluster
}

fn limit_west(cluster: &mut Cluster, mut terms: Value) {
    terms["Partition"] = json!("default");
    terms["Name"] = json!("west");
    cluster.apply(&json!({"PeeringTermsPut": {"terms": terms, "cas": null}}));
}

fn server_name(peer: &str) -> String {
    format!("web.default.default.{peer}.external.home.consul")
}

/// Returns the encoding of a chain, which must decode to the same chain.
fn encode(chain: &FilterChain) -> Value {
    let encoded = json!(chain);
    assert_eq!(serde_json::from_value::<FilterChain>(encoded.clone()).unwrap(), *chain);
    encoded
}

fn public_chain(plan: &Plan) -> &FilterChain {
    &plan.listeners[0].filter_chains[0]
}

#[test]
fn gateway_limits_one_peer_and_is_closed_to_it_where_the_rate_is_unknown() {
    let mut cluster = exporter();
    let before = plan(&cluster);
    limit_west(&mut cluster, json!({"MaxConnections": 3}));
    let encoded = encode(chain(&plan(&cluster), &server_name("west")));
    assert!(encoded["MaxConnections"] == 3 && encoded["Forwarding"].get("Tcp").is_some());

    limit_west(&mut cluster, json!({"MaxConnections": 3, "MaxRate": 5}));
    let after = plan(&cluster);
    let west = chain(&after, &server_name("west"));
    assert_eq!((west.max_connections, west.max_rate), (Some(3), Some(5)));
    let encoded = encode(west);
    assert!(encoded["Forwarding"].get("Closed").is_some(), "{encoded}");
    assert_eq!(encoded.get("ProtectedForwarding"), None, "0.4.0 would use it");
    assert_eq!(chain(&after, &server_name("north")), chain(&before, &server_name("north")));

    let for_consul = MeshServices::Exported.run(&cluster.reader(), &DenyingServer);
    assert_eq!(json!(for_consul), json!([["north", "web"]]));
}

#[test]
fn sidecar_of_a_tcp_export_requires_a_limited_peers_own_name() {
    let mut cluster = exporter();
    let unlimited = sidecar::plan(&cluster);
    assert!(public_chain(&unlimited).required_names.is_empty());
    limit_west(&mut cluster, json!({"MaxConnections": 3}));
    let found = sidecar::plan(&cluster);
    let public = public_chain(&found);
    for (caller, name, is_denied) in [
        ("west", server_name("west").to_uppercase(), false),
        ("WEST", server_name("north"), true),
        ("west", server_name("north-west"), true),
        ("west", String::new(), true),
        ("north", server_name("west"), false),
        ("home", String::new(), false),
    ] {
        let uri = format!("spiffe://{caller}.consul/ns/default/dc/dc1/svc/api");
        let denies = public.required_names.iter().any(|it| it.denies(&uri, &name));
        assert_eq!(denies, is_denied, "{caller} as {name}");
    }
    let other_partition = "spiffe://west.consul/ap/team/ns/default/dc/dc1/svc/api";
    assert!(!public.required_names[0].denies(other_partition, &server_name("team")));
    assert_eq!(public.tls, public_chain(&unlimited).tls);
    assert_eq!(encode(public)["Tls"]["Mutual"]["peers"], json!(["north"]), "for 0.4.0");

    set_protocol(&mut cluster, "web", "http");
    assert!(public_chain(&sidecar::plan(&cluster)).required_names.is_empty());
}

#[test]
fn each_member_has_the_limits_of_its_group_unless_it_has_its_own() {
    let mut cluster = exporter();
    export(&mut cluster, &["web"], &["group:shops"]);
    for name in ["west", "north"] {
        let member = json!({"partition": "default", "name": name, "group": "shops"});
        cluster.apply(&json!({"PeerGroupPut": member}));
    }
    let terms = json!({"Partition": "default", "Name": "group:shops", "MaxRate": 5});
    cluster.apply(&json!({"PeeringTermsPut": {"terms": terms}}));
    limit_west(&mut cluster, json!({"MaxRate": 9}));
    let planned = plan(&cluster);
    let rates = ["west", "north"].map(|peer| chain(&planned, &server_name(peer)).max_rate);
    assert_eq!(rates, [Some(9), Some(5)]);
}
