//! Tests for `consul snapshot`.

use std::os::unix::fs::PermissionsExt;

use crate::run::{CliRunner, ScratchDir, failure, success};
use crate::server::{MockResponse, MockServer};
use serde_json::json;

/// Builds an archive with two KV entries.
pub(crate) fn sample_archive() -> Vec<u8> {
    let mut store = state::Store::default();
    for (index, key) in [(7, "app/a/1"), (8, "app/b")] {
        let command = json!({"KvPut": {"entry": {"Key": key}, "cas": null}});
        let envelope = state::Envelope {
            format: state::FORMAT,
            now: 1,
            request_id: state::RequestId(index, 0),
            command: serde_json::from_value(command).unwrap(),
        };
        store.apply(index, &envelope);
    }
    let mut bytes = Vec::new();
    store.write_archive(2, 1_700, &mut bytes).unwrap();
    bytes
}

fn setup_snapshot_dir(name: &str) -> (ScratchDir, CliRunner) {
    let scratch = ScratchDir::new(name);
    std::fs::write(scratch.path().join("a.snap"), sample_archive()).unwrap();
    let run = CliRunner::default().directory(scratch.path());
    (scratch, run)
}

#[test]
fn save_appends_node_and_status_to_file_name() {
    let scratch = ScratchDir::new("snapshot-append");
    let agent_self =
        json!({"Config": {"NodeName": "a/b"}, "Stats": {"consul": {"leader": "true"}}});
    let server = MockServer::start(vec![
        MockResponse::get("/v1/agent/self", agent_self),
        MockResponse::bytes("GET", "/v1/snapshot", &sample_archive()).index(8),
    ]);
    let run = CliRunner::against(&server).directory(scratch.path());
    let outcome = run.consul(&["snapshot", "save", "-append-filename=status,node", "b.snap"]);
    assert!(scratch.path().join("b-a_b-leader.snap").exists(), "{outcome:?}");
}

#[test]
fn save_verifies_and_writes_owner_only_file() {
    let (scratch, _) = setup_snapshot_dir("snapshot-save");
    let agent_self = json!({"Config": {"Version": "1.22.0", "Datacenter": "east"}});
    let server = MockServer::start(vec![
        MockResponse::get("/v1/agent/self", agent_self),
        MockResponse::bytes("GET", "/v1/snapshot", &sample_archive()).index(8),
    ]);
    let run = CliRunner::against(&server).directory(scratch.path());
    let saved = success("Saved and verified snapshot to index 8\n");
    assert_eq!(run.consul(&["snapshot", "save", "a.snap"]), saved);
    let line = ["snapshot", "save", "-append-filename=version,dc", "b.snap"];
    assert_eq!(run.consul(&line), saved);
    let path = scratch.path().join("b-1.22.0-east.snap");
    assert_eq!(std::fs::read(&path).unwrap(), sample_archive());
    assert_eq!(path.metadata().unwrap().permissions().mode() & 0o777, 0o600);
    let error_text =
        "Unknown value of -append-filename: \"host\"; use version, dc, node or status\n";
    let line = ["snapshot", "save", "-append-filename=host", "b.snap"];
    assert_eq!(run.consul(&line), failure(1, error_text));
}

#[test]
fn truncated_download_keeps_existing_file() {
    let (scratch, _) = setup_snapshot_dir("snapshot-broken");
    let complete = sample_archive();
    let server = MockServer::start(vec![MockResponse::bytes(
        "GET",
        "/v1/snapshot",
        &complete[..complete.len() - 1],
    )]);
    let run = CliRunner::against(&server).directory(scratch.path());
    let message =
        "Error verifying snapshot file: the archive is truncated: copy or save it again\n";
    assert_eq!(run.consul(&["snapshot", "save", "a.snap"]), failure(1, message));
    assert_eq!(std::fs::read(scratch.path().join("a.snap")).unwrap(), complete);
    assert_eq!(std::fs::read_dir(scratch.path()).unwrap().count(), 1);
}

#[test]
fn restore_uploads_file_and_prints_warnings() {
    let (scratch, _) = setup_snapshot_dir("snapshot-restore");
    let server = MockServer::start(vec![
        MockResponse::new("PUT", "/v1/snapshot", 200, "").warning("2 rows left out"),
    ]);
    let run = CliRunner::against(&server).directory(scratch.path());
    let outcome = run.consul(&["snapshot", "restore", "a.snap"]);
    assert_eq!((outcome.exit, &*outcome.stdout), (0, "Restored snapshot\n"));
    assert_eq!(outcome.stderr, "Warning: 2 rows left out\n");
    assert_eq!(server.requests()[0].body, sample_archive());
}

