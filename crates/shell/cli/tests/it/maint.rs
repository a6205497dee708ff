//! `consul maint`.

use serde_json::json;

use crate::run::{CliRunner, failure, success};
use crate::server::{MockResponse, MockServer};

#[test]
fn toggles_node_and_service_maintenance() {
    let server = MockServer::start(vec![
        MockResponse::new("PUT", "/v1/agent/maintenance", 200, ""),
        MockResponse::new("PUT", "/v1/agent/service/maintenance/web-1", 200, ""),
        MockResponse::new("GET", "/v1/agent/checks", 403, ""),
    ]);
    let run = CliRunner::against(&server);
    let outcome = run.consul(&["maint", "-enable", "-reason=new disks"]);
    assert_eq!(outcome, success("Node maintenance is now enabled\n"));
    let outcome = run.consul(&["maint", "-disable", "-service=web-1"]);
    assert_eq!(outcome, success("Service maintenance is now disabled for \"web-1\"\n"));
    let expected_requests = [
        "PUT /v1/agent/maintenance?enable=true&reason=new+disks",
        "GET /v1/agent/checks",
        "PUT /v1/agent/service/maintenance/web-1?enable=false",
    ];
    assert_eq!(server.request_lines(), expected_requests);
}

#[test]
fn lists_node_and_services_in_maintenance() {
    let check =
        |id: &str, service: &str| json!({ "CheckID": id, "ServiceID": service, "Notes": "why" });
    let server = MockServer::start(vec![
        MockResponse::get("/v1/agent/self", json!({ "Config": { "NodeName": "n1" } })),
        MockResponse::get(
            "/v1/agent/checks",
            json!({
                "_node_maintenance": check("_node_maintenance", ""),
                "_service_maintenance:web-1": check("_service_maintenance:web-1", "web-1"),
                "mem": check("mem", ""),
            }),
        ),
    ]);
    let text = "Node:\n  Name:   n1\n  Reason: why\n\nService:\n  ID:     web-1\n  Reason: why\n\n";
    assert_eq!(CliRunner::against(&server).consul(&["maint"]), success(text));
}

#[test]
fn rejects_conflicting_flags() {
    for (line, text) in [
        (&["maint", "-enable", "-disable"][..], "Only one of -enable or -disable may be provided"),
        (&["maint", "-disable", "-reason=x"], "Reason may only be provided with -enable"),
        (&["maint", "-service=x"], "Service requires either -enable or -disable"),
    ] {
        assert_eq!(CliRunner::default().consul(line), failure(1, &format!("{text}\n")));
    }
}
