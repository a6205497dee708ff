//! Tests that `consul peering doctor` on the importer reports an exported service that is too large
//! to send.

use product_tests::peers::{self, Cluster};
use product_tests::poll::{self, WAIT_TIMEOUT};
use product_tests::scratch::Scratch;
use serde_json::json;

use crate::consul_binary;

#[test]
fn importer_doctor_reports_oversized_service() {
    let scratch = Scratch::new("oversized").unwrap();
    let alpha = Cluster::start(&scratch, &consul_binary(), "alpha", "west");
    let beta = Cluster::start(&scratch, &consul_binary(), "beta", "east");
    peers::connect(&alpha, &beta);
    for node in 0..20 {
        let service = json!({"Service": "huge", "Tags": ["x".repeat(450_000)]});
        let row = json!({"Node": format!("n{node}"), "Address": "192.0.2.1", "Service": service});
        alpha.request_json("PUT", "/v1/catalog/register", &row.to_string());
    }
    alpha.export(&["huge"]);
    let result = poll::until(WAIT_TIMEOUT, || {
        let report = String::from_utf8(beta.agent.cli(&["peering", "doctor"])?.stdout).unwrap();
        if report.contains("the peer cannot send \"huge\"") { Ok(report) } else { Err(report) }
    });
    let report = result.unwrap();
    assert!(report.contains("8 MiB") && !report.contains("BROKEN"), "{report}");
}
