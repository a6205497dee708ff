//! The plans of hubs and outbound-only sites, and the endpoints of their sidecars.

use mesh::{
    plan::{
        Discovery, Endpoints, Forwarding, Identity, Plan, Transport, TunnelPeer, UpstreamError,
    },
    planner::{self, Implementation, PlanQuery, ProxyRef},
};
use serde_json::{Value, json};
use state::{Reader, Reply};

use crate::{
    cluster::{Cluster, plan_query},
    gateway_fixture::*,
    sidecar::{EAST_DB, WEB, authorizer, endpoints, ports, with_proxy, with_upstream},
};

const KIND: &str = "mesh-gateway";
const LOCAL_SERVERS: &str = "server.dc1.peering.home.consul";

fn plan_for(reader: &Reader<'_>) -> Plan {
    let query = PlanQuery { implementation: Implementation::BuiltIn, ..plan_query("gw") };
    planner::plan(reader, &query).unwrap()
}

fn built_in(cluster: &Cluster) -> Plan {
    plan_for(&cluster.reader())
}

fn configure(cluster: &mut Cluster, config: &Value) {
    register_gateway(cluster, KIND, &json!({"Proxy": {"Config": config}}));
}

fn imported(peer: &str) -> String {
    format!("db.default.default.us.external.{peer}.consul")
}

fn exported(service: &str, peer: &str) -> String {
    format!("{service}.default.default.{peer}.external.home.consul")
}

fn row(name: &str) -> Value {
    json!({"ID": name, "Name": name, "State": "PENDING", "Remote": {"Datacenter": "dc2"}})
}

/// Imports the roots of the peer `name`, and its service `db`, in the trust domain of `owner`.
fn import(cluster: &mut Cluster, name: &str, owner: &str) {
    let reply = cluster.apply(&json!({"ImportBegin": {"id": name}}));
    let Reply::Index(epoch) = reply else { panic!("{reply:?}") };
    let domain = format!("{owner}.consul");
    let bundle = json!({"TrustDomain": domain, "PeerName": name, "RootPEMs": [owner]});
    cluster.apply(&json!({"TrustBundlePut": {"id": name, "epoch": epoch, "bundle": bundle}}));
    let mut service = sidecar("db");
    let id = format!("spiffe://{domain}/ns/default/dc/dc2/svc/db");
    service["Connect"] = json!({"PeerMeta": {"SNI": [imported(owner)], "SpiffeID": [id]}});
    let node = json!({"Node": "far", "Address": "192.0.2.1", "Datacenter": "dc2"});
    let instances = json!([{"Node": node, "Service": service, "Checks": []}]);
    let services = json!([{"name": "db-sidecar-proxy", "instances": instances}]);
    cluster.apply(&json!({"ReplaceImported": {"id": name, "epoch": epoch, "services": services}}));
}

fn accept(cluster: &mut Cluster, name: &str, is_site: bool) {
    let peering = json!({"peering": row(name)});
    cluster.apply(&json!({"PeeringGenerate": {"peering": peering, "establishment": "none"}}));
    cluster.apply(&json!({"PeeringTunnel": {"id": name, "is_site": is_site}}));
    import(cluster, name, name);
}

fn dial(cluster: &mut Cluster, name: &str, role: &str) {
    let mut row = row(name);
    row["PeerID"] = json!(format!("ID-at-{name}"));
    row["PeerServerName"] = json!(format!("server.dc2.peering.{name}.consul"));
    row["PeerServerAddresses"] = json!(["hub.example:443", "[2001:db8::1]:443", "invalid"]);
    let peering = json!({"peering": row, "tunnel": role});
    cluster.apply(&json!({"PeeringEstablish": {"peering": peering, "active": "none"}}));
    import(cluster, name, name);
}

fn peer_through_gateways(cluster: &mut Cluster) {
    let entry = json!({"Kind": "mesh", "Peering": {"PeerThroughMeshGateways": true}});
    cluster.write_config_entry(&entry);
}

