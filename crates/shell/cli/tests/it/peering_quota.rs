//! Tests for `consul peering quota set`.

use serde_json::{Value, json};

use crate::run::{CliRunner, Outcome};
use crate::server::{MockResponse, MockServer};

const PATH: &str = "/v1/operator/import-quota";

/// Runs the command, and returns its outcome and the configuration that it sent, if any.
fn set(flags: &str, cas_matches: bool) -> (Outcome, Option<Value>) {
    let stored = json!({
        "Overrides": [{"Partition": "team", "Peer": "east", "Limits": {"MaxBytes": 9}}],
        "ModifyIndex": 7, "TotalUsage": {}, "UnmatchedOverrides": [],
    });
    let server = MockServer::start(vec![
        MockResponse::get("/v1/namespace/default", json!({"Partition": "team"})),
        MockResponse::get(PATH, stored),
        MockResponse::put(PATH, cas_matches),
    ]);
    let line = format!("peering quota set {flags}");
    let outcome = CliRunner::against(&server).consul(&line.split(' ').collect::<Vec<_>>());
    let requests = server.requests();
    let put = requests.iter().find(|it| it.line.starts_with(&format!("PUT {PATH}?cas=7")));
    (outcome, put.map(|it| serde_json::from_slice(&it.body).unwrap()))
}

#[test]
fn changes_only_the_given_limits() {
    let sent = |flags| set(flags, true).1.unwrap();
    let limits = json!({"MaxInstances": 0, "MaxBytes": 9, "MaxBytesPerSecond": null});
    assert_eq!(
        sent("-partition team -name east -max-instances 0")["Overrides"][0]["Limits"],
        limits
    );
    assert_eq!(sent("-partition team -name east -max-bytes unset")["Overrides"], json!([]));
    assert_eq!(sent("-total -max-bytes 2KiB")["Total"]["MaxBytes"], 2048);
}

#[test]
fn fails_after_a_concurrent_change() {
    assert!(set("-default -max-bytes 1", false).0.stderr.contains("changed concurrently"));
}

#[test]
fn invalid_flags_write_nothing() {
    for (flags, cause) in [
        ("-max-bytes 1", "exactly one of"),
        ("-total", "at least one of"),
        ("-total -max-bytes-per-second 1MiB", "applies to each peering"),
        ("-default -partition team -max-bytes 1", "apply to all partitions"),
        ("-default -max-bytes=", "such as 512MiB"),
        ("-default -max-bytes-per-second 0", "at least 65536"),
        ("-name west -max-bytes unset", "has no override"),
    ] {
        let (outcome, sent) = set(flags, true);
        assert!(outcome.stderr.contains(cause), "{flags}: {}", outcome.stderr);
        assert_eq!((outcome.exit, sent), (1, None), "{flags}");
    }
}

#[test]
fn name_refers_to_the_default_partition_on_every_agent() {
    let (outcome, sent) = set("-name east -max-bytes 1", true);
    let sent = sent.unwrap();
    assert_eq!(sent["Overrides"][0]["Limits"]["MaxBytes"], 9);
    assert_eq!(sent["Overrides"][1]["Limits"]["MaxBytes"], 1);
    assert!(outcome.stderr.contains("add -partition team"), "{outcome:?}");
}
