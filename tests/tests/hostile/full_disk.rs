//! Tests of behavior on a full disk, simulated with a file size limit that is later removed.

use std::process::Command;

use product_tests::agent::{self, Agent, AgentSpec};
use product_tests::log;
use product_tests::poll::{self, WAIT_TIMEOUT};
use product_tests::scratch::Scratch;
use rustix::process::{Pid, Resource, Rlimit, getrlimit, prlimit};
use serde_json::Value;

use crate::consul_binary;
use crate::startup_errors::startup_error_for_command;
use crate::subject::{SeededAgent, dump_state};

/// Returns a shell prelude that limits file sizes. It ignores SIGXFSZ, which a real full disk would
/// not send.
fn size_limit_prelude(blocks: u32) -> String {
    format!("trap '' XFSZ; ulimit -S -f {blocks}")
}

/// Raises a process's file size limit to the maximum. Fails if the machine does not allow it.
fn lift_size_limit(process: u32) -> Result<(), String> {
    let limit = getrlimit(Resource::Fsize).maximum;
    let process = i32::try_from(process).ok().and_then(Pid::from_raw).ok_or("no such process")?;
    let raised_limit = Rlimit { current: limit, maximum: limit };
    prlimit(Some(process), Resource::Fsize, raised_limit)
        .map(drop)
        .map_err(|e| format!("the limit cannot be raised: {e}"))
}

/// Starts a server whose files are limited to `blocks` 512-byte blocks.
fn start_with_size_limit(scratch: &Scratch, spec: AgentSpec, blocks: u32) -> Agent {
    let mut agent = Agent::launch_with_prelude(scratch, spec, &size_limit_prelude(blocks)).unwrap();
    agent.wait_for_leader().unwrap_or_else(|error| panic!("{error}"));
    agent
}

/// Writes large KV values until a write fails. Returns the keys that were acknowledged, and the
/// status and body of the failed response.
fn fill_disk(agent: &Agent, prefix: &str) -> (Vec<String>, (u16, String)) {
    let value = "x".repeat(400_000);
    let mut acknowledged = Vec::new();
    for number in 0..200 {
        let key = format!("{prefix}/{number:03}");
        let response = agent.request("PUT", &format!("/v1/kv/{key}"), &value).unwrap();
        if response.status != 200 {
            return (acknowledged, (response.status, response.body));
        }
        acknowledged.push(key);
    }
    panic!("the size limit was never reached");
}

fn list_keys(agent: &Agent, prefix: &str) -> Vec<String> {
    let rows = agent.request_json("GET", &format!("/v1/kv/{prefix}?keys"), "").unwrap();
    let names = rows.as_array().into_iter().flatten().filter_map(Value::as_str);
    names.map(str::to_owned).collect()
}

/// Asserts that all acknowledged keys exist, plus at most one unacknowledged key.
fn assert_persisted(found: &[String], acknowledged: &[String]) {
    assert!(
        found.starts_with(acknowledged) && found.len() <= acknowledged.len() + 1,
        "acknowledged {acknowledged:?}, but found {found:?}"
    );
}

#[test]
fn full_disk_rejects_writes_serves_reads_and_loses_nothing() {
    let scratch = Scratch::new("hostile-full").unwrap();
    let spec = AgentSpec::new(&consul_binary(), "subject", "dc1");
    let agent = start_with_size_limit(&scratch, spec, 12_000);
    if let Err(error) = lift_size_limit(std::process::id()) {
        project::skip(&format!("limits cannot be raised here: {error}"));
    }
    let subject = SeededAgent::from_agent(scratch, agent);
    let (acknowledged, (status, message)) = fill_disk(&subject.agent, "full");
    assert_eq!(status, 500, "{message}");
    assert!(acknowledged.len() > 2, "{acknowledged:?}");
    assert!(
        message.lines().count() == 1 && message.contains("raft.db"),
        "expected one line naming the file: {message}"
    );
    assert!(
        message.contains("writes are disabled")
            || message.contains("may or may not have been applied"),
        "{message}"
    );

    for path in ["/v1/kv/more", "/v1/catalog/register", "/v1/config"] {
        let body = match path {
            "/v1/catalog/register" => "{\"Node\": \"more\", \"Address\": \"192.0.2.9\"}",
            _ => "{\"Kind\": \"service-defaults\", \"Name\": \"more\"}",
        };
        // A small write may still fit on the disk. The request must get a response even if it
        // fails.
        let response = subject.agent.request("PUT", path, body).unwrap();
        assert!(
            matches!(response.status, 200 | 500),
            "{path}: {} {}",
            response.status,
            response.body
        );
        if response.status == 200 {
            subject.agent.request("DELETE", path, "").unwrap();
        }
    }
    assert_persisted(&list_keys(&subject.agent, "full"), &acknowledged);

    assert_eq!(dump_state(&subject.agent)["/v1/agent/services"]["web"]["Port"], 9_001);

    lift_size_limit(subject.agent.process.id()).unwrap();
    let retried =
        poll::until(WAIT_TIMEOUT, || subject.agent.request_json("PUT", "/v1/kv/after", "room"));
    assert_eq!(retried, Ok(Value::Bool(true)), "writes must resume without a restart");
    let subject = subject.kill_and_restart();
    assert_persisted(&list_keys(&subject.agent, "full"), &acknowledged);

    assert_eq!(list_keys(&subject.agent, "after"), ["after"]);
    assert_eq!(log::find_panic_line(&subject.agent.process.log()), None);
}