/// Returns a hub with the site `plant` and the ordinary peer `west`.
fn hub() -> Cluster {
    let mut cluster = cluster_with(KIND);
    peer_through_gateways(&mut cluster);
    accept(&mut cluster, "plant", true);
    accept(&mut cluster, "west", false);
    cluster
}

/// Returns a site that exports `a` to `north`, and `b` to `south` and to the one-way peer `old`.
fn site() -> Cluster {
    let mut cluster = Cluster::new();
    configure(&mut cluster, &json!({"outbound_only": true}));
    peer_through_gateways(&mut cluster);
    for (name, role) in [("north", "site"), ("south", "site"), ("old", "one-way")] {
        dial(&mut cluster, name, role);
    }
    for service in ["a", "b", "private"] {
        cluster.register("node-2", &sidecar(service), "passing");
    }
    cluster.write_config_entry(
        &json!({"Kind": "exported-services", "Name": "default", "Services": [
            {"Name": "a", "Consumers": [{"Peer": "north"}]},
            {"Name": "b", "Consumers": [{"Peer": "south"}, {"Peer": "old"}]},
        ]}),
    );
    cluster
}

/// Returns the server names that each hub reaches through its tunnels.
fn tables(plan: &Plan) -> Vec<Vec<&str>> {
    plan.tunnels.as_ref().unwrap().hubs.iter().map(|hub| server_names(&hub.exports)).collect()
}

fn report(cluster: &mut Cluster, node: &str, peerings: &[&str]) {
    let tenancy = model::Tenancy::default();
    let gateway = json!({"tenancy": tenancy, "service": "gw", "node": node, "id": "gw"});
    let command = json!({"GatewayTunnelsPut": {"gateway": gateway, "peerings": peerings}});
    assert_eq!(cluster.apply(&command), Reply::Bool(true));
}

#[test]
fn hub_forwards_to_a_site_only_on_its_separate_listener() {
    let mut cluster = hub();
    let found = built_in(&cluster);
    assert_eq!(listener_names(&found), ["default:10.0.0.5:8443", "tunnel:10.0.0.1:8446"]);
    assert_eq!(server_names(&found.listeners[0]), [&*imported("west"), LOCAL_SERVERS]);
    assert_eq!(server_names(&found.listeners[1]), [imported("plant")]);
    let transport = |peer| &found.clusters[&*imported(peer)].transport;
    assert_eq!(*transport("plant"), Transport::Tunnel("plant".into()));
    assert_eq!(*transport("west"), Transport::Direct);

    let tunnels = found.tunnels.as_ref().unwrap();
    let plant = TunnelPeer {
        name: "plant".into(),
        peering_id: "plant".into(),
        server_name: "plant.tunnel.home.consul".into(),
        spiffe_id: "spiffe://plant.consul/gateway/mesh/dc/dc2".into(),
    };
    assert_eq!((&tunnels.sites[..], tunnels.hubs.len()), (&[plant][..], 0));
    assert_eq!(tunnels.listener.as_ref(), Some(&found.listeners[1].name));
    assert_eq!(found.trust.upstream_bundle("plant").unwrap().root_pems, ["plant"]);
    assert!(found.identities().contains(&Identity::MeshGateway { partition: "default".into() }));
    assert_eq!(found.warnings, [""; 0]);

    cluster.apply(&json!({"PeeringDelete": {"partition": "default", "name": "plant"}}));
    let found = built_in(&cluster);
    assert!(found.listeners.len() == 1 && found.identities().is_empty());
    assert!(found.tunnels.is_some_and(|it| it.sites.is_empty() && it.listener.is_none()));
}

#[test]
fn hub_counts_the_gateways_that_a_site_can_dial() {
    let mut cluster = hub();
    for (node, is_outbound_only) in [("node-2", false), ("node-3", true)] {
        let proxy = json!({"Config": {"outbound_only": is_outbound_only}});
        let other = json!({"ID": "gw", "Service": "gw", "Kind": KIND, "Port": 1, "Proxy": proxy});
        cluster.register(node, &other, "passing");
    }
    assert_eq!(built_in(&cluster).tunnels.unwrap().gateway_count, 2);
}

