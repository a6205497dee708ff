//! The plan of a mesh gateway.

use std::time::Duration;

use mesh::plan::{
    ClientCertHeader, Discovery, DownstreamTls, Endpoints, EndpointsQuery, Forwarding, Identity,
    Plan, UpstreamError, UpstreamTls,
};
use serde_json::{Value, json};
use state::{Dependency, Envelope, FORMAT, RequestId};

use crate::{cluster::Cluster, gateway_fixture::*};

const KIND: &str = "mesh-gateway";
const LOCAL_SERVERS: &str = "server.dc1.peering.home.consul";
const PEER_SERVERS: &str = "server.dc2.peering.far.consul";

fn exported(service: &str, peer: &str) -> String {
    format!("{service}.default.default.{peer}.external.home.consul")
}

/// Returns one service of a `ReplaceImported` command.
fn import(name: &str, sni: &str, status: &str) -> Value {
    let mut service = sidecar(name);
    service["Connect"] =
        json!({"PeerMeta": {"SNI": [sni], "SpiffeID": ["spiffe://east.consul/x"]}});
    let id = service["ID"].clone();
    let check = json!({"Node": "far", "CheckID": id, "ServiceID": id, "Status": status});
    let node = json!({"Node": "far", "Address": "192.0.2.1", "Datacenter": "dc2"});
    json!({"name": id, "instances": [{"Node": node, "Service": service, "Checks": [check]}]})
}

fn replace_imported(epoch: u64, services: &[Value]) -> Value {
    json!({"ReplaceImported": {"id": "east", "epoch": epoch, "services": services}})
}

fn peer_through_gateways(cluster: &mut Cluster) {
    let entry = json!({"Kind": "mesh", "Peering": {"PeerThroughMeshGateways": true}});
    cluster.write_config_entry(&entry);
    let route = model::peering::PeerRoute::new(
        PEER_SERVERS,
        &["gw.example:443".into(), "[2001:db8::1]:8443".into()],
    );
    cluster.apply(&json!({"PeeringRoute": {"id": "exchange", "route": route}}));
}

#[test]
fn listens_once_on_each_default_tagged_and_explicit_address() {
    let mut cluster = cluster_with(KIND);
    assert_eq!(listener_names(&plan(&cluster)), ["default:10.0.0.5:8443"]);
    let tagged = json!({
        "lan": {"Address": "10.0.0.5", "Port": 8443}, "wan": {"Address": "192.0.2.5", "Port": 443},
        "named": {"Address": "gw.example", "Port": 443},
    });
    let mut register = |config: Value| {
        let fields = json!({"TaggedAddresses": tagged, "Proxy": {"Config": config}});
        register_gateway(&mut cluster, KIND, &fields);
        plan(&cluster)
    };
    let found = register(json!({"envoy_gateway_bind_tagged_addresses": true}));
    assert_eq!(listener_names(&found), ["default:10.0.0.5:8443", "wan:192.0.2.5:443"]);
    assert!(warns(&found, "gw.example:443"));
    let found = register(json!({
        "envoy_mesh_gateway_no_default_bind": "true",
        "envoy_gateway_bind_addresses": [{"a": [{"address": "::", "port": 1}]}, {"b": {"Port": "2"}}],
    }));
    assert_eq!(listener_names(&found), ["a::::1", "b:0.0.0.0:2"]);
    assert!(warns(&register(json!({"envoy_gateway_no_default_bind": true})), "no address"));
}

#[test]
fn passes_tcp_through_for_exports_only() {
    let mut cluster = cluster_with(KIND);
    for service in ["Db", "private", "a*b"] {
        cluster.register("node-2", &sidecar(service), "passing");
    }
    cluster.add_peer("West", "west.consul");
    cluster.add_peer("liar", "home.consul");
    export(&mut cluster, &["Db", "a*b"], &["West", "liar", "nobody"]);
    let found = plan(&cluster);
    assert_eq!(server_names(&found.listeners[0]), [exported("db", "west")]);
    let db = chain(&found, &exported("db", "west"));
    assert_eq!(&*db.stat_prefix, "mesh_gateway_local_peered.Db.default.default.dc1");
    assert_eq!(clusters(db), ["exported~Db.default.dc1.internal.home.consul"]);
    assert!(db.tls.is_none() && found.identities().is_empty());
    assert!(warns(&found, "a*b"));

    // Envoy would drain the first peer's connections if its filter chain changed.
    cluster.add_peer("north", "north.consul");
    export(&mut cluster, &["Db"], &["West", "north"]);
    assert_eq!(chain(&plan(&cluster), &exported("db", "west")), db);

    cluster.apply(&json!({"PeeringDelete": {"partition": "default", "name": "West"}}));
    let found = plan(&cluster);
    assert_eq!(server_names(&found.listeners[0]), [exported("db", "north")]);
    assert!(!found.trust.peers.contains_key("West"));
}

