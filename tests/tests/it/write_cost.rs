//! Servers with little memory survive the costliest writes.

use std::fs;

use product_tests::{
    agent::{Agent, consul_command},
    cluster::Datacenter,
    growth::{self, Case, Part},
    scratch::Scratch,
};
use serde_json::{Value, json};

use crate::consul_binary;

/// The memory limit of a server in the Helm chart.
const MAX_MIB: u64 = 200;
const FREQUENT_SNAPSHOTS: &str = "raft_snapshot_threshold = 1\nraft_snapshot_interval = \"1s\"\n";

/// Asserts that no server's peak memory has exceeded the limit. The pages of the executable do not
/// count, because the kernel evicts them under a limit.
fn assert_memory_is_bounded(datacenter: &Datacenter, context: &str) {
    for server in datacenter.servers() {
        let status = fs::read_to_string(format!("/proc/{}/status", server.process.id())).unwrap();
        let mebibytes = |name: &str| {
            let line = status.lines().find_map(|line| line.strip_prefix(name)).expect(context);
            line.split_whitespace().next().unwrap().parse::<u64>().unwrap() >> 10
        };
        let peak = mebibytes("VmHWM:").saturating_sub(mebibytes("RssFile:"));
        assert!(peak <= MAX_MIB, "{context}: {} needed {peak} MiB", server.spec.node);
    }
}

fn send(agent: &Agent, method: &str, path: &str, body: &Value) -> String {
    let body = if body.is_null() { String::new() } else { body.to_string() };
    let reply = agent.request(method, path, &body).unwrap();
    assert!(reply.status < 300, "{path:.80}: {} {:.300}", reply.status, reply.body);
    reply.body
}

