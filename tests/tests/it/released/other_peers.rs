//! Checks the invited and the former peers of cluster `a`, which the samples have from format 5.

use product_tests::cluster::Datacenter;
use serde_json::{Value, json};

use super::{FORMAT_3, FORMAT_4, ReleaseSample};
use crate::peers::Cluster;

pub(super) fn verify(sample: &ReleaseSample, a: &Datacenter, b: &Cluster) {
    if sample.dir.ends_with(FORMAT_3) || sample.dir.ends_with(FORMAT_4) {
        return;
    }
    assert_doctor_names_former_peers(a);
    for token in sample.setup["expired"].as_array().unwrap() {
        let error = establish(b, "expired", token).unwrap_err();
        assert!(error.contains("the peering token expired at"), "{error}");
    }
    for (name, token) in sample.setup["invitations"].as_object().unwrap() {
        establish(b, name, token).unwrap();
        let path = format!("/v1/peering/{name}?details");
        b.wait_for(&path, "the peer announces the suspension", |peering| {
            peering["State"] == "ACTIVE" && peering["PeerTerms"]["Suspended"] == true
        });
        a.leader().wait_for(&path, "the peering is established and suspended", |peering| {
            peering["State"] == "ACTIVE" && peering["Terms"]["Suspended"] == true
        });
    }
}

fn establish(dialer: &Cluster, name: &str, token: &Value) -> Result<Value, String> {
    let body = json!({"PeerName": name, "PeeringToken": token}).to_string();
    dialer.agent.request_json("POST", "/v1/peering/establish", &body)
}

fn assert_doctor_names_former_peers(a: &Datacenter) {
    a.leader().wait_for("/v1/operator/doctor", "both former peers are named", |report| {
        let findings = report["Findings"].as_array().into_iter().flatten();
        let shared = findings.filter(|it| it["Code"] == "peering.former-shared-ca");
        let text: String = shared.map(Value::to_string).collect();
        text.contains("twin-snap") && text.contains("twin-tail")
    });
}
