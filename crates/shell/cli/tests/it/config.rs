//! Tests for `consul config write` behavior that the recorded fixtures do not cover.

use serde_json::json;

use crate::run::{CliRunner, Outcome, ScratchDir, failure, success};
use crate::server::{MockResponse, MockServer};

const INTENTION: &str = "Kind = \"service-intentions\"\nName = \"backend-service\"\nSources = [ { \
                         Name = \"frontend-service\", Peer = \"cluster-02\", Action = \"allow\" } ]";

fn write_intention(exports: MockResponse) -> Outcome {
    write_intention_in("default", exports)
}

/// Writes the intention through an agent of `partition`.
fn write_intention_in(partition: &str, exports: MockResponse) -> Outcome {
    let stored = MockResponse::get(
        "/v1/config/service-intentions/backend-service",
        json!({
            "Kind": "service-intentions", "Name": "backend-service", "Partition": partition,
            "Sources": [],
        }),
    );
    let server = MockServer::start(vec![MockResponse::put("/v1/config", true), stored, exports]);
    CliRunner::against(&server).stdin(INTENTION).consul(&["config", "write", "-"])
}

#[test]
fn warns_if_intention_source_peer_lacks_export() {
    let path = "/v1/config/exported-services/default";
    let exports = |service: &str, peer: &str| {
        MockResponse::get(
            path,
            json!({
                "Kind": "exported-services", "Name": "default", "Hash": 7, "CreateIndex": 1,
                "ModifyIndex": 2, "Services": [{"Name": service, "Consumers": [{"Peer": peer}]}],
            }),
        )
    };
    let written = || success("Config entry written: service-intentions/backend-service\n");
    assert_eq!(write_intention(exports("backend-service", "cluster-02")), written());
    assert_eq!(write_intention(exports("*", "cluster-02")), written());
    assert_eq!(
        write_intention(MockResponse::new("GET", path, 500, "no")),
        written(),
        "a failed lookup yields no warning"
    );
    let with_warning = |reason: &str| Outcome {
        stderr: format!("Warning: backend-service is not exported to cluster-02 ({reason})\n"),
        ..written()
    };
    let other = with_warning("exported-services/default lists: service-name");
    assert_eq!(write_intention(exports("service-name", "cluster-02")), other);
    let other_peer = with_warning("exported-services/default lists: backend-service");
    assert_eq!(write_intention(exports("backend-service", "cluster-03")), other_peer);
    let none = with_warning("config entry exported-services/default does not exist");
    assert_eq!(write_intention(MockResponse::new("GET", path, 404, "")), none);
}

#[test]
fn export_warning_uses_the_partition_of_the_stored_intention() {
    let write = |service: &str| {
        let services = json!([{"Name": service, "Consumers": [{"Peer": "cluster-02"}]}]);
        let entry = json!({"Kind": "exported-services", "Name": "finance", "Services": services});
        let exports = MockResponse::get("/v1/config/exported-services/finance", entry);
        write_intention_in("finance", exports).stderr
    };
    assert_eq!(write("backend-service"), "");
    assert!(write("other").contains("exported-services/finance lists: other"));
}

#[test]
fn typographic_quote_error_names_the_file() {
    let scratch = ScratchDir::new("config-quotes");
    scratch.write("smart.hcl", "Kind = “service-intentions”\n");
    let server = MockServer::start(Vec::new());
    let run = CliRunner::against(&server).directory(scratch.path());
    let message = "Failed to decode config entry input: smart.hcl:1:8: illegal char: “ is a \
                typographic quote; write \"\n";
    assert_eq!(run.consul(&["config", "write", "smart.hcl"]), failure(1, message));
    assert_eq!(run.consul(&["config", "delete", "-filename=smart.hcl"]), failure(1, message));
}
