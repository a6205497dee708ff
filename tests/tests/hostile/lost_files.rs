//! Tests of data directory files that are truncated, corrupt or missing after SIGKILL, and of those
//! that are deleted or replaced while the agent runs.

use std::fs;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::process::Command;

use product_tests::agent::Agent;
use product_tests::poll::{self, WAIT_TIMEOUT};

use crate::startup_errors::startup_error;
use crate::subject::SeededAgent;

const GOSSIP_KEY: &str = "qxycTi/SsePj/TZzCBmNXw==";

fn stop(agent: &mut Agent) {
    agent.process.send_signal("TERM").unwrap();
    agent.process.wait(WAIT_TIMEOUT).unwrap();
}

fn doctor(agent: &Agent) -> String {
    String::from_utf8(agent.cli(&["doctor", "-format=json"]).unwrap().stdout).unwrap()
}

#[track_caller]
fn wait_for_doctor(agent: &Agent, is_expected: impl Fn(&str) -> bool) {
    let attempt = || Some(doctor(agent)).filter(|it| !is_expected(it)).map_or(Ok(()), Err);
    poll::until(WAIT_TIMEOUT, attempt).unwrap_or_else(|report| panic!("{report}"));
}

/// Deletes a directory in one step, so that no rewritten file can make the deletion fail.
fn delete(directory: &Path) {
    let moved = directory.with_extension("deleted");
    fs::rename(directory, &moved).unwrap();
    fs::remove_dir_all(moved).unwrap();
}

#[test]
fn truncated_or_missing_raft_log_fails_or_warns() {
    let SeededAgent { mut agent, scratch, .. } = SeededAgent::start("lost-files");
    agent.request_json("PUT", "/v1/kv/last", "the last value").unwrap();
    agent.process.kill().unwrap();
    let (spec, data) = (agent.spec.clone(), scratch.path("subject-data"));
    let assert_warns = |expected: &[&str]| {
        let mut agent =
            Agent::start(&scratch, spec.clone()).unwrap_or_else(|error| panic!("{error}"));
        let is_warning = |line: &str| {
            line.contains("[WARN]") && expected.iter().all(|fragment| line.contains(fragment))
        };
        let found = poll::until(WAIT_TIMEOUT, || {
            let log = agent.process.log();
            if log.lines().any(is_warning) { Ok(()) } else { Err(log) }
        });
        found.unwrap_or_else(|error| panic!("{error}"));
        agent.process.kill().unwrap();
    };

    let log = data.join("raft/raft.db");
    let mut bytes = fs::read(&log).unwrap();
    let value_offset = bytes.windows(14).position(|window| window == b"the last value").unwrap();
    bytes.truncate(value_offset);
    fs::remove_file(&log).unwrap();
    let message = startup_error(&scratch, "a.hcl", &spec.render_config(&data));
    assert!(message.contains("raft.db\" cannot be used: it is missing"), "{message}");
    fs::write(&log, bytes).unwrap();
    let message = startup_error(&scratch, "a.hcl", &spec.render_config(&data));
    assert!(message.contains("remove raft.db.watermark to accept the loss"), "{message}");

    fs::remove_file(data.join("raft/raft.db.watermark")).unwrap();
    assert_warns(&["raft.db", "offset=", "bytes=", "last_index=", "raft.db.dropped"]);

    fs::remove_dir_all(data.join("raft")).unwrap();
    assert_warns(&["raft.db", "starting a new, empty cluster"]);
}

