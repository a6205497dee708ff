//! A suspension ends a peer's calls, and resuming restores them even after both CAs have rotated.

use product_tests::mesh::{
    self, ClusterSpec, GatewaySpec, MeshCluster, Proxy, ServiceSpec, Traffic,
};
use product_tests::scratch::Scratch;
use serde_json::{Value, json};

use crate::backend::TcpBackend;
use crate::call::{self, TcpConnection};

fn set_suspended(cluster: &MeshCluster, peer: &str, suspended: bool) {
    let path = format!("/v1/operator/peering-terms/{peer}");
    assert_eq!(cluster.request("PUT", &path, &json!({"Suspended": suspended})), true);
}

/// Rotates the root of `cluster`, and waits until `other` has received it.
fn rotate_root(cluster: &MeshCluster, other: &MeshCluster) {
    let config = json!({"PrivateKeyType": "ec", "PrivateKeyBits": 384});
    let body = json!({"Provider": "consul", "Config": config});
    cluster.request("PUT", "/v1/connect/ca/configuration", &body);
    let path = format!("/v1/peering/{}", cluster.name);
    other.wait_for(&path, |peering| !peering["PeerCAPems"][1].is_null());
}

/// Suspends `theirs` while it calls a service of `ours`, whose proxies are of the kind `proxy`.
fn suspend_under_load(scratch: &Scratch, theirs: &MeshCluster, proxy: Proxy, has_gateway: bool) {
    let ours = ClusterSpec::new("ours").start(scratch);
    mesh::peer(theirs, &ours);
    let drain: &[&str] = match proxy {
        Proxy::Envoy => &["--", "--drain-time-s", "1", "--disable-hot-restart"],
        Proxy::BuiltIn => &[],
    };
    let _gateway =
        has_gateway.then(|| ours.start_gateway(&GatewaySpec::mesh().flags(drain), proxy));
    ours.wait_for_passing("mesh-gateway", usize::from(has_gateway));
    let backend = TcpBackend::start("db");
    let db = ours.register(ServiceSpec::new("db", backend.port));
    let _sidecar = ours.start_sidecar_with(&db, proxy, drain);
    ours.allow("db", &["theirs/web"]);
    ours.export(&["db"], "theirs");
    let web = theirs.register(ServiceSpec::client("web").peer_upstream("db", "ours"));
    let _caller = theirs.start_sidecar(&web, Proxy::Envoy);
    theirs.export(&["web"], "ours");
    let wait_for_import = |cluster: &MeshCluster, path: &str, is_expected: bool| {
        let path = format!("/v1/health/service/{path}");
        cluster.wait_for(&path, |rows: &Value| rows[0].is_object() == is_expected);
    };
    wait_for_import(&ours, "web?peer=theirs", true);
    let port = web.upstream("db");
    call::wait_for_tcp(port, "db");
    let mut open = mesh::wait("a connection works", || {
        let mut connection = TcpConnection::open(port)?;
        connection.call().map(|_| connection)
    });
    let load = Traffic::start(move || call::tcp(port));
    load.wait_for_calls(2);

    set_suspended(&ours, "theirs", true);
    call::wait_for_tcp_denial(port, &backend);
    mesh::wait_eq("the open connection has ended", true, || Ok(open.call().is_err()));
    wait_for_import(theirs, "db?peer=ours", false);
    wait_for_import(&ours, "web?peer=theirs", false);
    let before = load.tally();
    rotate_root(&ours, theirs);
    rotate_root(theirs, &ours);
    load.wait_for_calls(2);
    let after = load.tally();
    // One call may have been in progress.
    assert!(after.calls - after.failures <= before.calls - before.failures + 1, "{after:?}");

    set_suspended(&ours, "theirs", false);
    call::wait_for_tcp(port, "db");
    wait_for_import(&ours, "web?peer=theirs", true);
}

#[test]
fn builtin_sidecar_ends_a_suspended_peers_calls() {
    let scratch = Scratch::new("suspend-builtin").unwrap();
    let theirs = ClusterSpec::new("theirs").start(&scratch);
    suspend_under_load(&scratch, &theirs, Proxy::BuiltIn, false);
}

#[test]
fn envoys_end_a_suspended_peers_calls() {
    let scratch = Scratch::new("suspend-envoy").unwrap();
    let theirs = ClusterSpec::new("theirs").start(&scratch);
    suspend_under_load(&scratch, &theirs, Proxy::Envoy, true);
}

#[test]
#[ignore = "release: consul"]
fn a_consul_peer_is_suspended_and_resumed() {
    let scratch = Scratch::new("suspend-consul").unwrap();
    let spec = ClusterSpec::new("theirs").with_binary(&product_tests::binary::oracle());
    let theirs = spec.with_hcl("disable_update_check = true").start(&scratch);
    suspend_under_load(&scratch, &theirs, Proxy::BuiltIn, true);
}
