//! Runs the requests in `calls.json` against the policy that the API evaluates.

use mesh::{DefaultPolicy, InboundPolicy, request::RequestSpec};
use model::intention::{Caller, Service};
use serde_json::{Value, json};

use crate::cluster::Cluster;

const CASES_JSON: &str = include_str!("../data/calls.json");

fn policy_with<'e>(entries: impl IntoIterator<Item = &'e Value>) -> InboundPolicy {
    let mut cluster = Cluster::new();
    cluster.add_peer("east", "east.consul");
    cluster.add_peer("west", "west.consul");
    cluster.export_db_to("east");
    for entry in entries {
        cluster.write_config_entry(entry);
    }
    InboundPolicy::read(&cluster.reader(), &Service::in_default_tenancy("db"))
}

fn request(case: &Value) -> RequestSpec {
    let (method, path) = case["request"].as_str().unwrap().split_once(' ').unwrap();
    let lines = case["headers"].as_array().into_iter().flatten();
    let headers = lines.map(|line| line.as_str().unwrap().split_once(':').unwrap());
    let headers = headers.map(|(name, value)| (name.into(), value.into())).collect();
    RequestSpec { method: method.into(), path: path.into(), headers }
}

#[test]
fn requests_match_call_table() {
    let text = ["home", "east", "west"].iter().fold(CASES_JSON.to_owned(), |text, name| {
        text.replace(&format!("{{{name}}}"), &format!("{name}.consul"))
    });
    let table: Value = serde_json::from_str(&text).unwrap();
    let mut count = 0;
    for group in table["groups"].as_array().unwrap() {
        let policy = policy_with(group["entries"].as_array().unwrap());
        let explicit =
            group["policy"].as_str().map(|name| DefaultPolicy::Explicit(name == "allow"));
        let default = explicit.unwrap_or(DefaultPolicy::Implied(true));
        for case in group["requests"].as_array().into_iter().flatten() {
            let uri = case["caller"].as_str().unwrap();
            let head = request(case).to_head().unwrap();
            let decision = policy.authorize_request(uri, head, default);
            let context = format!("{}: {case}: {decision:?}", group["name"]);
            assert_eq!(decision.allowed, case["allowed"], "{context}");
            assert!(
                decision.reason.starts_with(case["reason"].as_str().unwrap_or("")),
                "{context}"
            );
            count += 1;
        }
    }
    assert_ne!(count, 0);
}

#[test]
fn jwt_requirement_of_tcp_service_denies_every_call() {
    let provider = json!({
        "Kind": "jwt-provider", "Name": "sso", "Issuer": "sso",
        "JSONWebKeySet": {"Local": {"Filename": "keys.json"}},
    });
    let intentions = json!({
        "Kind": "service-intentions", "Name": "db", "JWT": {"Providers": [{"Name": "sso"}]},
        "Sources": [{"Name": "web", "Action": "allow"}],
    });
    let policy = policy_with([&provider, &intentions]);
    let default = DefaultPolicy::Explicit(true);
    let uri = "spiffe://home.consul/ns/default/dc/dc1/svc/web";
    let caller = Caller { peer: "".into(), service: Service::in_default_tenancy("web") };
    let head = || RequestSpec::default().to_head().unwrap();
    for decision in [
        policy.authorize(uri, default),
        policy.authorize_request(uri, head(), default),
        policy.decide(&caller, default),
        policy.decide_request(&caller, head(), default),
    ] {
        assert!(!decision.allowed && decision.reason.contains("requires a JWT"), "{decision:?}");
    }
}