/// The other peer could give the separate listener as its address, and so open it to the public.
#[test]
fn peer_with_a_copied_root_puts_no_name_of_a_site_on_the_public_port() {
    let mut cluster = hub();
    import(&mut cluster, "west", "plant");
    for found in [built_in(&cluster), plan(&cluster)] {
        assert_eq!(server_names(&found.listeners[0]), [LOCAL_SERVERS]);
        assert!(warns(&found, "peer west are not forwarded"));
    }
    assert_eq!(server_names(&built_in(&cluster).listeners[1]), [imported("plant")]);
}

#[test]
fn peer_of_another_partition_puts_no_name_of_a_site_on_a_public_port() {
    let mut cluster = hub();
    cluster.apply(&json!({"PartitionPut": {"partition": {"Name": "team"}, "create": true}}));
    cluster.apply(&json!({"Register": {
        "scope": {"partition": "team", "peer": ""}, "skip_node_update": false, "checks": [],
        "node": {"Node": "node-3", "Address": "10.0.0.3", "Datacenter": "dc1"},
        "service": {"ID": "gw", "Service": "gw", "Kind": KIND, "Port": 8443},
    }}));
    let mut guest = row("guest");
    guest["Partition"] = json!("team");
    let peering = json!({"peering": guest});
    cluster.apply(&json!({"PeeringGenerate": {"peering": peering, "establishment": "none"}}));

    let tenancy = model::Tenancy { partition: "team".into(), ..model::Tenancy::default() };
    let proxy = ProxyRef::Registered { tenancy, node: "node-3".into(), id: "gw".into() };
    let query = PlanQuery { proxy, ..plan_query("gw") };
    // Two partitions may peer with the same cluster, unless it is a site.
    for (owner, expected) in [("west", vec![imported("west")]), ("plant", vec![])] {
        import(&mut cluster, "guest", owner);
        let found = planner::plan(&cluster.reader(), &query).unwrap();
        assert_eq!(found.all_listeners().flat_map(server_names).collect::<Vec<_>>(), expected);
        assert_eq!(warns(&found, "an outbound-only peer"), expected.is_empty());
    }
    assert_eq!(server_names(&built_in(&cluster).listeners[1]), [imported("plant")]);
}

#[test]
fn gateway_that_cannot_hold_tunnels_forwards_nothing_to_a_site() {
    let mut cluster = hub();
    let rules = ["service \"gw\" { policy = \"write\" }", "mesh = \"read\""];
    let unsigned = plan_for(&Reader::with_authorizer(&cluster.store, &authorizer(&rules)));
    assert!(unsigned.tunnels.is_none() && warns(&unsigned, "mesh:write"));
    let envoy = plan(&cluster);
    assert!(envoy.tunnels.is_none());
    let mut plans = vec![unsigned, envoy];
    for port in [json!(8443), json!(0), json!(70_000), json!("x")] {
        configure(&mut cluster, &json!({"tunnel_port": port}));
        let found = built_in(&cluster);
        assert!(warns(&found, "set tunnel_port"), "{port}");
        assert!(found.tunnels.as_ref().unwrap().sites.is_empty());
        plans.push(found);
    }
    for found in plans {
        assert_eq!(found.listeners.len(), 1);
        assert_eq!(server_names(&found.listeners[0]), [&*imported("west"), LOCAL_SERVERS]);
    }
    for port in [json!(9000), json!(9000.0), json!("9000")] {
        configure(&mut cluster, &json!({"tunnel_port": port}));
        assert_eq!(listener_names(&built_in(&cluster))[1], "tunnel:10.0.0.1:9000");
    }
}

