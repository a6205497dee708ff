//! Tests `consul peering generate-token -export -allow` against agents with default-deny ACLs.

use model::PeeringToken;
use product_tests::agent::{Agent, AgentSpec};
use product_tests::binary::{self, Build};
use product_tests::peers::Cluster;
use product_tests::scratch::Scratch;
use serde_json::{Value, json};

const MANAGEMENT_TOKEN: &str = "7e57f00d-0000-4000-8000-00000000c0de";
const GENERATE: &str = "peering generate-token -name west";

fn start(scratch: &Scratch, name: &str, peer: &'static str) -> Cluster {
    let mut spec = AgentSpec::new(&binary::path(Build::Plain).unwrap(), name, name);
    let tokens = format!("tokens {{ initial_management = \"{MANAGEMENT_TOKEN}\" }}");
    spec.extra_hcl = format!("acl {{ enabled = true default_policy = \"deny\" {tokens} }}");
    let mut agent = Agent::start(scratch, spec).unwrap();
    agent.token = Some(MANAGEMENT_TOKEN.to_owned());
    agent.wait_for("/v1/acl/token/self", "ACLs are ready", |_| true);
    Cluster { agent, peer }
}

/// Checks a command's exit code and standard error, and returns its standard output.
#[track_caller]
fn run(cluster: &Cluster, line: &str, code: i32, expected: &str) -> String {
    let output = cluster.agent.cli(&line.split(' ').collect::<Vec<_>>()).unwrap();
    let stderr = String::from_utf8(output.stderr).unwrap();
    assert!(output.status.code() == Some(code) && stderr.contains(expected), "{stderr}");
    String::from_utf8(output.stdout).unwrap()
}

fn put(cluster: &Cluster, path: &str, body: &Value) -> Value {
    cluster.request_json("PUT", path, &body.to_string())
}

fn get(cluster: &Cluster, path: &str) -> Value {
    cluster.request_json("GET", path, "")
}

#[test]
fn grants_access_and_can_be_repeated_on_an_established_peering() {
    let scratch = Scratch::new("peer-access").unwrap();
    let east = start(&scratch, "east", "west");
    let west = start(&scratch, "west", "east");
    east.register("api", 9001);
    let legacy = json!({
        "SourceName": "old", "DestinationName": "api", "Action": "deny", "Meta": {"owner": "a"},
    });
    east.request_json("POST", "/v1/connect/intentions", &legacy.to_string());
    let old_source = || get(&east, "/v1/config/service-intentions/api")["Sources"][0].clone();
    let before = old_source();

    let command = format!("{GENERATE} -export api -allow web");
    let output = run(&east, &command, 0, "consul peering establish -name east");
    let token = output.strip_suffix('\n').unwrap();
    assert_eq!(PeeringToken::decode(token).unwrap().encode(), token);
    assert_eq!(old_source(), before);
    // A dry run must not invalidate the token.
    assert!(run(&east, &format!("{command} -dry-run"), 0, "").contains("unchanged  Export api"));
    let establish = format!("peering establish -name east -peering-token {token}");
    run(&west, &establish, 0, "");
    west.wait_for_imported("api", "passing");
    let check =
        |name| format!("/v1/connect/intentions/check?destination=api&source=peer:west/{name}");
    east.wait_for(&check("web"), "web is allowed", |result| result["Allowed"] == true);
    assert_eq!(get(&east, &check("other"))["Allowed"], false);

    let entries = get(&east, "/v1/config/");
    run(&west, &establish, 1, "is already active and was not changed");
    let again = run(&east, &format!("{command} -format=json"), 0, "");
    let again: Value = serde_json::from_str(&again).unwrap();
    assert_eq!(again["Steps"][0]["State"], "unchanged");
    assert_eq!(again["Findings"][0]["Code"], "export.no-sidecar");
    assert_eq!(again["Next"][0]["Command"], "consul peering doctor -name west");
    assert!(again["PeeringToken"].is_string());
    assert_eq!(get(&east, "/v1/config/"), entries);
    east.set_check("api", "fail");
    west.wait_for_imported("api", "critical");

    run(&west, "peering generate-token -name east -export web", 1, "already an established");
    assert_eq!(get(&west, "/v1/config/"), json!([]));
}