/// Covers mesh/M-21.
#[test]
fn terminates_http_and_routes_a_virtual_name_within_the_cluster() {
    let mut cluster = cluster_with(KIND);
    cluster.add_peer("west", "west.consul");
    cluster.add_peer("north", "north.consul");
    let defaults =
        json!({"Kind": "proxy-defaults", "Name": "global", "Config": {"protocol": "http"}});
    cluster.write_config_entry(&defaults);
    cluster.write_config_entry(&json!({
        "Kind": "service-resolver", "Name": "far", "Redirect": {"Service": "api", "Peer": "north"},
    }));
    cluster.write_config_entry(&json!({
        "Kind": "service-resolver", "Name": "api", "RequestTimeout": "40s",
        "Failover": {"*": {"Targets": [{"Peer": "north"}]}},
    }));
    cluster.write_config_entry(&json!({"Kind": "service-router", "Name": "shop", "Routes": [
        {"Match": {"HTTP": {"PathPrefix": "/api"}}, "Destination": {"Service": "api"}},
        {"Match": {"HTTP": {"PathPrefix": "/far"}}, "Destination": {"Service": "far"}},
    ]}));
    export(&mut cluster, &["shop"], &["west", "north"]);
    let found = plan(&cluster);
    let shop = chain(&found, &exported("shop", "west"));
    let identity = Identity::MeshGateway { partition: "default".into() };
    let peers = ["west".into()].into();
    assert_eq!(shop.tls, Some(DownstreamTls::Mutual { identity: identity.clone(), peers }));
    assert_eq!(http(shop).client_cert_header, ClientCertHeader::SanitizeSet);
    assert_eq!(&*http(shop).route_name, "shop");
    assert_eq!(http(shop).virtual_hosts[0].routes[0].timeout, Some(Duration::from_secs(40)));
    let api = &found.clusters[clusters(shop)[0]];
    assert!(matches!(&api.discovery, Discovery::Query(_)), "failover to a peer: {api:?}");
    let expected = UpstreamTls::Mutual {
        identity,
        peer: "".into(),
        sni: "api.default.dc1.internal.home.consul".into(),
        spiffe_ids: vec!["spiffe://home.consul/ns/default/dc/dc1/svc/api".into()],
    };
    assert_eq!(api.tls, Some(expected));

    let far = &found.clusters[clusters(shop)[1]];
    assert_eq!(far.discovery, Discovery::Static(Endpoints::unavailable(UpstreamError::NotLocal)));
}

#[test]
fn forwards_imports_only_under_names_in_the_peers_trust_domain() {
    let mut cluster = cluster_with(KIND);
    let epoch = cluster.add_peer("east", "east.consul");
    let good = "api.default.default.us.external.east.consul";
    cluster.apply(&replace_imported(
        epoch,
        &[
            import("api", &good.to_uppercase(), "passing"),
            import("thief", &exported("db", "west"), "passing"),
            import("star", "*.external.east.consul", "passing"),
        ],
    ));
    let found = plan(&cluster);
    assert_eq!(server_names(&found.listeners[0]), [good]);
    assert_eq!(clusters(chain(&found, good)), [good]);
    assert!(warns(&found, "2 of the services of peer east"));
    let Discovery::Query(query) = &found.clusters[good].discovery else { panic!("{found:?}") };
    assert_eq!(&*query.read(&cluster.reader()).endpoints.first().unwrap().address, "192.0.2.1");
    assert_eq!(found.clusters[good].tls, None);
}