#[test]
fn site_serves_each_hub_only_its_own_exports() {
    let mut cluster = site();
    let found = built_in(&cluster);
    assert_eq!(tables(&found), [[exported("a", "north")], [exported("b", "south")]]);
    let north = &found.tunnels.as_ref().unwrap().hubs[0];
    assert_eq!(&*north.peer.server_name, "id-at-north.tunnel.north.consul");
    assert_eq!(&*north.peer.spiffe_id, "spiffe://north.consul/gateway/mesh/dc/dc2");
    let addresses: Vec<_> = north.addresses.iter().map(|it| (&*it.address, it.port)).collect();
    assert_eq!(addresses, [("2001:db8::1", 443), ("hub.example", 443)]);

    // The port has only the names that lead to peers, and only those take the HTTP proxy.
    let peers = ["north", "old", "south"];
    let servers = peers.map(|peer| format!("server.dc2.peering.{peer}.consul"));
    let to_peers = [peers.map(imported), servers].concat();
    assert_eq!(found.listeners.len(), 1);
    assert_eq!(server_names(&found.listeners[0]), to_peers);
    let proxied = found.clusters.iter().filter(|(_, it)| it.transport == Transport::ForwardProxy);
    assert!(proxied.clone().all(|(_, it)| it.connect_timeout.as_secs() == 10));
    assert_eq!(proxied.map(|(name, _)| &**name).collect::<Vec<_>>(), to_peers);

    export(&mut cluster, &["a"], &["south"]);
    assert_eq!(tables(&built_in(&cluster)), [vec![], vec![exported("a", "south")]]);
}

#[test]
fn required_extension_closes_the_exports_in_tunnels() {
    let mut cluster = site();
    let arguments = json!({"Listener": "inbound", "Script": "--"});
    let lua = json!({"Name": "builtin/lua", "Required": true, "Arguments": arguments});
    let proxy = json!({"Config": {"outbound_only": true}, "EnvoyExtensions": [lua]});
    register_gateway(&mut cluster, KIND, &json!({"Proxy": proxy}));
    let tunnels = built_in(&cluster).tunnels.unwrap();
    let forwarding = &tunnels.hubs[0].exports.filter_chains[0].forwarding;
    assert!(matches!(forwarding, Forwarding::Closed { .. }), "{forwarding:?}");
}

#[test]
fn outbound_only_closes_an_envoy_gateway() {
    let found = plan(&site());
    let [chain] = &found.listeners[0].filter_chains[..] else { panic!("{found:?}") };
    let Forwarding::Closed { reason } = &chain.forwarding else { panic!("{chain:?}") };
    assert!(reason.contains("built-in gateway") && found.clusters.is_empty());
}

#[test]
fn plan_reaches_no_site_and_serves_no_export_without_the_new_fields() {
    let as_released = |plan: &Plan| -> Plan {
        let mut encoded = json!(plan);
        assert_eq!(&serde_json::from_value::<Plan>(encoded.clone()).unwrap(), plan);
        encoded.as_object_mut().unwrap().remove("Tunnels").unwrap();
        for cluster in encoded["Clusters"].as_object_mut().unwrap().values_mut() {
            cluster.as_object_mut().unwrap().remove("Transport");
        }
        serde_json::from_value(encoded).unwrap()
    };
    let found = as_released(&built_in(&hub()));
    let discovery = &found.clusters[&*imported("plant")].discovery;
    assert_eq!(*discovery, Discovery::Static(Endpoints::default()));
    let found = as_released(&built_in(&site()));
    assert!(found.all_listeners().flat_map(server_names).all(|it| !it.ends_with(".home.consul")));
}

#[test]
fn sidecars_call_a_site_only_through_gateways_that_hold_its_tunnel() {
    let upstream = json!({
        "DestinationName": "db", "DestinationPeer": "east", "MeshGateway": {"Mode": "remote"},
    });
    let mut cluster = with_upstream(upstream);
    accept(&mut cluster, "east", true);
    accept(&mut cluster, "other", true);
    assert_eq!(ports(&cluster, "db?"), Err(UpstreamError::NoLocalGateway));
    register_gateway(&mut cluster, KIND, &json!({}));
    let second = json!({
        "ID": "gw", "Service": "gw", "Kind": KIND, "Port": 8443,
        "Proxy": {"Config": {"tunnel_port": 9000}},
    });
    cluster.register("node-2", &second, "passing");
    report(&mut cluster, "node-2", &["other"]);
    assert_eq!(ports(&cluster, "db?"), Err(UpstreamError::Unhealthy));

    let indexes = |cluster: &Cluster| {
        let reader = cluster.reader();
        let found = planner::plan(&reader, &plan_query(WEB)).unwrap();
        let second = cluster.reader();
        let listed = endpoints(&second, &found, EAST_DB).endpoints;
        assert!(listed.iter().all(|it| &*it.address == "10.0.0.1"), "not the node's address");
        (reader.finish().0, second.finish().0)
    };
    let before = indexes(&cluster);
    report(&mut cluster, "node-1", &["east"]);
    assert_eq!(ports(&cluster, "db?"), Ok(vec![8446]));
    let after = indexes(&cluster);
    assert!(after.0 == before.0 && after.1 > before.1, "only the endpoints change");

    report(&mut cluster, "node-2", &["east"]);
    assert_eq!(ports(&cluster, "db?"), Ok(vec![8446, 9000]));
    report(&mut cluster, "node-1", &[]);
    assert_eq!(ports(&cluster, "db?"), Ok(vec![9000]));
    cluster.register("node-2", &second, "critical");
    assert_eq!(ports(&cluster, "db?"), Err(UpstreamError::Unhealthy));
}