#[test]
fn establish_grants_access_only_together_with_the_peering() {
    let scratch = Scratch::new("peer-access-establish").unwrap();
    let east = start(&scratch, "east", "west");
    let west = start(&scratch, "west", "east");
    west.register("api", 9001);
    let superseded = run(&east, GENERATE, 0, "");
    let token = run(&east, GENERATE, 0, "");
    let establish = |token: &str| {
        format!(
            "peering establish -name east -peering-token {} -export api -allow web",
            token.trim()
        )
    };
    put(&west, "/v1/acl/policy", &json!({"Name": "peer", "Rules": "peering = \"write\""}));
    let weak = put(&west, "/v1/acl/token", &json!({"Policies": [{"Name": "peer"}]}));
    let weak = weak["SecretID"].as_str().unwrap();
    run(&west, &format!("{} -token {weak}", establish(&token)), 1, "mesh:write");
    run(&west, &establish(&superseded), 1, "Error establishing");
    assert_eq!(get(&west, "/v1/config/"), json!([]));

    run(&west, &establish(&token), 0, "done       Allow web in east to call api");
    east.wait_for_imported("api", "passing");
}

#[test]
fn writes_nothing_unless_everything_is_permitted() {
    let scratch = Scratch::new("peer-access-denied").unwrap();
    let east = start(&scratch, "east", "west");
    let sources = json!([{"Name": "batch", "Peer": "west", "Action": "deny"}]);
    put(
        &east,
        "/v1/config",
        &json!({"Kind": "service-intentions", "Name": "*", "Sources": sources}),
    );
    let entries = get(&east, "/v1/config/");
    let rules = [
        "peering = \"write\"",
        "mesh = \"write\"",
        "service \"api\" { policy = \"read\" intentions = \"write\" }",
        "service \"db\" { policy = \"read\" intentions = \"write\" }",
    ];
    let with_rules = |count: usize| {
        let name = format!("first-{count}");
        put(&east, "/v1/acl/policy", &json!({"Name": name, "Rules": rules[..count].join("\n")}));
        let token = put(&east, "/v1/acl/token", &json!({"Policies": [{"Name": name}]}));
        let secret = token["SecretID"].as_str().unwrap();
        format!("{GENERATE} -token {secret} -export api -export db -allow web")
    };
    for (count, missing) in ["peering:write", "mesh:write", "\"api\"", "\"db\""].iter().enumerate()
    {
        run(&east, &with_rules(count), 1, missing);
    }
    let command = with_rules(rules.len());
    run(&east, &format!("{command} -allow batch"), 1, "denial of peer:west/batch => *");
    run(&east, &format!("{command} -server-external-addresses x"), 1, "not a host:port");
    assert!(run(&east, &format!("{command} -dry-run"), 0, "").contains("planned    Export db"));
    assert_eq!(get(&east, "/v1/config/"), entries);
    assert_eq!(get(&east, "/v1/peerings"), json!([]));
    run(&east, &command, 0, "done       Allow web in west to call db");
}

#[test]
fn concurrent_commands_in_a_namespace_lose_no_change() {
    let scratch = Scratch::new("peer-access-tenancy").unwrap();
    let east = &start(&scratch, "east", "west");
    put(east, "/v1/partition", &json!({"Name": "finance"}));
    put(east, "/v1/namespace?partition=finance", &json!({"Name": "pay"}));
    std::thread::scope(|scope| {
        for peer in 0..4 {
            let flags = "-partition finance -namespace pay -export api -allow shop/web";
            scope.spawn(move || run(east, &format!("{GENERATE}{peer} {flags}"), 0, "pay/api"));
        }
    });
    let intentions = get(east, "/v1/config/service-intentions/api?partition=finance&ns=pay");
    assert_eq!(intentions["Sources"][3]["Namespace"], "shop");
    let exports = get(east, "/v1/config/exported-services/finance?partition=finance");
    assert_eq!(exports["Services"][0]["Namespace"], "pay");
    assert_eq!(exports["Services"][0]["Consumers"].as_array().unwrap().len(), 4);
    assert_eq!(get(east, "/v1/config/"), json!([]));
}

#[test]
fn blocked_endpoints_also_block_exports_and_intentions() {
    for (endpoint, flags) in [("config", "-export api"), ("connect", "-export api -allow web")] {
        let scratch = Scratch::new("peer-access-blocked").unwrap();
        let mut spec = AgentSpec::new(&binary::path(Build::Plain).unwrap(), "east", "east");
        spec.extra_hcl = format!("http_config {{ block_endpoints = [\"/v1/{endpoint}\"] }}");
        let east = Cluster { agent: Agent::start(&scratch, spec).unwrap(), peer: "west" };
        run(&east, &format!("{GENERATE} {flags}"), 1, "Endpoint is blocked");
        run(&east, GENERATE, 0, "");
    }
}
