//! Peering's own connections through mesh gateways, and the health, protocol and discovery chains
//! of imported services.

use std::io::{BufRead, BufReader, Write};
use std::net::{Ipv4Addr, TcpStream};

use ::mesh::plan::{DeltaCodec, Message, Update};
use product_tests::cluster::WAIT_TIMEOUT;
use product_tests::mesh::{
    self, ClusterSpec, GatewaySpec, MeshCluster, Proxy, RunningProxy, ServiceSpec,
};
use product_tests::scratch::Scratch;
use serde_json::{Value, json};

use crate::backend::{HttpBackend, TcpBackend};
use crate::call::{self, HttpCall, marker};

pub(crate) fn peer_through_gateways(cluster: &MeshCluster) {
    cluster.write_config(&json!({"Kind": "mesh", "Peering": {"PeerThroughMeshGateways": true}}));
}

/// Waits until `consul peering doctor` has `verdict` and prints `text`.
#[track_caller]
fn wait_for_doctor(cluster: &MeshCluster, peer: &str, verdict: &str, text: &str) {
    mesh::wait(&format!("the doctor says {verdict}: {text}"), || {
        let exit_code = i32::from(!matches!(verdict, "OK" | "WARNING"));
        let stdout = cluster.agent().cli_exits(&["peering", "doctor", "-name", peer], exit_code)?;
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

/// Covers `peering/I-26` in `tests/inventory/peering.md`.
#[test]
fn gateway_settings_without_a_gateway_warn_and_leave_peering_direct() {
    const WARNING: &str = "PeerThroughMeshGateways has no effect";
    let scratch = Scratch::new("mesh-no-gateway").unwrap();
    let [east, west] = ["east", "west"].map(|name| ClusterSpec::new(name).start(&scratch));
    peer_through_gateways(&east);
    peer_through_gateways(&west);
    let output = east.agent().cli(&["peering", "generate-token", "-name", "west"]).unwrap();
    let warnings = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success() && warnings.contains(WARNING), "{output:?}");
    assert!(warnings.contains("no other machine can reach"), "{warnings}");
    mesh::peer(&east, &west);
    for (cluster, peer) in [(&east, "west"), (&west, "east")] {
        wait_for_doctor(cluster, peer, "OK", WARNING);
        assert!(cluster.agent().process.log().contains(WARNING));
    }

    let web = ServiceSpec::client("web").peer_upstream("local", "east");
    let web = west.register(web.peer_upstream("remote", "east"));
    let _caller = west.start_sidecar(&web, Proxy::BuiltIn);
    east.export(&["local", "remote"], "west");
    let sidecars = ["local", "remote"].map(|mode| {
        let gateway = json!({"Mode": mode});
        east.write_config(
            &json!({"Kind": "service-defaults", "Name": mode, "MeshGateway": gateway}),
        );
        east.allow(mode, &["west/web"]);
        let service = east.register(ServiceSpec::new(mode, TcpBackend::start(mode).port));
        let sidecar = east.start_sidecar(&service, Proxy::BuiltIn);
        call::wait_for_tcp(web.upstream(mode), mode);
        sidecar
    });

    drop(sidecars);
    wait_for_doctor(&east, "west", "CONNECTED, BUT", "Affected exports: local, remote");
    wait_for_doctor(
        &west,
        "east",
        "CONNECTED, BUT",
        "local, remote: the mesh gateways or sidecars",
    );
    east.delete_config("exported-services", "default");

    // A peer without a route to the servers must still find a gateway that comes back.
    let addresses = || Ok(west.get("/v1/peering/east")["PeerServerAddresses"].clone());
    let server = format!("127.0.0.1:{}", east.agent().spec.grpc_tls_port);
    let (gateway, wan) = start_gateway(&east, Proxy::BuiltIn);
    mesh::wait_eq("the gateway is advertised", json!([wan]), addresses);
    remove_gateway(&east, gateway);
    mesh::wait_eq("both are advertised", json!([wan, server]), addresses);
    east.delete_config("mesh", "mesh");
    mesh::wait_eq("the server is advertised", json!([server]), addresses);

    // With a gateway on its side only, the dialer moves the stream there.
    let _gateway = start_gateway(&west, Proxy::BuiltIn);
    mesh::wait_eq("the dialer reconnects", true, || {
        Ok(west.agent().process.log().contains("through a local mesh gateway"))
    });
    // The upstreams of `web` still name the services that are no longer exported.
    wait_for_doctor(&west, "east", "WARNING", "local, remote: not imported");
    west.deregister(&web.proxy_id);
    wait_for_doctor(&west, "east", "OK", "");
    wait_for_replication(&west, &east, "cache");
}

/// Covers `peering/I-26` in `tests/inventory/peering.md`.
/// Covers mesh/E-13.
#[test]
fn servers_peer_through_either_kind_of_gateway_in_both_roles() {
    let scratch = Scratch::new("mesh-control-plane").unwrap();
    // The gateways of `east` also lead to its followers, which relay.
    let east = ClusterSpec::new("east").with_servers(3).start(&scratch);
    let west = ClusterSpec::new("west").start(&scratch);
    peer_through_gateways(&east);
    peer_through_gateways(&west);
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
    // A stream that opens before Envoy has its route is direct at first, and then moves.
    wait_for_doctor(&west, "east", "OK", "");
    let after = west_envoy.stat("tcp.mesh_gateway_remote_peering_servers", ".downstream_cx_total");
    assert!(after.unwrap() >= before.unwrap() + 2);
    wait_for_replication(&west, &east, "cache");
    west_envoy.assert_no_rejections();

    remove_gateway(&west, west_envoy);
    drop(east_builtin);
    let summary = format!("east cannot be reached through the local mesh gateway at {address}");
    wait_for_doctor(&west, "east", "BROKEN", &summary);
}

/// Covers `peering/I-17` in `tests/inventory/peering.md`.
/// Covers mesh/M-4, mesh/M-21.
#[test]
fn imported_health_covers_the_gateway_and_the_instances_behind_it() {
    let scratch = Scratch::new("mesh-imported-health").unwrap();
    let [east, west] = ["east", "west"].map(|name| ClusterSpec::new(name).start(&scratch));
    mesh::peer(&east, &west);
    let backend = TcpBackend::start("db");
    let db = east.register(ServiceSpec::new("db", backend.port));
    let spare = east.register(ServiceSpec::new("spare", TcpBackend::start("spare").port));
    let web = west.register(ServiceSpec::client("web").peer_upstream("orders", "east"));
    let _sidecars = [(&east, &db), (&east, &spare), (&west, &web)]
        .map(|(cluster, service)| cluster.start_sidecar(service, Proxy::BuiltIn));
    let set_member = |peer: &str| {
        let members = json!([{"Peer": peer}]);
        east.write_config(&json!({"Kind": "sameness-group", "Name": "shops", "Members": members}));
    };
    set_member("west");
    let failover = json!({"*": {"Targets": [{"Service": "spare"}]}});
    east.write_config(&json!({"Kind": "service-resolver", "Name": "db", "Failover": failover}));
    east.write_config(
        &json!({"Kind": "service-resolver", "Name": "orders", "Redirect": {"Service": "db"}}),
    );
    east.write_config(&json!({"Kind": "exported-services", "Name": "default", "Services": [
        {"Name": "orders", "Consumers": [{"SamenessGroup": "shops"}]},
    ]}));
    let source = json!({"Name": "web", "SamenessGroup": "shops", "Action": "allow"});
    east.set_intentions("db", &json!([source]));
    east.set_intentions("spare", &json!([source]));
    assert_eq!(east.get("/v1/connect/intentions")[0]["SourceSamenessGroup"], "shops");
    let wait_for_import = |port: u16, status: &str| {
        west.wait_for("/v1/health/connect/orders?peer=east", |rows| {
            rows[0]["Service"]["Port"] == port && rows[0]["Checks"][0]["Status"] == status
        });
    };
    wait_for_doctor(&east, "west", "CONNECTED, BUT", "orders: only a mesh gateway applies");
    assert_eq!(west.get("/v1/health/connect/orders?peer=east"), json!([]));

    let gateway = east.start_gateway(&GatewaySpec::mesh(), Proxy::BuiltIn);
    let port = gateway.port;
    wait_for_import(port, "passing");
    call::wait_for_tcp(web.upstream("orders"), "db");
    wait_for_doctor(&east, "west", "OK", "");
    east.set_check(&db, "fail");
    call::wait_for_tcp(web.upstream("orders"), "spare");
    east.set_check(&spare, "fail");
    wait_for_import(port, "critical");
    wait_for_doctor(&east, "west", "CONNECTED, BUT", "db (a target of orders)");
    wait_for_doctor(&west, "east", "CONNECTED, BUT", "orders: the mesh gateways or sidecars are");
    east.set_check(&db, "pass");
    wait_for_import(port, "passing");

    set_member("north");
    call::wait_for_tcp_denial(web.upstream("orders"), &backend);
    set_member("west");
    call::wait_for_tcp(web.upstream("orders"), "db");
    drop(gateway);
    wait_for_import(port, "critical");
    wait_for_doctor(&east, "west", "CONNECTED, BUT", "the mesh gateway on node");
}

/// Covers `peering/I-16` in `tests/inventory/peering.md`.
#[test]
fn calls_follow_a_change_of_the_exported_protocol() {
    let scratch = Scratch::new("mesh-protocol-change").unwrap();
    let [east, west] = ["east", "west"].map(|name| ClusterSpec::new(name).start(&scratch));
    mesh::peer(&east, &west);
    let backend = HttpBackend::start("api");
    let api = east.register(ServiceSpec::new("api", backend.port));
    let mut proxies = vec![
        east.start_sidecar(&api, Proxy::BuiltIn),
        east.start_gateway(&GatewaySpec::mesh(), Proxy::Envoy),
    ];
    let ports = Proxy::ALL.map(|proxy| {
        let web = ServiceSpec::client("web").id(&format!("web-{proxy:?}"));
        let web = west.register(web.peer_upstream("api", "east"));
        proxies.push(west.start_sidecar(&web, proxy));
        web.upstream("api")
    });
    east.export(&["api"], "west");
    east.allow("api", &["west/web"]);
    for protocol in ["tcp", "http", "grpc", "tcp"] {
        east.set_protocol("api", protocol);
        west.wait_for("/v1/health/connect/api?peer=east", |rows| {
            rows[0]["Service"]["Connect"]["PeerMeta"]["Protocol"] == protocol
        });
        for port in ports {
            // Only proxies that parse HTTP add the header.
            let expected = (protocol != "tcp", protocol == "grpc");
            mesh::wait_eq(&format!("a {protocol} call arrives"), expected, || {
                let path = format!("/{}", marker());
                let response = match protocol {
                    "grpc" => HttpCall::grpc(&path).send_http2(port)?,
                    _ => HttpCall::get(&path).send(port)?,
                };
                let request = backend.find(&path).filter(|_| response.body == "api");
                let request = request.ok_or_else(|| format!("{response:?}"))?;
                Ok((request.headers.contains_key("x-forwarded-client-cert"), request.is_http2))
            });
        }
    }
    proxies.iter().for_each(RunningProxy::assert_no_rejections);
}

/// Returns the lines that the agent streams to the built-in proxy `id`.
fn proxy_lines(cluster: &MeshCluster, id: &str) -> impl Iterator<Item = String> + use<> {
    let port = cluster.agent().spec.http_port;
    let mut stream = TcpStream::connect((Ipv4Addr::LOCALHOST, port)).unwrap();
    // HTTP/1.0 avoids chunked encoding.
    write!(stream, "GET /v1/agent/connect/proxy-config/{id} HTTP/1.0\r\n\r\n").unwrap();
    let lines = BufReader::new(stream).lines().map(Result::unwrap);
    let max_lines = WAIT_TIMEOUT.as_secs() / Message::HEARTBEAT_INTERVAL.as_secs();
    lines.skip_while(|line| !line.is_empty()).skip(1).take(max_lines as usize)
}

/// Returns the updates of a stream without deltas.
fn proxy_updates(cluster: &MeshCluster, id: &str) -> impl Iterator<Item = Update> + use<> {
    proxy_lines(cluster, id).filter_map(|line| match Message::decode(line.as_bytes()).unwrap() {
        Message::Update(update) => Some(update),
        Message::Heartbeat => None,
        Message::Error(error) => panic!("{error}"),
    })
}

#[test]
fn one_health_change_among_2000_exports_sends_one_set_of_endpoints() {
    const EXPORTS: usize = 2_000;
    let scratch = Scratch::new("mesh-many-exports").unwrap();
    let east = ClusterSpec::new("east").with_client_agent().start(&scratch);
    let west = ClusterSpec::new("west").start(&scratch);
    mesh::peer(&east, &west);
    // The gateway needs only the peer's CA roots, and importing every export would be slow.
    let synced =
        east.agent().cli(&["peering", "read", "-name=west", "-wait=synced", "-timeout=2m"]);
    assert!(synced.as_ref().is_ok_and(|output| output.status.success()), "{synced:?}");
    drop(west);
    let set_status = |name: &str, status: &str| {
        let check = json!({"CheckID": name, "Name": name, "ServiceID": name, "Status": status});
        let request = json!({"Node": "host", "Address": "127.0.0.1", "Check": check});
        east.request("PUT", "/v1/catalog/register", &request);
    };
    east.request("PUT", "/v1/catalog/register", &json!({"Node": "host", "Address": "127.0.0.1"}));
    let names: Vec<String> = (0..EXPORTS).map(|number| format!("s{number}")).collect();
    for chunk in names.chunks(100) {
        let register = |name| {
            let service =
                json!({"ID": name, "Service": name, "Port": 1, "Connect": {"Native": true}});
            json!({"Service": {"Verb": "set", "Node": "host", "Service": service}})
        };
        east.request("PUT", "/v1/txn", &chunk.iter().map(register).collect());
    }
    let gateway = json!({"Name": "gateway", "Kind": "mesh-gateway", "Port": 1});
    east.request("PUT", "/v1/agent/service/register", &gateway);
    east.wait_for_passing("gateway", 1);
    east.export(&["*"], "west");

    let mut updates = proxy_updates(&east, "gateway");
    updates.find(|update| update.endpoints.len() == EXPORTS).unwrap();
    for (name, status) in [("s7", "critical"), ("s1999", "critical"), ("s7", "passing")] {
        set_status(name, status);
        let Update { plan, endpoints, leaves, .. } = updates.next().unwrap();
        assert_eq!((plan.is_some(), endpoints.len(), leaves.len()), (false, 1, 0));
        assert_eq!(endpoints[0].1.error.is_none(), status == "passing");
    }
}

#[test]
fn only_a_proxy_that_announces_deltas_gets_them() {
    let scratch = Scratch::new("mesh-endpoint-deltas").unwrap();
    let east = ClusterSpec::new("east").with_client_agent().start(&scratch);
    east.request("PUT", "/v1/catalog/register", &json!({"Node": "host", "Address": "127.0.0.1"}));
    let register = |port: u16| {
        let id = format!("db{port}");
        let service = json!({"ID": id, "Service": "db", "Port": port, "Connect": {"Native": true}});
        json!({"Service": {"Verb": "set", "Node": "host", "Service": service}})
    };
    east.request("PUT", "/v1/txn", &(1..=100).map(register).collect());
    let upstreams = json!([{"DestinationName": "db", "LocalBindPort": 2}]);
    let proxy =
        json!({"DestinationServiceName": "web", "LocalServicePort": 3, "Upstreams": upstreams});
    let proxy = json!({"Name": "proxy", "Kind": "connect-proxy", "Port": 1, "Proxy": proxy});
    east.request("PUT", "/v1/agent/service/register", &proxy);

    let has_healthy = |update: &Update, count| {
        update.endpoints.iter().any(|(_, found)| found.endpoints.healthy_count() == count)
    };
    let mut whole = proxy_updates(&east, "proxy");
    let mut codec = DeltaCodec::default();
    let mut patched = proxy_lines(&east, "proxy?deltas=1").filter_map(|line| {
        let Message::Update(update) = codec.decode(line.as_bytes()).unwrap() else { return None };
        Some((update, line))
    });
    whole.find(|update| has_healthy(update, 100)).unwrap();
    patched.find(|(update, _)| has_healthy(update, 100)).unwrap();

    let check = json!({"CheckID": "c", "Name": "c", "ServiceID": "db7", "Status": "critical"});
    let request = json!({"Node": "host", "Address": "127.0.0.1", "Check": check});
    east.request("PUT", "/v1/catalog/register", &request);
    let (update, line) = patched.find(|(update, _)| has_healthy(update, 99)).unwrap();
    assert_eq!(update.endpoints, whole.find(|update| has_healthy(update, 99)).unwrap().endpoints);
    let sent = &serde_json::from_str::<Value>(&line).unwrap()["Update"];
    assert!(sent["Endpoints"].is_null() && sent["EndpointDeltas"].to_string().len() < 512);
}