/// Returns the path that reads a write's data, and the request that deletes it.
fn read_and_delete(path: &str, body: &Value) -> Option<(String, (&'static str, String, Value))> {
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    let name = text(&body["Name"]);
    match path.split('?').next()? {
        "/v1/catalog/register" => {
            let service = body["Service"]["Service"].as_str().unwrap_or("web");
            let delete = ("PUT", "/v1/catalog/deregister".into(), json!({"Node": body["Node"]}));
            // A longer name does not fit a URL.
            let read = if service.len() <= 60_000 {
                format!("/v1/health/service/{service}?stale&merge-central-config")
            } else {
                "/v1/health/state/any?stale".into()
            };
            Some((read, delete))
        }
        "/v1/config" => {
            let entry = format!("/v1/config/{}/{name}", text(&body["Kind"]));
            let read = match &*text(&body["Kind"]) {
                "service-resolver" | "service-router" | "service-splitter" => {
                    format!("/v1/discovery-chain/{name}")
                }
                "service-intentions" => "/v1/connect/intentions".into(),
                "ingress-gateway" | "terminating-gateway" => {
                    format!("/v1/catalog/gateway-services/{name}")
                }
                _ => entry.clone(),
            };
            Some((read + "?stale", ("DELETE", entry, Value::Null)))
        }
        // The deletion of the node removes their rows.
        "/v1/txn" | "/v1/session/create" => None,
        _ => Some(("/v1/exported-services".into(), ("DELETE", path.into(), Value::Null))),
    }
}

/// Waits until every server has a snapshot that covers all earlier writes.
fn wait_for_snapshots(datacenter: &Datacenter) {
    let stat = |server: &Agent, name: &str| {
        let own = server.request_json("GET", "/v1/agent/self", "")?;
        own["Stats"]["raft"][name]
            .as_str()
            .and_then(|it| it.parse::<u64>().ok())
            .ok_or_else(|| own.to_string())
    };
    let written = stat(datacenter.leader(), "applied_index").unwrap();
    for server in datacenter.servers() {
        datacenter.wait("a snapshot", || {
            datacenter.leader().request("PUT", "/v1/kv/tick", "1")?;
            let index = stat(server, "last_snapshot_index")?;
            if index >= written { Ok(()) } else { Err(format!("{index} of {written}")) }
        });
    }
}

#[test]
fn three_servers_survive_each_of_the_costliest_writes() {
    let scratch = Scratch::new("write-cost").unwrap();
    let mut datacenter =
        Datacenter::start(&scratch, &consul_binary(), "dc1", 3, FREQUENT_SNAPSHOTS);
    let scenarios = growth::scenarios();
    let cases = growth::costliest();
    assert_eq!(cases.len(), 10);
    for case in cases {
        let context = case.to_line();
        let writes = case.writes(&scenarios[&case.scenario]);
        for (path, body) in &writes {
            send(datacenter.leader(), "PUT", path, body);
        }
        wait_for_snapshots(&datacenter);
        assert_memory_is_bounded(&datacenter, &context);

        for node in datacenter.specs.keys().cloned().collect::<Vec<_>>() {
            datacenter.kill(&node);
        }
        datacenter.launch_all();
        datacenter.wait_for_voters(3);
        let mut requests: Vec<_> =
            writes.iter().rev().filter_map(|(path, body)| read_and_delete(path, body)).collect();
        requests.dedup();
        for (read, _) in &requests {
            send(datacenter.leader(), "GET", read, &Value::Null);
        }
        for (_, (method, path, body)) in &requests {
            send(datacenter.leader(), method, path, body);
        }
        assert_memory_is_bounded(&datacenter, &context);
    }
    datacenter.assert_equal_state();
}

#[test]
fn costly_write_is_rejected_except_for_its_health_unless_the_limit_is_removed() {
    let scratch = Scratch::new("write-cost-limit").unwrap();
    let mut datacenter = Datacenter::start(&scratch, &consul_binary(), "dc1", 1, "");
    let parts =
        vec![(Part::List("/0/0/1/Checks".into()), 600), (Part::Text("tag#".into()), 60_000)];
    let case = Case { scenario: "tags-after-checks".into(), parts };
    let [(path, checks), (_, mut tags)]: [(String, Value); 2] =
        case.writes(&growth::scenarios()[&case.scenario]).try_into().unwrap();
    send(datacenter.leader(), "PUT", &path, &checks);

    let txn = json!([{"Service": {"Verb": "set", "Node": "host", "Service": tags["Service"]}}]);
    tags["Checks"] = json!([{"CheckID": "check7", "ServiceID": "web-1", "Status": "passing"}]);
    let failover = json!({"Service": "x".repeat(20_000), "Datacenters": (0..1_000).map(|it| format!("d{it}")).collect::<Vec<_>>()});
    let resolver = json!({"Kind": "service-resolver", "Name": "web", "Failover": {"*": failover}});
    let node = json!({"Node": "n".repeat(50_000), "Address": "10.0.0.2"});
    send(datacenter.leader(), "PUT", &path, &node);
    let session = json!({"Node": node["Node"], "NodeChecks": vec!["serfHealth"; 400]});
    for (path, body) in [
        (&*path, &tags),
        ("/v1/txn", &txn),
        ("/v1/config", &resolver),
        ("/v1/session/create", &session),
    ] {
        let reply = datacenter.leader().request("PUT", path, &body.to_string()).unwrap();
        assert_eq!(reply.status, 413, "{path}: {:.300}", reply.body);
        let names_limit = ["32 MiB", "limits.max_write_cost"].map(|it| reply.body.contains(it));
        assert!(names_limit == [true; 2] && reply.body.lines().count() == 1, "{}", reply.body);
    }
    let passing = datacenter.leader().request_json("GET", "/v1/health/state/passing", "").unwrap();
    let check = passing.as_array().unwrap().iter().find(|it| it["CheckID"] == "check7").unwrap();
    assert_eq!((&check["ServiceName"], &check["ServiceTags"]), (&json!("old"), &json!([])));

    datacenter.kill("dc1-s1");
    datacenter.specs.get_mut("dc1-s1").unwrap().extra_hcl += "limits { max_write_cost = 0 }";
    datacenter.launch_all();
    send(datacenter.leader(), "PUT", &path, &tags);
}

#[test]
fn validate_names_a_service_that_the_servers_would_reject() {
    let scratch = Scratch::new("write-cost-validate").unwrap();
    let service = |name: &str, checks: usize| json!({"name": name, "tags": ["x".repeat(100_000)], "checks": vec![json!({"ttl": "1m"}); checks]});
    for (limits, is_named) in [(json!({}), true), (json!({"max_write_cost": 0}), false)] {
        let services = [service("large", 400), service("small", 300)];
        let config =
            json!({"data_dir": scratch.path("data"), "limits": limits, "services": services});
        let path = scratch.write("agent.json", &config.to_string()).unwrap();
        let output = consul_command(&consul_binary()).arg("validate").arg(path).output().unwrap();
        let notices = String::from_utf8(output.stderr).unwrap();
        assert!(output.status.success() && !notices.contains("\"small\""), "{notices}");
        assert_eq!(notices.contains("reject the service \"large\""), is_named, "{notices}");
    }
}
