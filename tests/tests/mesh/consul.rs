//! Calls and peering through mesh gateways, with Consul and its Envoys on the other side.

use std::process::Command;

use product_tests::mesh::{
    self, ClusterSpec, GatewaySpec, MeshCluster, Proxy, RunningProxy, Service, ServiceSpec,
};
use product_tests::scratch::Scratch;
use serde_json::{Value, json};

use crate::backend::{HttpBackend, TcpBackend};
use crate::call::{self, HttpCall, marker};
use crate::control_plane::peer_through_gateways;

/// A cluster that exports `db` and `api`, and whose `web` calls those of its peer.
struct Side {
    db: Service,
    web: Service,
    db_backend: TcpBackend,
    api_backend: HttpBackend,
    gateway: RunningProxy,
    sidecars: [RunningProxy; 3],
    cluster: MeshCluster,
}

impl Side {
    fn start(cluster: MeshCluster, peer: &str, proxy: Proxy) -> Self {
        let db_backend = TcpBackend::start(&format!("{}-db", cluster.name));
        let api_backend = HttpBackend::start(&format!("{}-api", cluster.name));
        peer_through_gateways(&cluster);
        cluster.set_protocol("api", "http");
        let db = cluster.register(ServiceSpec::new("db", db_backend.port));
        let api = cluster.register(ServiceSpec::new("api", api_backend.port));
        let upstream = |name: &str, mode: &str| {
            let mode = json!({"Mode": mode});
            json!({"DestinationName": name, "DestinationPeer": peer, "MeshGateway": mode})
        };
        let web = ServiceSpec::client("web").upstream_with("db", upstream("db", "local"));
        let web = cluster.register(web.upstream_with("api", upstream("api", "remote")));
        let gateway = cluster.start_gateway(&GatewaySpec::mesh(), proxy);
        let sidecars = [&db, &api, &web].map(|service| cluster.start_sidecar(service, proxy));
        cluster.wait_for_passing("mesh-gateway", 1);
        cluster.export(&["db", "api"], peer);
        cluster.allow("db", &[&format!("{peer}/web")]);
        let permissions = json!([
            {"Action": "allow", "HTTP": {"PathPrefix": "/open/"}},
            {"Action": "deny", "HTTP": {"PathPrefix": "/"}},
        ]);
        let source = json!({"Name": "web", "Peer": peer, "Permissions": permissions});
        cluster.set_intentions("api", &json!([source]));
        Self { db, web, db_backend, api_backend, gateway, sidecars, cluster }
    }

    fn assert_calls(&self, other: &Self) {
        let (name, api) = (&other.cluster.name, self.web.upstream("api"));
        call::wait_for_tcp(self.web.upstream("db"), &format!("{name}-db"));
        let (open, closed) = (format!("/open/{}", marker()), format!("/closed/{}", marker()));
        call::wait_for_http(api, &open, &format!("{name}-api"));
        let header = &other.api_backend.find(&open).unwrap().headers["x-forwarded-client-cert"];
        let caller = format!("/dc/{}/svc/web", self.cluster.name);
        assert!(header.contains(&caller) && header.contains("/gateway/mesh/"), "{header}");
        assert_eq!(HttpCall::get(&closed).send(api).unwrap().status, 403);
        assert!(!other.api_backend.has_received(&closed));
    }
}

/// Runs a printed command in a shell, against `cluster` and with its binary.
fn run_advice(cluster: &MeshCluster, command: &Value) -> String {
    let spec = &cluster.agent().spec;
    let script = format!("consul() {{ \"$0\" \"$@\"; }}; {}", command.as_str().unwrap());
    let mut shell = Command::new("sh");
    shell.env_clear().env("CONSUL_HTTP_ADDR", format!("127.0.0.1:{}", spec.http_port));
    let output = shell.arg("-c").arg(script).arg(&spec.binary).output().unwrap();
    assert!(output.status.success(), "{command}: {output:?}");
    String::from_utf8(output.stdout).unwrap()
}