#[test]
fn dry_run_never_reaches_the_restore_route_of_an_older_agent() {
    let (scratch, _) = setup_snapshot_dir("snapshot-dry-run");
    let server = MockServer::start(vec![MockResponse::new("PUT", "/v1/snapshot/dry-run", 404, "")]);
    let run = CliRunner::against(&server).directory(scratch.path());
    let message = "Nothing was restored: the agent has no dry run; upgrade it first\n";
    assert_eq!(run.consul(&["snapshot", "restore", "-dry-run", "a.snap"]), failure(1, message));
    assert_eq!(server.requests().len(), 1);
}

#[test]
fn raft_snapshot_file_is_verified_and_read_as_an_archive() {
    let scratch = ScratchDir::new("snapshot-raft");
    let recorded = project::path("crates/shell/raft/tests/data/release-0.4/raft/snapshot-10");
    let mut bytes = std::fs::read(recorded).unwrap();
    std::fs::write(scratch.path().join("intact"), &bytes).unwrap();
    *bytes.last_mut().unwrap() ^= 1;
    std::fs::write(scratch.path().join("damaged"), &bytes).unwrap();
    let server = MockServer::start(vec![MockResponse::new("PUT", "/v1/snapshot", 200, "")]);
    let run = CliRunner::against(&server).directory(scratch.path());
    let message = "Error reading Raft snapshot file: it is corrupt (checksum mismatch)\n";
    for (verb, part) in [("inspect", "\n kv "), ("decode", "\"kv\""), ("restore", "Restored")] {
        assert_eq!(run.consul(&["snapshot", verb, "damaged"]), failure(1, message));
        let outcome = run.consul(&["snapshot", verb, "intact"]);
        assert!(outcome.stdout.contains(part), "{outcome:?}");
    }
    let uploaded = state::Archive::read(&server.requests()[0].body).unwrap();
    assert!(uploaded.to_store().unwrap().store.usage().kv_entries > 0);
}

#[test]
fn inspect_uses_consul_layout() {
    let (_scratch, run) = setup_snapshot_dir("snapshot-inspect");
    let output = run.consul(&["snapshot", "inspect", "-kvdetails", "a.snap"]);
    let text = &output.stdout;
    assert!(text.starts_with(" ID           2-8-1700\n Size         "), "{text}");
    for part in [
        "\n Index        8\n Term         2\n Version      2\n Datacenter   unknown\n",
        "\n Saved        1970-01-01T00:00:01Z\n\n Type       Count      Size\n",
        "\n ----       ----       ----\n kv         2          ",
        "\n\n Key Name      Count      Size\n ----          ----       ----\n app/a         1          ",
    ] {
        assert!(text.contains(part), "{part}\nin\n{text}");
    }
    let output =
        run.consul(&["snapshot", "inspect", "-format=json", "-kvdetails", "-kvdepth=1", "a.snap"]);
    let output: serde_json::Value = serde_json::from_str(&output.stdout).unwrap();
    assert_eq!((&output["Meta"]["Index"], &output["StatsKV"][0]["Count"]), (&json!(8), &json!(2)));
}

#[test]
fn decode_prints_one_record_per_line() {
    let (_scratch, run) = setup_snapshot_dir("snapshot-decode");
    let output = run.consul(&["snapshot", "decode", "a.snap"]);
    let lines: Vec<serde_json::Value> =
        output.stdout.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    let kinds: Vec<&serde_json::Value> = lines.iter().map(|line| &line["Type"]).collect();
    assert_eq!(kinds, ["SnapshotHeader", "kv", "kv"]);
    assert_eq!(lines[1]["Data"]["Row"]["Key"], "app/a/1");
}

#[test]
fn reports_missing_file() {
    let (_scratch, run) = setup_snapshot_dir("snapshot-missing");
    let missing = "Error opening snapshot file: open no.snap: no such file or directory\n";
    for subcommand in ["inspect", "decode", "restore"] {
        assert_eq!(run.consul(&["snapshot", subcommand, "no.snap"]), failure(1, missing));
        assert_eq!(run.consul(&["snapshot", subcommand]), failure(1, "Missing FILE argument\n"));
    }
}

#[test]
fn consul_snapshots_use_consul_type_names_and_hide_secrets() {
    let archives = project::path("crates/pure/state/tests/archives");
    let run = CliRunner::default().directory(archives);
    let output = run.consul(&["snapshot", "inspect", "1.22-accepts.snap"]).stdout;
    let rows: Vec<Vec<&str>> =
        output.lines().map(|line| line.split_whitespace().collect()).collect();
    for row in [["Register", "27", "24KB"], ["ConfigEntry", "26", "15.6KB"]] {
        assert!(rows.iter().any(|output| *output == row), "{row:?}\nin\n{output}");
    }
    assert!(output.contains("\n Datacenter   amber\n"), "{output}");
    let decoded = run.consul(&["snapshot", "decode", "1.22-accepts.snap"]).stdout;
    assert!(decoded.contains(r#""Type":"ACLToken"}"#));
    for secret in ["5e11f00d-0000-4000-8000-00000000c0de", "PRIVATE KEY"] {
        assert!(!decoded.contains(secret), "{secret}");
    }
}