#[test]
fn kill_on_full_disk_preserves_acknowledged_writes() {
    let scratch = Scratch::new("hostile-full-kill").unwrap();
    let spec = AgentSpec::new(&consul_binary(), "subject", "dc1");
    let mut agent = start_with_size_limit(&scratch, spec.clone(), 12_000);
    let (acknowledged, _) = fill_disk(&agent, "full");
    agent.process.kill().unwrap();
    drop(agent);
    // With the disk still full, the agent either serves reads or exits with a one-line error. The
    // data is unchanged.
    let mut retried =
        Agent::launch_with_prelude(&scratch, spec.clone(), &size_limit_prelude(12_000)).unwrap();
    if retried.wait_for_leader().is_ok() {
        assert_persisted(&list_keys(&retried, "full"), &acknowledged);

        retried.process.kill().unwrap();
    } else {
        assert_eq!(log::find_panic_line(&retried.process.log()), None);
        assert!(
            retried.process.log().contains("==> Error starting agent: "),
            "{}",
            retried.process.log()
        );
    }
    drop(retried);
    let agent = Agent::start(&scratch, spec).unwrap_or_else(|error| panic!("{error}"));
    assert_persisted(&list_keys(&agent, "full"), &acknowledged);

    assert_eq!(agent.request_json("PUT", "/v1/kv/after", "room"), Ok(Value::Bool(true)));
}

#[test]
fn first_start_on_full_disk_fails_cleanly_and_can_be_retried() {
    let scratch = Scratch::new("hostile-full-start").unwrap();
    let spec = AgentSpec::new(&consul_binary(), "subject", "dc1");
    let file = scratch.write("a.hcl", &spec.render_config(&scratch.path("subject-data"))).unwrap();
    for blocks in [0, 8, 40] {
        // Send output through a pipe, which the size limit does not affect.
        let mut command = piped_agent_command(blocks);
        command.args(["agent", "-config-file"]).arg(&file);
        let message = startup_error_for_command(&scratch, command);
        assert!(message.starts_with("Error starting agent: "), "{blocks}: {message}");
        assert!(
            message.ends_with("; check the disk's free space and the permissions of data_dir"),
            "{message}"
        );
        assert!(
            message.contains(&scratch.path("subject-data").display().to_string()),
            "{blocks}: {message}"
        );
    }
    let agent = Agent::start(&scratch, spec).unwrap_or_else(|error| panic!("{error}"));
    assert_eq!(agent.request_json("PUT", "/v1/kv/x", "y"), Ok(Value::Bool(true)));
}

/// Returns a command that runs the agent under the file size limit. The agent's output is piped
/// through a `cat` process without the limit, and the agent's exit code is preserved.
fn piped_agent_command(blocks: u32) -> Command {
    let mut command = agent::consul_command(std::path::Path::new("sh"));
    let script = format!(
        "{{ ( {}; exec \"$0\" \"$@\" ) 2>&1; echo \"$?\" > code; }} | cat; exit \"$(cat code)\"",
        size_limit_prelude(blocks)
    );
    command.args(["-c", &script]).arg(consul_binary());
    command
}
