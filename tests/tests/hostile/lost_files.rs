//! Data directory files that are truncated, damaged or missing after SIGKILL.

use std::fs;

use product_tests::agent::Agent;
use product_tests::poll::{self, PATIENCE};

use crate::starts::refused;
use crate::subject::Subject;

#[test]
fn truncated_or_missing_raft_log_fails_or_warns() {
    let Subject { mut agent, scratch, .. } = Subject::start("lost-files");
    agent.ask("PUT", "/v1/kv/last", "the last value").unwrap();
    agent.process.kill().unwrap();
    let (plan, data) = (agent.plan.clone(), scratch.path("subject-data"));
    let assert_warns = |words: &[&str]| {
        let mut agent = Agent::start(&scratch, plan.clone()).unwrap_or_else(|why| panic!("{why}"));
        let is_warning =
            |line: &str| line.contains("[WARN]") && words.iter().all(|word| line.contains(word));
        let found = poll::until(PATIENCE, || {
            let log = agent.process.log();
            if log.lines().any(is_warning) { Ok(()) } else { Err(log) }
        });
        found.unwrap_or_else(|why| panic!("{why}"));
        agent.process.kill().unwrap();
    };

    let log = data.join("raft/raft.db");
    let mut bytes = fs::read(&log).unwrap();
    let last = bytes.windows(14).position(|window| window == b"the last value").unwrap();
    bytes.truncate(last);
    fs::remove_file(&log).unwrap();
    let said = refused(&scratch, "a.hcl", &plan.config(&data));
    assert!(said.contains("raft.db\" cannot be used: it is missing"), "{said}");
    fs::write(&log, bytes).unwrap();
    let said = refused(&scratch, "a.hcl", &plan.config(&data));
    assert!(said.contains("remove raft.db.watermark to accept the loss"), "{said}");

    fs::remove_file(data.join("raft/raft.db.watermark")).unwrap();
    assert_warns(&["raft.db", "offset=", "bytes=", "last_index=", "raft.db.dropped"]);

    fs::remove_dir_all(data.join("raft")).unwrap();
    assert_warns(&["raft.db", "starting a new, empty cluster"]);
}
