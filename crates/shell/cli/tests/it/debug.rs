//! `consul debug`.

use std::process::Command;
use std::sync::mpsc;
use std::time::Duration;

use serde_json::json;

use crate::run::{CliRunner, ScratchDir};
use crate::server::{MockResponse, MockServer};

#[test]
fn captures_targets_into_one_archive() {
    let server = MockServer::start(vec![
        MockResponse::get("/v1/agent/self", json!({ "Config": { "Version": "1.22.0" } })),
        MockResponse::get("/v1/peering/doctor/", json!([{ "Verdict": "OK" }])),
        MockResponse::get("/v1/agent/metrics", json!({ "Gauges": [] })),
    ]);
    let scratch = ScratchDir::new("debug");
    let run = CliRunner::against(&server).directory(scratch.path());
    let line = [
        "debug",
        "-capture=agent",
        "-capture=host",
        "-capture=peerings",
        "-capture=metrics",
        "-duration=0s",
        "-output=fault",
    ];
    let outcome = run.consul(&line);
    assert!(outcome.stdout.ends_with("Saved debug archive: fault.tar.gz\n"), "{outcome:?}");
    assert!(outcome.stderr.contains("Static capture failed"), "{outcome:?}");
    let request_count = server.request_lines().len();
    let second_run = run.consul(&line);
    assert!(
        second_run.stderr.contains("could not create fault.tar.gz: File exists"),
        "{second_run:?}"
    );
    assert_eq!(
        server.request_lines().len(),
        request_count + 1,
        "nothing is captured if the archive cannot be created"
    );
    let archive = scratch.path().join("fault.tar.gz");
    let listed =
        Command::new("tar").arg("-xvzf").arg(&archive).current_dir(scratch.path()).output();
    let listed = String::from_utf8(listed.unwrap().stdout).unwrap();
    let files = ["agent.json", "index.json", "metrics.json", "peerings.json"];
    assert_eq!(listed.lines().collect::<Vec<_>>(), files.map(|file| format!("fault/{file}")));
    let read = |file: &str| std::fs::read_to_string(scratch.path().join(file)).unwrap();
    assert_eq!(read("fault/metrics.json"), "{\"Gauges\":[]}\n");
    assert!(read("fault/peerings.json").contains("\"Verdict\": \"OK\""));

    let unknown = run.consul(&["debug", "-capture=heap"]);
    assert!(unknown.exit == 1 && unknown.stderr.contains("target not found: heap"), "{unknown:?}");
}

#[test]
fn profiles_use_consul_names_and_require_pprof_access() {
    let agent_self =
        || MockResponse::get("/v1/agent/self", json!({ "Config": { "Version": "1.22.0" } }));
    let cmdline_probe = |status| MockResponse::new("GET", "/debug/pprof/cmdline", status, "");
    let profile =
        |name: &str| MockResponse::bytes("GET", &format!("/debug/pprof/{name}"), b"\x1f\x8b");
    let mut responses = ["profile", "trace", "heap", "goroutine"].map(profile).to_vec();
    responses.extend([agent_self(), cmdline_probe(200)]);
    let server = MockServer::start(responses);
    let scratch = ScratchDir::new("debug-profiles");
    let run = CliRunner::against(&server).directory(scratch.path());
    let line = ["debug", "-capture=pprof", "-duration=20ms", "-output=p", "-archive=false"];
    let outcome = run.consul(&line);
    assert_eq!((outcome.exit, &*outcome.stderr), (0, ""), "{outcome:?}");
    let dir = scratch.path().join("p");
    let names = |dir: &std::path::Path| {
        let files = std::fs::read_dir(dir).unwrap();
        let mut files: Vec<_> = files.map(|file| file.unwrap().file_name()).collect();
        files.sort();
        files.into_iter().map(|name| name.into_string().unwrap()).collect::<Vec<_>>()
    };
    let file_names = names(&dir);
    assert_eq!(file_names[1..], ["index.json", "profile.prof", "trace.out"]);
    // The first entry is the timestamped directory.
    assert_eq!(names(&dir.join(&file_names[0])), ["goroutine.prof", "heap.prof"]);
    assert!(server.request_lines().contains(&"GET /debug/pprof/profile?seconds=1".to_owned()));

    for (status, hint) in
        [(404, "Set enable_debug to true"), (403, "Profiling requires a token with operator = ")]
    {
        let server = MockServer::start(vec![agent_self(), cmdline_probe(status)]);
        let run = CliRunner::against(&server).directory(scratch.path());
        let output = format!("-output=refused-{status}");
        let outcome = run.consul(&["debug", "-capture=pprof", "-duration=0s", &output]);
        let warning = format!("[WARN] Unable to capture pprof. {hint}");
        assert!(outcome.stderr.starts_with(&warning), "{outcome:?}");
        assert_eq!((outcome.exit, server.request_lines().len()), (0, 2));
    }

    // If one profile fails, the other profiles are still captured.
    let mut responses = ["trace", "heap", "goroutine"].map(profile).to_vec();
    responses.extend([
        agent_self(),
        cmdline_probe(200),
        MockResponse::new("GET", "/debug/pprof/profile", 500, "busy"),
    ]);
    let server = MockServer::start(responses);
    let run = CliRunner::against(&server).directory(scratch.path());
    let line = ["debug", "-capture=pprof", "-duration=20ms", "-output=q", "-archive=false"];
    let outcome = run.consul(&line);
    assert!(outcome.stderr.contains("failed to collect profile profile"), "{outcome:?}");
    let file_names = names(&scratch.path().join("q"));
    assert_eq!(file_names[1..], ["index.json", "trace.out"]);
    assert_eq!(
        names(&scratch.path().join("q").join(&file_names[0])),
        ["goroutine.prof", "heap.prof"]
    );
}

#[test]
fn ends_on_time_when_agent_is_slower_than_interval() {
    let server = MockServer::start(vec![
        MockResponse::get("/v1/agent/self", json!({ "Config": { "Version": "1.22.0" } })),
        MockResponse::get("/v1/agent/metrics", json!({ "Gauges": [] })),
    ]);
    let scratch = ScratchDir::new("debug-interval");
    let run = CliRunner::against(&server).directory(scratch.path());
    let (done, ended) = mpsc::channel();
    std::thread::spawn(move || {
        let line = ["debug", "-capture=metrics", "-interval=1ns", "-duration=10ms"];
        done.send(run.consul(&line).exit)
    });
    assert_eq!(ended.recv_timeout(Duration::from_secs(60)), Ok(0));
}
