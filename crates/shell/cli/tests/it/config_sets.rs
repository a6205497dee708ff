//! Tests for `consul config write` with several files or a directory.

use serde_json::Value;

use crate::preview::{change, harmless, rejection, writes};
use crate::run::{CliRunner, Outcome, ScratchDir};
use crate::server::{MockResponse, MockServer, PREVIEW_PATH};

const DEFAULTS: &str = "service-defaults";
const ROUTER: &str = "service-router";
const EXPORTS: &str = "exported-services";

fn entry(kind: &str, name: &str) -> String {
    format!("Kind = \"{kind}\"\r\nName = \"{name}\"\r\n")
}

/// Returns a directory whose files sort in the opposite of the order of their entries.
fn directory(name: &str) -> ScratchDir {
    let scratch = ScratchDir::new(name);
    scratch.write("a.hcl", &entry(EXPORTS, "default"));
    scratch.write("b.JSON", "\u{feff}{\"kind\": \"service-router\", \"name\": \"web\"}");
    let text = format!("\u{feff}{}", entry(DEFAULTS, "web"));
    let utf16: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
    std::fs::write(scratch.path().join("c.Hcl"), utf16).unwrap();
    scratch
}

fn accepted(changes: &[(&str, &str, &str)]) -> MockResponse {
    let changes: Vec<Value> = changes.iter().map(|it| change(it.0, it.1, it.2)).collect();
    MockResponse::post(PREVIEW_PATH, harmless(&changes))
}

/// Returns the outcome, and the kinds that were written.
fn write(scratch: &ScratchDir, args: &str, responses: Vec<MockResponse>) -> (Outcome, Vec<String>) {
    let server = MockServer::start(responses);
    let line: Vec<&str> = ["config", "write"].into_iter().chain(args.split(' ')).collect();
    let outcome = CliRunner::against(&server).directory(scratch.path()).consul(&line);
    let kind = |write: &Value| {
        let body = &write["Body"];
        body["Kind"].as_str().or_else(|| body["kind"].as_str()).unwrap().to_owned()
    };
    (outcome, writes(&server).iter().map(kind).collect())
}

fn written() -> MockResponse {
    MockResponse::put("/v1/config", true)
}

#[test]
fn writes_changed_entries_in_order_and_names_what_it_skips() {
    let scratch = directory("set-order");
    scratch.write("README.md", "");
    scratch.write(".b.hcl", "");
    std::fs::create_dir(scratch.path().join("old.hcl")).unwrap();
    let preview = accepted(&[
        (DEFAULTS, "web", "created"),
        (ROUTER, "web", "unchanged"),
        (EXPORTS, "default", "updated"),
    ]);
    let (outcome, kinds) = write(&scratch, ".", vec![preview.clone(), written()]);
    assert_eq!(kinds, [DEFAULTS, EXPORTS]);
    let stdout = "Config entry written: service-defaults/web\nConfig entry unchanged: \
                  service-router/web\nConfig entry written: exported-services/default\n";
    assert_eq!((outcome.exit, &*outcome.stdout), (0, stdout));
    for name in ["README.md", ".b.hcl", "old.hcl"] {
        assert!(outcome.stderr.contains(&format!("skipped ./{name}: ")), "{outcome:?}");
    }
    let (outcome, kinds) = write(&scratch, "-dry-run .", vec![preview, written()]);
    assert!(outcome.stdout.starts_with("service-defaults/web (new)\n"), "{outcome:?}");
    assert!(kinds.is_empty());
}

#[test]
fn entry_that_is_rejected_too_early_is_written_later() {
    let preview = accepted(&[
        (ROUTER, "web", "updated"),
        (EXPORTS, "default", "updated"),
        (DEFAULTS, "web", "updated"),
    ]);
    let responses = vec![rejection(0, 500, "protocol"), preview, written()];
    assert_eq!(write(&directory("set-retry"), ".", responses).1, [ROUTER, EXPORTS, DEFAULTS]);
}

#[test]
fn exports_never_overtake_a_rejected_intention() {
    let scratch = directory("set-exports-last");
    scratch.write("b.JSON", &entry("service-intentions", "web"));
    let responses = vec![rejection(1, 500, "protocol"), accepted(&[]), written()];
    let (outcome, kinds) = write(&scratch, ".", responses);
    assert!(outcome.stderr.contains("b.JSON: Unexpected response code: 500"), "{outcome:?}");
    assert!(kinds.is_empty());
}

#[test]
fn any_fault_in_the_set_writes_nothing() {
    let scratch = directory("set-faults");
    std::fs::create_dir(scratch.path().join("empty")).unwrap();
    scratch.write("bad.txt", "Kind = ");
    scratch.write("twin.txt", &entry(DEFAULTS, "WEB"));
    let twins = accepted(&[(DEFAULTS, "web", "created"), (DEFAULTS, "WEB", "updated")]);
    let invalid_defaults = vec![
        rejection(0, 500, "typo"),
        rejection(0, 500, "tcp"),
        rejection(1, 500, "typo"),
        rejection(1, 500, "tcp"),
    ];
    for (args, mut responses, cause) in [
        (".", invalid_defaults, "./c.Hcl: Unexpected response code: 500 (typo)"),
        (".", vec![rejection(1, 403, "denied")], "./b.JSON: Unexpected response code: 403"),
        (".", vec![], "one file at a time"),
        ("c.Hcl twin.txt", vec![twins], "twin.txt: c.Hcl also defines service-defaults/WEB"),
        ("a.hcl bad.txt", vec![], "bad.txt: Failed to decode"),
        ("a.hcl absent.hcl", vec![], "absent.hcl: no such file"),
        ("a.hcl -cas", vec![], "put the flags first"),
        ("a.hcl empty", vec![], "empty: the directory has no .hcl or .json file"),
        ("-cas .", vec![], "apply to one entry"),
        ("", vec![], "must specify a file path"),
    ] {
        responses.push(written());
        let (outcome, kinds) = write(&scratch, args, responses);
        assert!(outcome.stderr.contains(cause), "{args}: {outcome:?}");
        assert_eq!((outcome.exit, kinds.len()), (1, 0), "{args}");
    }
}

#[test]
fn failed_write_lists_what_was_written() {
    let preview = accepted(&[
        (DEFAULTS, "web", "created"),
        (ROUTER, "web", "updated"),
        (EXPORTS, "default", "updated"),
    ]);
    let responses = vec![preview, written(), MockResponse::new("PUT", "/v1/config", 500, "lost")];
    let (outcome, kinds) = write(&directory("set-partial"), ".", responses);
    assert_eq!(kinds, [DEFAULTS, ROUTER]);
    let stderr = "Error writing config entry service-router/web: Unexpected response code: 500 \
                  (lost)\nWritten before the error: service-defaults/web\nNot attempted: \
                  exported-services/default\nTo continue, fix the cause and repeat the command.\nTo \
                  undo:\n  consul config delete -kind service-defaults -name web\n";
    assert_eq!((outcome.exit, &*outcome.stderr), (1, stderr));
}
