//! Tests a service above 8 MiB, the maximum for a peering without deltas.

use std::path::Path;

use product_tests::binary;
use product_tests::peers::{self, Cluster};
use product_tests::scratch::Scratch;
use serde_json::json;

use crate::consul_binary;

const INSTANCES: usize = 20;
const TAG_BYTES: usize = 450_000;

/// Returns the exporter and the importer.
fn export_huge_service(scratch: &Scratch, exporter: &Path, importer: &Path) -> (Cluster, Cluster) {
    let alpha = Cluster::start(scratch, exporter, "alpha", "west");
    let beta = Cluster::start(scratch, importer, "beta", "east");
    peers::connect(&alpha, &beta);
    for node in 0..INSTANCES {
        let service = json!({"Service": "huge", "Tags": ["x".repeat(TAG_BYTES)]});
        let row = json!({"Node": format!("n{node}"), "Address": "192.0.2.1", "Service": service});
        alpha.request_json("PUT", "/v1/catalog/register", &row.to_string());
    }
    alpha.export(&["huge"]);
    (alpha, beta)
}

fn assert_imported_whole_and_current(exporter: &Path, importer: &Path) {
    let scratch = Scratch::new("oversized").unwrap();
    let (alpha, beta) = export_huge_service(&scratch, exporter, importer);
    let wait_for_nodes = |before: usize, after: usize| {
        beta.wait_for("/v1/catalog/nodes?peer=east", "the update is imported", |nodes| {
            let count = nodes.as_array().unwrap().len();
            assert!(count == before || count == after, "a partial update has {count} nodes");
            count == after
        });
    };
    wait_for_nodes(0, INSTANCES);
    let node = beta.request_json("GET", "/v1/catalog/node/n0?peer=east", "");
    assert_eq!(node["Services"]["huge"]["Tags"][0].as_str().map(str::len), Some(TAG_BYTES));

    alpha.request_json("PUT", "/v1/catalog/deregister", r#"{"Node": "n0"}"#);
    wait_for_nodes(INSTANCES, INSTANCES - 1);
    beta.assert_synced();
}

/// Covers peering/I-13 in `tests/inventory/peering.md`.
#[test]
fn service_above_the_message_limit_is_imported_whole_and_stays_current() {
    assert_imported_whole_and_current(&consul_binary(), &consul_binary());
}

#[test]
#[ignore = "release: upgrade"]
fn service_above_the_message_limit_crosses_to_and_from_the_last_release() {
    assert_imported_whole_and_current(&binary::last_release(), &consul_binary());
    assert_imported_whole_and_current(&consul_binary(), &binary::last_release());
}
