//! A quarantine that lasts, because the server has no other server to be repaired from.

use std::fs;

use product_tests::binary::{self, Build};
use product_tests::cluster::Datacenter;
use product_tests::scratch::Scratch;
use serde_json::json;

use crate::rpc::client::Session;

const NODE: &str = "dc1-s1";

#[test]
fn quarantined_server_sends_consuls_agents_away_and_says_why_it_is_not_repaired() {
    let scratch = Scratch::new("quarantine").unwrap();
    let binary = binary::path(Build::Plain).unwrap();
    let hcl = "performance { rpc_hold_timeout = \"1s\" }\n";
    let mut dc = Datacenter::start(&scratch, &binary, "dc1", 1, hcl);
    dc.wait("a key is written", || dc.agent(NODE).request_json("PUT", "/v1/kv/key", "value"));
    dc.kill(NODE);
    let record = dc.data_dir(NODE).join("raft/snapshot-diverged.json");
    fs::write(&record, "{}").unwrap();
    dc.launch(NODE);
    dc.wait("the doctor names the cause", || {
        let report = dc.agent(NODE).request_json("GET", "/v1/operator/doctor", "")?.to_string();
        let parts = ["server.quarantined", "The repair fails", "snapshot-diverged.json"];
        parts.iter().all(|part| report.contains(part)).then_some(()).ok_or(report)
    });
    let read = dc.agent(NODE).request("GET", "/v1/kv/key?stale", "").unwrap();
    assert!(read.status == 500 && read.body.contains("differs"), "{read:?}");
    let request = json!({"Datacenter": "dc1", "AllowStale": true});
    let error = Session::new(dc.agent(NODE)).call("Catalog.ListNodes", &request).unwrap_err();
    assert!(error.contains("No cluster leader"), "{error}");

    dc.kill(NODE);
    fs::remove_file(record).unwrap();
    dc.launch(NODE);
    dc.wait("the key is read", || dc.agent(NODE).request_json("GET", "/v1/kv/key", ""));
}
