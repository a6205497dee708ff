//! Partitions share what is bounded for the whole cluster.

use product_tests::http;
use product_tests::scratch::Scratch;

use crate::restrictions::{create_token, start_with_acls};

#[test]
fn usage_names_the_largest_partition_to_the_tokens_that_may_see_it() {
    let scratch = Scratch::new("partition-usage").unwrap();
    let mut datacenter = start_with_acls(&scratch, "");
    datacenter.add_client("client", "");
    let agent = datacenter.agent("client");
    agent.request_json("PUT", "/v1/partition", r#"{"Name": "team"}"#).unwrap();
    agent.request_json("PUT", "/v1/kv/large?partition=team", &"x".repeat(300 << 10)).unwrap();
    let usage = |token: &str| {
        let args = ["operator", "usage", "instances", "-by-partition", "-token", token];
        let text = agent.cli_exits(&args, 0).unwrap();
        text.split_whitespace().collect::<Vec<_>>().join(" ")
    };

    let all = usage(&create_token(agent, "default", "operator", r#"operator = "read""#));
    assert!(all.starts_with("Partition Kind Rows Size team total "), "{all}");
    assert!(all.contains("team kv 1 300.") && all.contains("default acl-tokens"), "{all}");
    assert!(!all.contains("omitted"), "{all}");

    let own = usage(&create_token(agent, "team", "operator", r#"operator = "read""#));
    assert!(own.contains("team kv 1 300.") && !own.contains("default total"), "{own}");
    assert!(own.contains("Other partitions are omitted"), "{own}");

    let path = "/v1/operator/usage?by-partition";
    assert_eq!(http::request(agent.spec.http_port, "GET", path, "").unwrap().status, 403);
    let plain = agent.request_json("GET", "/v1/operator/usage", "").unwrap();
    assert_eq!(plain.get("Partitions"), None);
}

#[test]
fn doctor_names_the_partition_that_exhausts_the_signing_limit() {
    let scratch = Scratch::new("signing-limit").unwrap();
    let limit = "connect { enabled = true  ca_config { csr_max_per_second = 0.01 } }";
    let datacenter = start_with_acls(&scratch, limit);
    let agent = datacenter.leader();
    let mut jobs = 0..;
    datacenter.wait("doctor reports the rejections", || {
        let path = format!("/v1/agent/connect/ca/leaf/job-{}", jobs.next().unwrap());
        agent.request("GET", &path, "")?;
        let report = agent.request_json("GET", "/v1/operator/doctor?agents-only", "")?.to_string();
        let parts = ["exceed the signing limit", r#"partition \"default\""#, "CSRMaxPerSecond"];
        parts.iter().all(|part| report.contains(part)).then_some(()).ok_or(report)
    });
}
