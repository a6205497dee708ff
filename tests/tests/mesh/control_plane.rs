//! Peering's own connections through mesh gateways, and the health of imported services.

use product_tests::mesh::{
    self, ClusterSpec, GatewaySpec, MeshCluster, Proxy, RunningProxy, ServiceSpec,
};
use product_tests::scratch::Scratch;
use serde_json::{Value, json};

use crate::backend::TcpBackend;
use crate::call;

pub(crate) fn peer_through_gateways(cluster: &MeshCluster) {
    cluster.write_config(&json!({"Kind": "mesh", "Peering": {"PeerThroughMeshGateways": true}}));
}

/// Waits until `consul peering doctor` has `verdict` and prints `text`.
#[track_caller]
fn wait_for_doctor(cluster: &MeshCluster, peer: &str, verdict: &str, text: &str) {
    mesh::wait(&format!("the doctor says {verdict}: {text}"), || {
        let output = cluster.agent().cli(&["peering", "doctor", "-name", peer])?;
        let stdout = String::from_utf8_lossy(&output.stdout).into_owned();
        let first_line = stdout.lines().next().unwrap_or_default();
        if first_line.contains(verdict) && stdout.contains(text) { Ok(()) } else { Err(stdout) }
    });
}

/// Starts a gateway whose WAN address is a host name, and returns it with that address.
fn start_gateway(cluster: &MeshCluster, proxy: Proxy) -> (RunningProxy, String) {
    let spec = GatewaySpec::mesh().id(&format!("gateway-{proxy:?}"));
    let wan = format!("localhost:{}", spec.port);
    let mut gateway = cluster.start_gateway(&spec.flags(&["-wan-address", &wan]), proxy);
    let port = gateway.port;
    gateway.wait("it listens", |_| call::TcpConnection::open(port).map(drop));
    (gateway, wan)
}

fn remove_gateway(cluster: &MeshCluster, gateway: RunningProxy) {
    cluster.deregister(&gateway.id);
}

/// Waits until a change in `exporter` has been replicated, which needs an open stream.
#[track_caller]
fn wait_for_replication(exporter: &MeshCluster, importer: &MeshCluster, service: &str) {
    exporter.register(ServiceSpec::client(service).without_sidecar());
    exporter.export(&[service], &importer.name);
    importer.wait_for_passing(&format!("{}/{service}", exporter.name), 1);
}

#[test]
fn servers_peer_through_either_kind_of_gateway_in_both_roles() {
    let scratch = Scratch::new("mesh-control-plane").unwrap();
    // The gateways of `east` also lead to its followers, which relay.
    let east = ClusterSpec::new("east").with_servers(3).start(&scratch);
    let west = ClusterSpec::new("west").start(&scratch);
    peer_through_gateways(&east);
    peer_through_gateways(&west);
    let request = json!({"PeerName": "west"}).to_string();
    let error = east.agent().request_json("POST", "/v1/peering/token", &request).unwrap_err();
    assert!(error.contains("no mesh gateway instances are registered; start one"), "{error}");

    let (east_envoy, east_envoy_wan) = start_gateway(&east, Proxy::Envoy);
    let (west_builtin, _) = start_gateway(&west, Proxy::BuiltIn);
    mesh::peer(&east, &west);
    let addresses = |row: &Value| row["PeerServerAddresses"].clone();
    assert_eq!(addresses(&west.get("/v1/peering/east")), json!([east_envoy_wan]));
    wait_for_doctor(&west, "east", "OK", "");
    let accepted = east_envoy.stat("tcp.mesh_gateway_local_peering_server", ".downstream_cx_total");
    assert!(accepted.unwrap() >= 2, "the exchange and the stream pass through the gateway");

    // Without its gateway the dialer falls back to a direct connection, reports it, and returns.
    let address = format!("127.0.0.1:{}", west_builtin.port);
    drop(west_builtin);
    wait_for_doctor(
        &west,
        "east",
        "CONNECTED, BUT",
        &format!("opened directly to {east_envoy_wan}"),
    );
    east_envoy.assert_no_rejections();
    let (east_builtin, east_builtin_wan) = start_gateway(&east, Proxy::BuiltIn);
    west.wait_for("/v1/peering/east", |row| {
        addresses(row).as_array().is_some_and(|list| list.contains(&json!(east_builtin_wan)))
    });
    remove_gateway(&east, east_envoy);
    west.wait_for("/v1/peering/east", |row| addresses(row) == json!([east_builtin_wan]));
    let (west_envoy, _) = start_gateway(&west, Proxy::Envoy);
    wait_for_doctor(&west, "east", "OK", "");
    let dialed = west_envoy.stat("tcp.mesh_gateway_remote_peering_servers", ".downstream_cx_total");
    assert!(dialed.unwrap() >= 1);
    wait_for_replication(&east, &west, "db");

    // A new token is exchanged through Envoy, which must first learn the route.
    west.request("DELETE", "/v1/peering/east", &Value::Null);
    east.wait_for("/v1/peering/west", |row| row["State"] == "TERMINATED");
    mesh::wait_eq("the route is removed", false, || {
        Ok(west_envoy.admin("/clusters")?.contains("server.east.peering."))
    });
    let before = west_envoy.stat("tcp.mesh_gateway_remote_peering_servers", ".downstream_cx_total");
    mesh::peer(&east, &west);
    let after = west_envoy.stat("tcp.mesh_gateway_remote_peering_servers", ".downstream_cx_total");
    assert!(after.unwrap() >= before.unwrap() + 2);
    wait_for_replication(&west, &east, "cache");
    west_envoy.assert_no_rejections();

    remove_gateway(&west, west_envoy);
    drop(east_builtin);
    let summary = format!("east cannot be reached through the local mesh gateway at {address}");
    wait_for_doctor(&west, "east", "BROKEN", &summary);
}