#[test]
fn peer_that_copies_a_root_takes_over_no_server_name() {
    let mut cluster = cluster_with(KIND);
    let name = "api.default.default.us.external.east.consul";
    // `copy` sorts first and is the older peering, but claims the trust domain later.
    let copy = cluster.add_peer("copy", "copy.consul");
    let east = cluster.add_peer("east", "east.consul");
    cluster.apply(&replace_imported(east, &[import("api", name, "passing")]));
    cluster.apply(&json!({"TrustBundlePut": {"id": "copy", "epoch": copy, "bundle": {
        "TrustDomain": "east.consul", "PeerName": "copy", "RootPEMs": ["east root", "copy root"],
    }}}));
    let services = [import("bait", name, "passing")];
    cluster.apply(&json!({"ReplaceImported": {"id": "copy", "epoch": copy, "services": services}}));

    let found = plan(&cluster);
    let destination = &found.clusters[clusters(chain(&found, name))[0]];
    assert_eq!(&*destination.description, "api at peer east");
    assert!(warns(&found, "peer copy") && warns(&found, "peer east"), "{:?}", found.warnings);
}

/// The sidecar believes the URI that the gateway forwards, and would take it for one of `east`.
#[test]
fn peer_that_copies_a_root_cannot_sign_the_other_peers_http_callers() {
    let mut cluster = cluster_with(KIND);
    cluster.add_peer("east", "east.consul");
    cluster.add_peer("west", "west.consul");
    let epoch = cluster.add_peer("copy", "copy.consul");
    cluster.apply(&json!({"TrustBundlePut": {"id": "copy", "epoch": epoch, "bundle": {
        "TrustDomain": "east.consul", "PeerName": "copy", "RootPEMs": ["east root", "copy root"],
    }}}));
    cluster.register("node-2", &sidecar("api"), "passing");
    let defaults =
        json!({"Kind": "proxy-defaults", "Name": "global", "Config": {"protocol": "http"}});
    cluster.write_config_entry(&defaults);
    let roots = |cluster: &Cluster, service: &str| -> Vec<String> {
        let found = plan(cluster);
        let tls = &chain(&found, &exported(service, "copy")).tls;
        let Some(DownstreamTls::Mutual { peers, .. }) = tls else { panic!("{tls:?}") };
        let bundles = found.trust_for(peers).inbound_bundles();
        bundles.into_iter().flat_map(|bundle| bundle.root_pems).collect()
    };
    export(&mut cluster, &["api"], &["copy", "west"]);
    assert_eq!(roots(&cluster, "api"), ["home root", "east root", "copy root"]);
    export(&mut cluster, &["api"], &["copy", "east", "west"]);
    assert_eq!(roots(&cluster, "api"), ["home root", "east root"]);

    // The two peers may also reach the same sidecar under different names.
    cluster.write_config_entry(&json!({
        "Kind": "service-resolver", "Name": "alias", "Redirect": {"Service": "api"},
    }));
    cluster.write_config_entry(
        &json!({"Kind": "exported-services", "Name": "default", "Services": [
            {"Name": "api", "Consumers": [{"Peer": "east"}]},
            {"Name": "alias", "Consumers": [{"Peer": "copy"}]},
        ]}),
    );
    assert_eq!(roots(&cluster, "alias"), ["home root", "east root"]);
}

#[test]
fn forwards_peering_traffic_if_configured_and_outbound_only_from_the_lan() {
    let mut cluster = cluster_with(KIND);
    assert!(plan(&cluster).listeners[0].filter_chains.is_empty());
    peer_through_gateways(&mut cluster);
    let addresses = json!({"lan": {"Address": "10.0.0.5"}, "wan": {"Address": "192.0.2.5"}});
    let config =
        json!({"envoy_gateway_no_default_bind": true, "envoy_gateway_bind_addresses": addresses});
    register_gateway(&mut cluster, KIND, &json!({"Proxy": {"Config": config}}));
    let found = plan(&cluster);
    assert_eq!(server_names(&found.listeners[0]), [LOCAL_SERVERS, PEER_SERVERS]);
    assert_eq!(server_names(&found.listeners[1]), [LOCAL_SERVERS]);
    let prefix = &chain(&found, LOCAL_SERVERS).stat_prefix;
    assert_eq!(&**prefix, "mesh_gateway_local_peering_server.lan.dc1");
    assert_eq!(found.clusters[LOCAL_SERVERS].discovery, Discovery::Query(EndpointsQuery::Servers));
    let Discovery::Static(peer) = &found.clusters[PEER_SERVERS].discovery else { panic!() };
    let peer: Vec<_> = peer.endpoints.iter().map(|it| (&*it.address, it.port)).collect();
    assert_eq!(peer, [("2001:db8::1", 8443), ("gw.example", 443)]);
}

