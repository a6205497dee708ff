//! Tests for `-dry-run`, and for the notice after a write that ends calls.

use serde_json::{Value, json};

use crate::run::{CliRunner, Outcome, success};
use crate::server::{MockResponse, MockServer, PREVIEW_PATH};

const EXPORTS: &str = r#"{"Kind": "exported-services", "Name": "default", "CreateIndex": 1,
    "ModifyIndex": 2, "Services": [{"Name": "updates", "Consumers": [{"Peer": "acme"}]}]}"#;
const TERMS_PATH: &str = "/v1/operator/peering-terms/acme";
const GROUP_PATH: &str = "/v1/operator/peering-group/acme";
const EXACT_PATH: &str = "/v1/connect/intentions/exact";
const ROLLBACK: &str = "consul config rollback -kind exported-services -name default";

/// Each command that has `-dry-run`: its name, its arguments, and the start of its way back.
const COMMANDS: [(&str, &str, &str); 13] = [
    ("config write", "-", ROLLBACK),
    ("config delete", "-kind exported-services -name default", ROLLBACK),
    ("services export", "-name db -consumer-peers acme", ""),
    ("services unexport", "-name updates -consumer-peers acme", ROLLBACK),
    ("intention create", "-deny web db", "consul intention delete web db"),
    ("intention create", "-replace -deny web db", ROLLBACK),
    ("intention delete", "web db", ROLLBACK),
    ("peering delete", "-name acme", "consul peering generate-token -name acme -group shops"),
    ("peering suspend", "-name acme", "consul peering resume -name acme"),
    ("peering resume", "-name acme", ""),
    (
        "peering terms set",
        "-name acme -max-rate 1",
        "consul peering terms set -name acme -max-rate 5",
    ),
    (
        "peering terms set",
        "-name acme -group unset",
        "consul peering terms set -name acme -group shops",
    ),
    ("peering terms delete", "-name acme", "consul peering terms set -name acme -max-rate 5"),
];

pub(crate) fn change(kind: &str, name: &str, effect: &str) -> Value {
    json!({
        "Kind": kind, "Name": name, "Partition": "default", "Namespace": "default",
        "Effect": effect, "Differences": [], "HasHistory": true,
    })
}

pub(crate) fn harmless(changes: &[Value]) -> Value {
    json!({
        "Verdict": "ends-no-calls", "Changes": changes, "EndedCalls": [], "NewAccess": [],
        "RemovedAccess": [], "Unknowns": [], "Omitted": 0, "HasHiddenAccess": false,
    })
}

pub(crate) fn rejection(index: usize, status: u16, text: &str) -> MockResponse {
    MockResponse::new("POST", PREVIEW_PATH, status, text)
        .header("X-Consul-Preview-Request", &index.to_string())
}

fn harmful() -> Value {
    let mut preview = harmless(&[change("exported-services", "default", "updated")]);
    preview["Verdict"] = json!("ends-calls");
    preview["Changes"][0]["Differences"] =
        json!([{"Sign": "Removed", "Text": "updates to peer acme"}]);
    preview["RemovedAccess"] =
        json!([{"Kind": "export", "Source": "peer:acme", "Destination": "updates"}]);
    preview["EndedCalls"] = json!([{
        "Source": "peer:acme/web", "Destination": "updates", "CallsPerSecond": 12.25, "HTTP": true,
        "LastCallSeconds": 3, "Code": troubleshoot::report::Code::SetupNotReady,
        "Reason": "no longer exported",
    }]);
    preview
}

/// Starts an agent that accepts every command of [`COMMANDS`].
fn agent(preview: MockResponse) -> MockServer {
    let exports: Value = serde_json::from_str(EXPORTS).unwrap();
    MockServer::start(vec![
        preview,
        MockResponse::put("/v1/config", true),
        MockResponse::get("/v1/config/exported-services", json!([exports])),
        MockResponse::get("/v1/config/exported-services/default", exports),
        MockResponse::delete("/v1/config/exported-services/default", json!({})),
        MockResponse::post("/v1/connect/intentions", json!({"ID": "x"})),
        MockResponse::get(EXACT_PATH, json!({"Action": "allow"})),
        MockResponse::put(EXACT_PATH, true),
        MockResponse::delete(EXACT_PATH, true),
        MockResponse::get("/v1/peering/acme", json!({})),
        MockResponse::delete("/v1/peering/acme", ""),
        MockResponse::get(TERMS_PATH, json!({"Name": "acme", "MaxRate": 5})),
        MockResponse::put(TERMS_PATH, true),
        MockResponse::get(GROUP_PATH, json!({"Group": "shops"})),
        MockResponse::delete(GROUP_PATH, true),
    ])
}

