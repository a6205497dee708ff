//! Tests for `consul status`.

use serde_json::{Value, json};

use crate::run::CliRunner;
use crate::server::{MockResponse, MockServer};

const DOCTOR: &str = "/v1/operator/doctor";
const SERVICES: &str = "/v1/internal/ui/services";
const PEERS: &str = "/v1/peering/doctor/";
const STATES: &str = "/v1/peerings";

fn peer(name: &str, verdict: &str) -> Value {
    json!({"Name": name, "Verdict": verdict, "Summary": "summary", "Details": [], "Steps": [],
        "Findings": [], "Addresses": [], "Imported": [], "Exported": []})
}

/// Runs the command against a healthy cluster with `changes`, in which a number is an HTTP error.
/// Checks that the text fits a screen, and agrees with the JSON and with `doctor`.
fn status(changes: &[(&str, Value)]) -> (String, Value) {
    let healthy = [
        (DOCTOR, json!({"Status": "ok", "Leader": "s1", "Servers": [{"Status": "ok"}]})),
        (SERVICES, json!([{"Name": "web", "InstanceCount": 1, "ChecksPassing": 2}])),
        (PEERS, json!([peer("west", "OK")])),
        (STATES, json!([{"Name": "west", "State": "ACTIVE"}])),
        ("/v1/status/leader", json!("127.0.0.1:8300")),
        ("/v1/agent/self", json!({"Config": {"NodeName": "s1", "Datacenter": "east"}})),
        ("/v1/agent/services", json!({"web-1": {"Service": "web"}})),
    ];
    let responses = healthy.iter().map(|route| {
        let (path, body) = changes.iter().find(|it| it.0 == route.0).unwrap_or(route);
        let code = u16::try_from(body.as_u64().unwrap_or(200)).unwrap();
        MockResponse::new("GET", path, code, &body.to_string())
    });
    let runner = CliRunner::against(&MockServer::start(responses.collect()));
    let text = runner.consul(&["status"]);
    let json = runner.consul(&["cluster", "status", "-format=json"]);
    let has_broken_peer = text.stdout.contains("Peers     1 BROKEN");
    let exit = if has_broken_peer { 1 } else { runner.consul(&["doctor"]).exit };
    assert_eq!([text.exit, json.exit], [exit; 2], "{text:?}");
    let json: Value = serde_json::from_str(&json.stdout).unwrap();
    let verdict = format!("\n{}: ", json["Status"].as_str().unwrap().to_uppercase());
    assert!(text.stdout.contains(&verdict) && text.stdout.lines().count() <= 40, "{text:?}");
    (text.stdout, json)
}

#[test]
fn shows_host_cluster_services_and_peers() {
    let expected = "Host      s1, with web\nCluster   east, leader s1, 1/1 servers OK\n\n\
        Services  1 passing\n  web  passing  1 instance, 2/2 node and service checks passing\n\n\
        Peers     1 OK\n  west  OK  summary\n\nOK: no problems found.\n";
    assert_eq!(status(&[]).0, expected);
}

#[test]
fn is_not_ok_over_a_failing_or_unchecked_part() {
    for (path, body, expected) in [
        (SERVICES, json!([{"Name": "db", "ChecksCritical": 1}]), "db  critical"),
        (SERVICES, json!([{"Name": "db\nOK: "}]), "1 unchecked"),
        (SERVICES, json!(500), "Services  not listed"),
        (PEERS, json!([peer("west", "BROKEN")]), "west  BROKEN  summary\n\nBROKEN: see the peers"),
        (PEERS, json!(403), "service:read and node:read\n  west  UNKNOWN  ACTIVE"),
        (DOCTOR, json!(403), "web  passing"),
        (DOCTOR, json!({"Status": "warning", "Leader": "s1"}), "the diagnosis is incomplete"),
        (DOCTOR, json!({"Leader": "s1"}), "the diagnosis is incomplete"),
        (DOCTOR, json!({"Status": "broken"}), "Services  not listed: no leader is known"),
    ] {
        let (text, _) = status(&[(path, body)]);
        assert!(text.contains(expected) && !text.contains("\nOK: "), "{text}");
    }
}

#[test]
fn denied_list_is_not_shown_as_empty() {
    let (text, json) = status(&[(PEERS, json!(403)), (STATES, json!(403))]);
    assert!(text.contains("Peers     not listed: needs peering:read"), "{text}");
    assert!(text.contains("no problems found, but ACLs may hide"), "{text}");
    assert_eq!(json["Peers"], json!({"Items": null, "Incomplete": "needs peering:read"}));
}

#[test]
fn shows_the_worst_of_a_thousand_peers_and_services() {
    let peers = (0..1000).map(|n| peer(&format!("p{n}"), if n == 999 { "BROKEN" } else { "OK" }));
    let services = (0..1000).map(|n| json!({"Name": format!("s{n}"), "ChecksCritical": n / 999}));
    let findings = vec![json!({"Status": "broken", "Summary": "cause"}); 1000];
    let report = json!({"Status": "broken", "Leader": "s1", "Findings": findings});
    let (text, json) =
        status(&[(PEERS, peers.collect()), (SERVICES, services.collect()), (DOCTOR, report)]);
    assert!(text.contains("1 BROKEN, 999 OK\n  p999  BROKEN") && text.contains("s999"), "{text}");
    assert_eq!(json["Peers"]["Items"].as_array().unwrap().len(), 1000);
}