#[test]
fn imported_health_covers_the_gateway_and_the_instances_behind_it() {
    let scratch = Scratch::new("mesh-imported-health").unwrap();
    let [east, west] = ["east", "west"].map(|name| ClusterSpec::new(name).start(&scratch));
    mesh::peer(&east, &west);
    let backend = TcpBackend::start("db");
    let db = east.register(ServiceSpec::new("db", backend.port));
    let web = west.register(ServiceSpec::client("web").peer_upstream("orders", "east"));
    let _sidecars =
        [east.start_sidecar(&db, Proxy::BuiltIn), west.start_sidecar(&web, Proxy::BuiltIn)];
    let set_member = |peer: &str| {
        let members = json!([{"Peer": peer}]);
        east.write_config(&json!({"Kind": "sameness-group", "Name": "shops", "Members": members}));
    };
    set_member("west");
    east.write_config(
        &json!({"Kind": "service-resolver", "Name": "orders", "Redirect": {"Service": "db"}}),
    );
    east.write_config(&json!({"Kind": "exported-services", "Name": "default", "Services": [
        {"Name": "orders", "Consumers": [{"SamenessGroup": "shops"}]},
    ]}));
    let source = json!({"Name": "web", "SamenessGroup": "shops", "Action": "allow"});
    east.set_intentions("db", &json!([source]));
    assert_eq!(east.get("/v1/connect/intentions")[0]["SourceSamenessGroup"], "shops");
    let wait_for_import = |port: u16, status: &str| {
        west.wait_for("/v1/health/connect/orders?peer=east", |rows| {
            rows[0]["Service"]["Port"] == port && rows[0]["Checks"][0]["Status"] == status
        });
    };
    wait_for_import(db.public_port, "passing");
    call::wait_for_tcp(web.upstream("orders"), "db");

    let gateway = east.start_gateway(&GatewaySpec::mesh(), Proxy::BuiltIn);
    let port = gateway.port;
    wait_for_import(port, "passing");
    call::wait_for_tcp(web.upstream("orders"), "db");
    wait_for_doctor(&east, "west", "OK", "");
    east.set_check(&db, "fail");
    wait_for_import(port, "critical");
    wait_for_doctor(&east, "west", "CONNECTED, BUT", "orders: no sidecar or terminating gateway");
    wait_for_doctor(&west, "east", "CONNECTED, BUT", "orders: the mesh gateways or sidecars are");
    east.set_check(&db, "pass");
    wait_for_import(port, "passing");

    set_member("north");
    call::wait_for_tcp_denial(web.upstream("orders"), &backend);
    set_member("west");
    call::wait_for_tcp(web.upstream("orders"), "db");
    drop(gateway);
    wait_for_import(port, "critical");
    wait_for_doctor(&east, "west", "CONNECTED, BUT", "orders: no mesh gateway is healthy");
}