fn previewing(preview: Value) -> MockServer {
    agent(MockResponse::post(PREVIEW_PATH, preview))
}

fn failing(status: u16) -> MockServer {
    agent(MockResponse::new("POST", PREVIEW_PATH, status, "no"))
}

fn run(server: &MockServer, line: &str) -> Outcome {
    CliRunner::against(server).stdin(EXPORTS).consul(&line.split(' ').collect::<Vec<_>>())
}

/// Returns the writes that `server` received, in the form in which a preview lists them.
pub(crate) fn writes(server: &MockServer) -> Vec<Value> {
    let requests = server.requests().into_iter().filter_map(|request| {
        let (method, path) = request.line.split_once(' ').unwrap();
        let mut write = json!({"Method": method, "Path": path});
        if !request.body.is_empty() {
            write["Body"] = request.json();
        }
        (method != "GET" && !path.starts_with(PREVIEW_PATH)).then_some(write)
    });
    requests.collect()
}

#[test]
fn dry_run_previews_exactly_the_write_that_it_does_not_send() {
    for (command, args, _) in COMMANDS {
        let dry = previewing(harmful());
        let outcome =
            run(&dry, &format!("{command} -partition default -dry-run -format json {args}"));
        assert_eq!(outcome.exit, 2, "{command}: {outcome:?}");
        assert_eq!(serde_json::from_str::<Value>(&outcome.stdout).unwrap(), harmful());
        assert_eq!(writes(&dry), [] as [Value; 0], "{command}");
        let real = previewing(harmful());
        assert_eq!(
            run(&real, &format!("{command} -partition default {args}")).exit,
            0,
            "{command}"
        );
        let previewed = dry.requests().pop().unwrap().json();
        assert_eq!(previewed["Requests"], json!(writes(&real)), "{command}");
    }
}

#[test]
fn every_error_of_a_dry_run_exits_with_1_and_writes_nothing() {
    for (command, args, _) in COMMANDS {
        for (server, line, cause) in [
            (failing(404), format!("-dry-run {args}"), "upgrade them"),
            (failing(405), format!("-dry-run {args}"), "upgrade them"),
            (failing(501), format!("-dry-run {args}"), "upgrade them"),
            (failing(200), format!("-dry-run {args}"), "unexpected response"),
            (agent(rejection(0, 404, "no such")), format!("-dry-run {args}"), "404 (no such)"),
            (failing(404), format!("-dry-run -format yaml {args}"), "Invalid format"),
            (failing(404), format!("-dry-run=maybe {args}"), "dry-run"),
            (failing(404), format!("-format json {args}"), "add -dry-run"),
            (failing(404), format!("{args} stray --dry-run"), "put the flags first"),
        ] {
            let outcome = run(&server, &format!("{command} {line}"));
            assert!(outcome.stderr.contains(cause), "{command} {line}: {outcome:?}");
            assert_eq!((outcome.exit, &*outcome.stdout), (1, ""), "{command} {line}");
            assert_eq!(writes(&server), [] as [Value; 0], "{command} {line}");
        }
    }
}

#[test]
fn dry_run_prints_the_difference_and_exits_with_the_verdict() {
    let stdout = "exported-services/default\n  - updates to peer acme\nWould end calls:\n  \
                  peer:acme/web -> updates   12 req/s   no longer exported\nWould remove access:\n  \
                  updates exported to peer:acme\n";
    let dry_run = |preview| run(&previewing(preview), "config write -dry-run -");
    assert_eq!(dry_run(harmful()), Outcome { exit: 2, ..success(stdout) });
    let mut preview = harmless(&[change("mesh", "mesh", "unchanged")]);
    assert_eq!(dry_run(preview.clone()), success("mesh/mesh (unchanged)\nNo call would end.\n"));
    preview["Verdict"] = json!("unknown");
    preview["Unknowns"] = json!([{"Kind": "no-sidecar", "Summary": "db\nhas no sidecar"}]);
    let stdout = "mesh/mesh (unchanged)\nCannot be judged:\n  db\\nhas no sidecar\n";
    assert_eq!(dry_run(preview), Outcome { exit: 3, ..success(stdout) });
}