#[test]
fn sidecars_of_a_site_never_bypass_its_gateway() {
    for role in ["site", "one-way"] {
        let mut cluster =
            with_upstream(json!({"DestinationName": "db", "DestinationPeer": "east"}));
        dial(&mut cluster, "east", role);
        assert_eq!(ports(&cluster, "db?"), Err(UpstreamError::NoLocalGateway));
        configure(&mut cluster, &json!({"outbound_only": true}));
        assert_eq!(ports(&cluster, "db?"), Ok(vec![8443]));
    }
}

#[test]
fn sidecars_call_a_hub_only_through_outbound_only_gateways() {
    let mut cluster = with_upstream(json!({
        "DestinationName": "db", "DestinationPeer": "east", "MeshGateway": {"Mode": "local"},
    }));
    configure(&mut cluster, &json!({"outbound_only": true}));
    dial(&mut cluster, "east", "site");
    let inbound = json!({"ID": "gw", "Service": "gw", "Kind": KIND, "Port": 9443});
    cluster.register("node-2", &inbound, "passing");
    assert_eq!(ports(&cluster, "db?"), Ok(vec![8443]));
}

#[test]
fn announced_address_must_have_a_host_and_a_port() {
    let mut cluster = hub();
    for (address, is_valid) in
        [("a.example:1", true), ("[::1]:1", true), ("a", false), (":1", false), ("a:0", false)]
    {
        configure(&mut cluster, &json!({"announced_address": address}));
        assert_eq!(warns(&built_in(&cluster), "announced_address"), !is_valid, "{address}");
    }
}

#[test]
fn hub_lists_for_each_site_only_the_exports_to_it() {
    let mut cluster = hub();
    accept(&mut cluster, "shop", true);
    cluster.register("node-2", &sidecar("a"), "passing");
    export(&mut cluster, &["a"], &["plant", "west"]);
    let listed = built_in(&cluster).tunnels.unwrap().site_exports;
    assert_eq!(json!(listed), json!({"plant": [exported("a", "plant")], "shop": []}));
}

#[test]
fn only_the_sidecars_of_a_site_require_close_notify_and_only_on_request() {
    for (role, setting, expected) in [
        ("site", None, false),
        ("one-way", None, false),
        ("site", Some(true), true),
        ("one-way", Some(true), true),
        ("hub", Some(true), false),
        ("", Some(true), false),
    ] {
        let upstream =
            json!({"DestinationName": "db", "DestinationPeer": "east", "LocalBindPort": 9191});
        let config = setting.map_or_else(|| json!({}), |it| json!({"require_close_notify": it}));
        let mut cluster = with_proxy(json!({"Upstreams": [upstream], "Config": config}));
        if matches!(role, "site" | "one-way") {
            dial(&mut cluster, "east", role);
        } else {
            accept(&mut cluster, "east", role == "hub");
        }
        let query = PlanQuery { implementation: Implementation::BuiltIn, ..plan_query(WEB) };
        let found = planner::plan(&cluster.reader(), &query).unwrap();
        assert_eq!(found.clusters.values().any(|it| it.requires_close_notify), expected, "{role}");
    }
}
