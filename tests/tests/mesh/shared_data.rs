//! Calls between peers whose terms hide instances and limit imports.

use product_tests::diagnosis::assert_exit_code_matches;
use product_tests::mesh::{self, ClusterSpec, GatewaySpec, MeshCluster, Proxy, ServiceSpec};
use product_tests::scratch::Scratch;
use serde_json::{Value, json};

use crate::backend::TcpBackend;
use crate::call;

const MARKER: &str = "secret";

fn set_terms(cluster: &MeshCluster, peer: &str, terms: &Value) {
    let path = format!("/v1/operator/peering-terms/{peer}");
    assert_eq!(cluster.request("PUT", &path, terms), true);
}

fn wait_for_imports(cluster: &MeshCluster, expected: &[&str]) {
    cluster.wait_for("/v1/catalog/services?peer=east", |services| {
        services.as_object().is_some_and(|services| services.keys().eq(expected))
    });
}

/// Waits until `consul troubleshoot call` names this cause. Its status is `unknown` instead of
/// `broken` while the latest calls have succeeded.
#[track_caller]
fn wait_for_cause(cluster: &MeshCluster, arguments: &[&str], code: &str) {
    mesh::wait("the trace names the cause", || {
        let line = [&["troubleshoot", "call", "-format=json"], arguments].concat();
        let output = cluster.agent().cli(&line)?;
        let report: Value = serde_json::from_slice(&output.stdout).map_err(|e| e.to_string())?;
        assert_exit_code_matches(output.status.code(), &report);
        let mut findings = report["Findings"].as_array().into_iter().flatten();
        let cause = findings.find(|it| it["Status"] == "broken" || it["Status"] == "unknown");
        if cause.is_some_and(|it| it["Code"] == code) { Ok(()) } else { Err(report.to_string()) }
    });
}

#[test]
fn calls_reach_hidden_instances_of_allowed_services() {
    let scratch = Scratch::new("shared-data").unwrap();
    let node_meta = format!("node_meta {{ rack = {MARKER:?} }}");
    let east = ClusterSpec::new("east").with_hcl(&node_meta).start(&scratch);
    let west = ClusterSpec::new("west").start(&scratch);
    set_terms(&west, "east", &json!({"Imports": ["api"]}));
    mesh::peer(&west, &east);
    let backend = TcpBackend::start("api");
    let api = east.register(ServiceSpec::new("api", backend.port).id(MARKER));
    east.register(ServiceSpec::new("db", backend.port).without_sidecar());
    east.allow("api", &["west/web"]);
    east.export(&["api", "db"], "west");
    let web = west.register(ServiceSpec::client("web").peer_upstream("api", "east"));
    let proxies = [
        east.start_gateway(&GatewaySpec::mesh(), Proxy::BuiltIn),
        east.start_sidecar(&api, Proxy::BuiltIn),
        west.start_sidecar(&web, Proxy::BuiltIn),
    ];
    wait_for_imports(&west, &["api", "api-sidecar-proxy"]);
    west.wait_for("/v1/peering/east", |row| {
        row["StreamStatus"]["ImportedServices"] == json!(["api"])
            && row["StreamStatus"]["OfferedServices"] == json!(["db"])
    });
    assert!(west.get("/v1/health/service/api?peer=east").to_string().contains(MARKER));

    set_terms(&east, "west", &json!({"HideInstances": true}));
    west.wait_for("/v1/catalog/nodes?peer=east", |nodes| {
        let names = nodes.as_array().into_iter().flatten().map(|node| &node["Node"]);
        names.eq(&[json!("gateway-1"), json!("hidden")])
    });
    // The restart resumes from the stored rows, and must not bring back the real ones.
    set_terms(&west, "east", &json!({"Imports": ["api", "db"]}));
    wait_for_imports(&west, &["api", "api-sidecar-proxy", "db"]);
    for service in ["api", "api-sidecar-proxy", "db"] {
        let rows = west.get(&format!("/v1/health/service/{service}?peer=east")).to_string();
        assert!(!rows.contains(MARKER), "{rows}");
    }
    call::wait_for_tcp(web.upstream("api"), "api");
    wait_for_cause(&west, &["-dns", "web", "peer:east/db"], "terms.hidden-instances");

    // The terms also apply while the peer is away.
    drop((proxies, east));
    west.wait_for("/v1/peering/east", |row| row["State"] == "FAILING");
    set_terms(&west, "east", &json!({"Imports": ["db"]}));
    wait_for_imports(&west, &["db"]);
    wait_for_cause(&west, &["-dns", "web", "peer:east/api"], "terms.not-allowed");
    set_terms(&west, "east", &json!({"Suspended": true}));
    wait_for_imports(&west, &[]);
    wait_for_cause(&west, &["-dns", "web", "peer:east/api"], "terms.suspended");
}