#[test]
fn real_write_keeps_its_output_and_names_the_way_back() {
    for (command, args, way_back) in COMMANDS.into_iter().filter(|row| !row.2.is_empty()) {
        let line = format!("{command} {args}");
        let plain = run(&failing(404), &line);
        assert_eq!((plain.exit, &*plain.stderr), (0, ""), "{line}");
        let unchanged = harmless(&[change("mesh", "mesh", "updated")]);
        assert_eq!(run(&previewing(unchanged), &line), plain, "{line}");

        let outcome = run(&previewing(harmful()), &line);
        assert_eq!((outcome.exit, &outcome.stdout), (0, &plain.stdout), "{line}");
        let notice = format!(
            "Removed access:\n  updates exported to peer:acme\nEnded calls:\n  peer:acme/web -> \
             updates   12 req/s   no longer exported\nTo undo:\n  {way_back}\n"
        );
        assert!(outcome.stderr.starts_with(&notice), "{line}: {outcome:?}");

        let outcome = run(&failing(500), &line);
        assert_eq!((outcome.exit, &outcome.stdout), (0, &plain.stdout), "{line}");
        assert!(outcome.stderr.contains("the preview failed. To undo: "), "{outcome:?}");
    }
}

#[test]
fn way_back_is_no_rollback_while_the_servers_save_no_history() {
    let mut preview = harmful();
    preview["Changes"][0]["HasHistory"] = json!(false);
    let server = agent(MockResponse::new("POST", PREVIEW_PATH, 200, &preview.to_string()));
    let stderr = run(&server, "config write -").stderr;
    assert!(stderr.contains("again; it is not saved") && !stderr.contains(ROLLBACK), "{stderr}");
}

#[test]
fn write_proceeds_if_the_preview_never_responds() {
    let server = agent(MockResponse::never("POST", PREVIEW_PATH));
    let stderr = "Calls may have ended: the preview took more than a second. To undo: see consul \
                  config history -kind exported-services -name default -partition team\n"
        .to_owned();
    let expected =
        Outcome { stderr, ..success("Config entry written: exported-services/default\n") };
    assert_eq!(run(&server, "config write -partition team -"), expected);
}

#[test]
fn write_names_a_lost_setting_on_which_calls_depend_but_no_added_one() {
    for (sign, is_named) in [("Removed", true), ("Added", false)] {
        let mut preview = harmless(&[change("proxy-defaults", "global", "updated")]);
        preview["Changes"][0]["Differences"] = json!([{"Sign": sign, "Text": "MeshGateway"}]);
        preview["Unknowns"] = json!([{"Kind": "settings", "Summary": "changes MeshGateway"}]);
        let stderr = run(&previewing(preview), "config write -").stderr;
        assert_eq!(stderr.contains("MeshGateway\nTo undo:"), is_named, "{stderr}");
    }
}

#[test]
fn failed_write_claims_no_effect() {
    let preview = MockResponse::post(PREVIEW_PATH, harmful());
    let server = MockServer::start(vec![preview, MockResponse::put("/v1/config", false)]);
    let outcome = run(&server, "config write -cas -");
    assert_eq!(outcome.stderr, "Config entry not updated: exported-services/default\n");
}

#[test]
fn way_back_is_quoted_and_addresses_the_same_agent_and_tenancy() {
    let mut preview = harmful();
    preview["Changes"][0] = change("service-intentions", "*", "created");
    preview["Changes"][0]["Namespace"] = json!("shop");
    let server = previewing(preview);
    let address = &server.address;
    let stderr = run(&server, &format!("config write -token s3cret -http-addr {address} -")).stderr;
    let command = format!(
        "  consul config delete -kind service-intentions -name '*' -namespace shop -http-addr {address}\n"
    );
    assert!(stderr.ends_with(&command), "{stderr}");
}

#[test]
fn dry_run_of_an_intention_follows_its_fallback_to_the_config_entry() {
    let server = MockServer::start(vec![
        rejection(0, 500, "cannot use legacy intention API"),
        MockResponse::post(PREVIEW_PATH, harmful()),
        MockResponse::new("GET", EXACT_PATH, 404, ""),
    ]);
    assert_eq!(run(&server, "intention create -dry-run -deny web db").exit, 2);
    let previewed = server.requests().pop().unwrap().json();
    assert_eq!(previewed["Requests"][0]["Path"], format!("{EXACT_PATH}?destination=db&source=web"));
    assert_eq!(writes(&server), [] as [Value; 0]);
}
