//! Tests of data directory files that are truncated, corrupt or missing after SIGKILL.

use std::fs;

use product_tests::agent::Agent;
use product_tests::poll::{self, WAIT_TIMEOUT};

use crate::startup_errors::startup_error;
use crate::subject::SeededAgent;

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