/// Consul cannot be asked, so its hops are unknown, and the advice must show them there.
fn assert_diagnosis_advises_consul(ours: &Side, theirs: &Side) {
    let path = "/v1/agent/troubleshoot/call?source=web&destination=peer:theirs/db";
    let unchecked = |report: &Value| {
        let mut findings = report["Findings"].as_array().unwrap().iter();
        findings.find(|finding| finding["Code"] == "destination.unchecked").cloned()
    };
    let report = ours.cluster.wait_for(path, |report| unchecked(report).is_some());
    assert_eq!(report["Status"], "unknown", "{report}");
    let finding = unchecked(&report).unwrap();
    assert!(finding["Summary"].as_str().unwrap().contains("it runs Consul"), "{finding}");

    theirs.cluster.request("PUT", "/v1/agent/check/fail/service:db?note=no-disk", &Value::Null);
    let is_down = |report: &Value| report["Findings"][0]["Kind"] == "ImportsCritical";
    let doctor = ours.cluster.wait_for("/v1/peering/doctor/theirs", is_down);
    assert!(run_advice(&theirs.cluster, &doctor["Steps"][0]["Command"]).contains("no-disk"));
    let commands = finding["Commands"].as_array().unwrap();
    let shown = ["ours", r#""Name": "db""#, "db-sidecar-proxy", "no-disk", r#""Peer": "ours""#];
    assert_eq!(commands.len(), shown.len());
    for (command, expected) in commands.iter().zip(shown) {
        let output = run_advice(&theirs.cluster, command);
        assert!(output.contains(expected), "{command}: {output}");
    }
    theirs.cluster.set_check(&theirs.db, "pass");
    call::wait_for_tcp(ours.web.upstream("db"), "theirs-db");
}

/// Consul dials without its own gateway if that has not yet learned of the new peering. It tries
/// the gateway again only when the stream ends.
fn redial_through_consuls_gateway(ours: &mut Side, theirs: &Side) {
    const CHAIN: &str = "mesh_gateway_remote_peering_servers";
    mesh::wait_eq("Consul's gateway knows the peering", true, || {
        Ok(theirs.gateway.stats()?.keys().any(|name| name.contains(CHAIN)))
    });
    let is_active = |row: &Value| row["State"] == "ACTIVE";
    ours.cluster.wait_for("/v1/peering/theirs", is_active);
    if theirs.gateway.stat(&format!("tcp.{CHAIN}"), "downstream_cx_total") == Ok(0) {
        ours.cluster.datacenter.kill("ours-s1");
        ours.cluster.datacenter.launch("ours-s1");
        ours.cluster.wait_for("/v1/peering/theirs", is_active);
    }
}

fn peer_and_call(name: &str, proxy: Proxy, consul_dials: bool) {
    let oracle = product_tests::binary::oracle();
    let scratch = Scratch::new(name).unwrap();
    let spec = ClusterSpec::new("theirs").with_binary(&oracle);
    let theirs = spec.with_hcl("disable_update_check = true").start(&scratch);
    let theirs = Side::start(theirs, "ours", Proxy::Envoy);
    let mut ours = Side::start(ClusterSpec::new("ours").start(&scratch), "theirs", proxy);
    if consul_dials {
        mesh::peer(&ours.cluster, &theirs.cluster);
        redial_through_consuls_gateway(&mut ours, &theirs);
    } else {
        mesh::peer(&theirs.cluster, &ours.cluster);
    }
    let (acceptor, dialer) = if consul_dials { (&ours, &theirs) } else { (&theirs, &ours) };
    let path = format!("/v1/peering/{}", acceptor.cluster.name);
    let gateway = format!("127.0.0.1:{}", acceptor.gateway.port);
    assert_eq!(dialer.cluster.get(&path)["PeerServerAddresses"], json!([gateway]));
    ours.assert_calls(&theirs);
    theirs.assert_calls(&ours);

    let role = if consul_dials { "remote_peering_servers" } else { "local_peering_server" };
    let forwarded = theirs.gateway.stat(&format!("tcp.mesh_gateway_{role}"), "downstream_cx_total");
    assert!(forwarded.unwrap() > 0);
    // A direct stream would be a finding.
    ours.cluster.wait_for("/v1/peering/doctor/theirs", |report| report["Verdict"] == "OK");

    assert_diagnosis_advises_consul(&ours, &theirs);

    // Consul learns the health of the instances behind the gateway.
    for (verb, status) in [("fail", "critical"), ("pass", "passing")] {
        ours.cluster.set_check(&ours.db, verb);
        let has_status = |rows: &Value| rows[0]["Checks"][0]["Status"] == status;
        theirs.cluster.wait_for("/v1/health/connect/db?peer=ours", has_status);
    }
    call::wait_for_tcp(theirs.web.upstream("db"), "ours-db");
    for (caller, callee) in [(&ours, &theirs), (&theirs, &ours)] {
        let source = json!({"Name": "web", "Peer": caller.cluster.name, "Action": "deny"});
        callee.cluster.set_intentions("db", &json!([source]));
        call::wait_for_tcp_denial(caller.web.upstream("db"), &callee.db_backend);
    }
    ours.sidecars.iter().chain([&ours.gateway]).for_each(RunningProxy::assert_no_rejections);
    dialer.cluster.request("DELETE", &path, &Value::Null);
    let path = format!("/v1/peering/{}", dialer.cluster.name);
    acceptor.cluster.wait_for(&path, |row| row["State"] == "TERMINATED");
}

#[test]
#[ignore = "release: consul"]
fn envoys_call_and_serve_a_consul_that_accepts() {
    peer_and_call("mesh-consul-accepts-envoy", Proxy::Envoy, false);
}

#[test]
#[ignore = "release: consul"]
fn envoys_call_and_serve_a_consul_that_dials() {
    peer_and_call("mesh-consul-dials-envoy", Proxy::Envoy, true);
}

#[test]
#[ignore = "release: consul"]
fn builtin_proxies_call_and_serve_a_consul_that_accepts() {
    peer_and_call("mesh-consul-accepts-builtin", Proxy::BuiltIn, false);
}

#[test]
#[ignore = "release: consul"]
fn builtin_proxies_call_and_serve_a_consul_that_dials() {
    peer_and_call("mesh-consul-dials-builtin", Proxy::BuiltIn, true);
}