#[test]
fn deleted_data_directory_is_rewritten_at_shutdown_and_while_running() {
    let hcl = format!("encrypt = \"{GOSSIP_KEY}\"");
    let mut subject = SeededAgent::start_with_config("deleted-directory", &hcl);
    let data = subject.scratch.path("subject-data");
    let service = fs::read_dir(data.join("services")).unwrap().map(|it| it.unwrap().path());
    let mut paths = Vec::from_iter(service.filter(|path| path.is_file()));
    paths.extend(["node-id", "datacenter", "serf/local.keyring"].map(|name| data.join(name)));
    let read = || Vec::from_iter(paths.iter().map(|path| fs::read(path).ok()));
    let original = read();
    assert!(original.len() == 4 && original.iter().all(Option::is_some));

    delete(&data);
    stop(&mut subject.agent);
    assert_eq!(read(), original);
    let mut subject = subject.kill_and_restart();
    subject.agent.request_json("PUT", "/v1/agent/check/pass/service:web", "").unwrap();

    // The files were now loaded, and not written, by the running agent.
    delete(&data);
    subject.agent.request_json("PUT", "/v1/kv/later", "1").unwrap();
    let has_snapshot = || {
        let mut names = fs::read_dir(data.join("raft")).into_iter().flatten().flatten();
        names.any(|it| {
            it.file_name()
                .to_str()
                .is_some_and(|it| it.starts_with("snapshot-") && !it.ends_with(".tmp"))
        })
    };
    poll::until(WAIT_TIMEOUT, || {
        (read() == original && has_snapshot()).then_some(()).ok_or("lost")
    })
    .unwrap();
    wait_for_doctor(&subject.agent, |it| it.contains("server.files-damaged"));
    subject.agent.request_json("PUT", "/v1/agent/service/register", r#"{"Name":"new"}"#).unwrap();
    subject = subject.kill_and_restart();
    assert_eq!(subject.agent.request_json("GET", "/v1/kv/later?raw", ""), Ok(1.into()));
    for path in ["/v1/kv/ours/9", "/v1/agent/service/web", "/v1/agent/service/new"] {
        subject.agent.request_json("GET", path, "").unwrap();
    }
}

#[test]
fn deletion_of_one_credential_is_reported_and_can_be_undone_or_applied() {
    let hcl = format!("encrypt = \"{GOSSIP_KEY}\"");
    let SeededAgent { mut agent, scratch, .. } =
        SeededAgent::start_with_config("deleted-keyring", &hcl);
    let data = scratch.path("subject-data");
    let keyring = data.join("serf/local.keyring");
    let node_id = fs::read(data.join("node-id")).unwrap();
    fs::remove_file(&keyring).unwrap();
    fs::write(data.join("node-id"), "another").unwrap();
    wait_for_doctor(&agent, |it| {
        it.contains("local.keyring was deleted") && it.contains("node-id was replaced")
    });
    fs::remove_file(data.join("agent.lock")).unwrap();
    wait_for_doctor(&agent, |it| it.contains("Findings") && !it.contains("failure.lost-file"));
    assert_eq!(fs::read(data.join("node-id")).unwrap(), node_id);
    assert_eq!(fs::read(data.join("replaced/node-id")).unwrap(), b"another");

    fs::remove_file(&keyring).unwrap();
    stop(&mut agent);
    assert!(!keyring.exists(), "the next start must use encrypt");
}

#[test]
fn files_that_cannot_be_rewritten_are_reported_and_never_called_safe() {
    let SeededAgent { mut agent, scratch, .. } = SeededAgent::start("unwritable-files");
    let data = scratch.path("subject-data");
    // Pause the agent, or it could rewrite the directory before the obstacle is there.
    let obstruct = |name: &str| {
        agent.process.send_signal("STOP").unwrap();
        delete(&data.join(name));
        fs::write(data.join(name), "not a directory").unwrap();
        agent.process.send_signal("CONT").unwrap();
    };
    obstruct("services");
    obstruct("raft");
    wait_for_doctor(&agent, |it| {
        it.contains("failure.lost-file") && it.contains("server.cannot-write")
    });
    assert_eq!(agent.request("PUT", "/v1/kv/rejected", "").unwrap().status, 500);
    fs::remove_file(data.join("services")).unwrap();
    wait_for_doctor(&agent, |it| {
        !it.contains("failure.lost-file") && it.contains("server.cannot-write")
    });
    stop(&mut agent);
    let log = agent.process.log();
    assert!(log.contains("stopping with lost or damaged Raft files"), "{log}");
    assert!(!log.contains("no data is lost"), "{log}");
}

#[test]
fn printed_steps_salvage_a_file_copy_of_a_running_server() {
    let mut subject = SeededAgent::start("log-with-a-gap");
    let data = subject.scratch.path("subject-data");
    let log = data.join("raft/raft.db");
    // The copy reads this part early, with some preallocated space, and the rest after more writes.
    let mut early = fs::read(&log).unwrap();
    early.resize(early.iter().rposition(|byte| *byte != 0).unwrap() + 1_000, 0);
    for number in 0..5 {
        let path = format!("/v1/kv/during/{number}");
        subject.agent.request_json("PUT", &path, &"x".repeat(500)).unwrap();
    }
    subject.agent.process.kill().unwrap();
    fs::File::options().write(true).open(&log).unwrap().write_all_at(&early, 0).unwrap();

    let message =
        startup_error(&subject.scratch, "a.hcl", &subject.agent.spec.render_config(&data));
    let offset = message.split_once("corrupt at offset ").unwrap().1.split_once(',').unwrap().0;
    let page = fs::read_to_string(project::path("docs/reference/files.md")).unwrap();
    let section = page.split_once("### Salvage a log with a gap").unwrap().1;
    let steps = section.split_once("```sh\n").unwrap().1.split_once("```").unwrap().0;
    let steps = steps.replace("sudo ", "").replace("/opt/consul", data.to_str().unwrap());
    let status = Command::new("sh").args(["-ec", &steps.replace("OFFSET", offset)]).status();
    assert!(status.unwrap().success());
    subject.kill_and_restart().assert_unaffected();
}