/// Covers mesh/M-11.
#[test]
fn each_missing_permission_is_reported() {
    let mut cluster = cluster_with(KIND);
    peer_through_gateways(&mut cluster);
    cluster.add_peer("west", "west.consul");
    cluster.register("node-2", &sidecar("api"), "passing");
    set_protocol(&mut cluster, "api", "grpc");
    export(&mut cluster, &["api"], &["west"]);
    let found = plan_with_rules(&cluster, "");
    assert!(found.listeners.is_empty() && found.clusters.is_empty() && warns(&found, "mesh:read"));
    let is_closed = |plan: &Plan, needed: &str| {
        let forwarding = &chain(plan, &exported("api", "west")).forwarding;
        matches!(forwarding, Forwarding::Closed { reason } if reason.contains(needed))
            && plan.identities().is_empty()
    };
    assert!(is_closed(&plan_with_rules(&cluster, "mesh = \"write\""), "service:read"));
    let with_api = |cluster: &Cluster, rules: &str| {
        plan_with_rules(cluster, &format!("service \"api\" {{ policy = \"read\" }}\n{rules}"))
    };
    let found = with_api(&cluster, "mesh = \"read\"");
    assert!(is_closed(&found, "mesh:write") && warns(&found, "peering:read"));
    assert!(!found.clusters.contains_key(PEER_SERVERS));
    let found = with_api(&cluster, "mesh = \"write\"\npeering = \"read\"");
    assert_eq!((found.warnings.len(), &found), (0, &plan(&cluster)));

    set_protocol(&mut cluster, "spare", "grpc");
    cluster.write_config_entry(&json!({
        "Kind": "service-resolver", "Name": "api", "Failover": {"*": {"Service": "spare"}},
    }));
    let found = with_api(&cluster, "mesh = \"write\"");
    assert!(!is_closed(&found, "") && warns(&found, "some calls to export"));
}

#[test]
fn health_change_among_2000_exports_and_imports_wakes_one_query_and_no_plan() {
    let mut cluster = cluster_with(KIND);
    let epoch = cluster.add_peer("east", "east.consul");
    let names: Vec<String> = (0..2_000).map(|number| format!("s{number}")).collect();
    let imported =
        |name: &str, status| import(name, &format!("{name}.external.east.consul"), status);
    for name in &names {
        cluster.register("node-2", &sidecar(name), "passing");
    }
    let imports: Vec<Value> = names.iter().map(|name| imported(name, "passing")).collect();
    cluster.apply(&replace_imported(epoch, &imports));
    export(&mut cluster, &names.iter().map(String::as_str).collect::<Vec<_>>(), &["east"]);
    let reader = cluster.reader();
    let found: Plan = read_plan(&reader);
    assert_eq!(found.listeners[0].filter_chains.len(), 4_000);
    let plan_dependencies = reader.finish().1;
    let dependencies_of = |query: &EndpointsQuery| {
        let reader = cluster.reader();
        query.read(&reader);
        reader.finish().1
    };
    let queries: Vec<_> = found.endpoints_queries().into_iter().map(dependencies_of).collect();
    assert_eq!(queries.len(), 4_000);

    // Returns the number of plans, and of endpoints queries, that a command wakes.
    let mut wakes = |command: Value| {
        let index = cluster.store.index() + 1;
        let request_id = RequestId(index, 8);
        let command = serde_json::from_value(command).unwrap();
        let envelope = Envelope { format: FORMAT, now: index, request_id, command };
        let touched = cluster.store.apply(index, &envelope).touched;
        assert!(!touched.is_empty());
        let is_woken = |dependencies: &&Vec<Dependency>| {
            touched.iter().any(|row| dependencies.iter().any(|it| it.is_triggered_by(row)))
        };
        (usize::from(is_woken(&&plan_dependencies)), queries.iter().filter(is_woken).count())
    };
    let id = "s7-sidecar-proxy";
    let woken = wakes(json!({"Register": {
        "scope": {"partition": "default", "peer": ""}, "skip_node_update": false,
        "node": {"Node": "node-2", "Address": "10.0.0.1", "Datacenter": "dc1"},
        "service": sidecar("s7"),
        "checks": [{"Node": "node-2", "CheckID": id, "ServiceID": id, "Status": "critical"}],
    }}));
    assert_eq!(woken, (0, 1));
    assert_eq!(wakes(replace_imported(epoch, &[imported("s7", "critical")])), (0, 1));
    assert_eq!(wakes(replace_imported(epoch, &[imported("new", "passing")])), (1, 0));
}
