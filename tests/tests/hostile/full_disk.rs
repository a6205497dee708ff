//! Full-disk behavior, simulated with a file size limit that is later lifted.

use std::process::Command;

use product_tests::agent::{self, Agent, Plan};
use product_tests::log;
use product_tests::poll::{self, PATIENCE};
use product_tests::scratch::Scratch;
use rustix::process::{Pid, Resource, Rlimit, getrlimit, prlimit};
use serde_json::Value;

use crate::starts::refused_start;
use crate::subject::{Subject, dump};
use crate::{consul, skipped};

/// Returns a shell prelude that limits file sizes. It ignores SIGXFSZ, which a real full disk would
/// not send.
fn limited(blocks: u32) -> String {
    format!("trap '' XFSZ; ulimit -S -f {blocks}")
}

/// Raises a process's file size limit to the maximum. Fails if the machine does not allow it.
fn lift(process: u32) -> Result<(), String> {
    let limit = getrlimit(Resource::Fsize).maximum;
    let process = i32::try_from(process).ok().and_then(Pid::from_raw).ok_or("no such process")?;
    let lifted = Rlimit { current: limit, maximum: limit };
    prlimit(Some(process), Resource::Fsize, lifted)
        .map(drop)
        .map_err(|e| format!("the limit cannot be raised: {e}"))
}

/// Starts a server whose files are limited to `blocks` 512-byte blocks.
fn start(scratch: &Scratch, plan: Plan, blocks: u32) -> Agent {
    let mut agent = Agent::launch_after(scratch, plan, &limited(blocks)).unwrap();
    agent.wait_for_leader().unwrap_or_else(|why| panic!("{why}"));
    agent
}

/// Writes keys until one fails. Returns the acknowledged keys and the failure's status and body.
fn fill(agent: &Agent, prefix: &str) -> (Vec<String>, (u16, String)) {
    let value = "x".repeat(400_000);
    let mut kept = Vec::new();
    for number in 0..200 {
        let key = format!("{prefix}/{number:03}");
        let answer = agent.request("PUT", &format!("/v1/kv/{key}"), &value).unwrap();
        if answer.status != 200 {
            return (kept, (answer.status, answer.body));
        }
        kept.push(key);
    }
    panic!("the size limit was never reached");
}

fn keys(agent: &Agent, prefix: &str) -> Vec<String> {
    let rows = agent.ask("GET", &format!("/v1/kv/{prefix}?keys"), "").unwrap();
    let names = rows.as_array().into_iter().flatten().filter_map(Value::as_str);
    names.map(str::to_owned).collect()
}

/// Asserts that all acknowledged keys exist, plus at most one unacknowledged key.
fn assert_kept(found: &[String], kept: &[String]) {
    assert!(found.starts_with(kept) && found.len() <= kept.len() + 1, "{kept:?} became {found:?}");
}

#[test]
fn full_disk_rejects_writes_serves_reads_and_loses_nothing() {
    let scratch = Scratch::new("hostile-full").unwrap();
    let plan = Plan::new(&consul(), "subject", "dc1");
    let agent = start(&scratch, plan, 12_000);
    if let Err(why) = lift(std::process::id()) {
        skipped(&format!("limits cannot be raised here: {why}"));
        return;
    }
    let subject = Subject::around(scratch, agent);
    let (kept, (status, said)) = fill(&subject.agent, "full");
    assert_eq!(status, 500, "{said}");
    assert!(kept.len() > 2, "{kept:?}");
    assert!(
        said.lines().count() == 1 && said.contains("raft.db"),
        "expected one line naming the file: {said}"
    );
    assert!(said.contains("writes are refused") || said.contains("may or may not have been applied"), "{said}");

    for path in ["/v1/kv/more", "/v1/catalog/register", "/v1/config"] {
        let body = match path {
            "/v1/catalog/register" => "{\"Node\": \"more\", \"Address\": \"192.0.2.9\"}",
            _ => "{\"Kind\": \"service-defaults\", \"Name\": \"more\"}",
        };
        // A small write may still fit. Either way, it must get a response.
        let answer = subject.agent.request("PUT", path, body).unwrap();
        assert!(matches!(answer.status, 200 | 500), "{path}: {} {}", answer.status, answer.body);
        if answer.status == 200 {
            subject.agent.request("DELETE", path, "").unwrap();
        }
    }
    assert_kept(&keys(&subject.agent, "full"), &kept);

    assert_eq!(dump(&subject.agent)["/v1/agent/services"]["web"]["Port"], 9_001);

    lift(subject.agent.process.id()).unwrap();
    let again = poll::until(PATIENCE, || subject.agent.ask("PUT", "/v1/kv/after", "room"));
    assert_eq!(again, Ok(Value::Bool(true)), "writes must resume without a restart");
    let subject = subject.kill_and_restart();
    assert_kept(&keys(&subject.agent, "full"), &kept);

    assert_eq!(keys(&subject.agent, "after"), ["after"]);
    assert_eq!(log::panic_line(&subject.agent.process.log()), None);
}

#[test]
fn kill_on_full_disk_preserves_acknowledged_writes() {
    let scratch = Scratch::new("hostile-full-kill").unwrap();
    let plan = Plan::new(&consul(), "subject", "dc1");
    let mut agent = start(&scratch, plan.clone(), 12_000);
    let (kept, _) = fill(&agent, "full");
    agent.process.kill().unwrap();
    drop(agent);
    // With the disk still full, the agent either serves reads or exits with a one-line error. The
    // data is unchanged.
    let mut again = Agent::launch_after(&scratch, plan.clone(), &limited(12_000)).unwrap();
    if again.wait_for_leader().is_ok() {
        assert_kept(&keys(&again, "full"), &kept);

        again.process.kill().unwrap();
    } else {
        assert_eq!(log::panic_line(&again.process.log()), None);
        assert!(
            again.process.log().contains("==> Error starting agent: "),
            "{}",
            again.process.log()
        );
    }
    drop(again);
    let agent = Agent::start(&scratch, plan).unwrap_or_else(|why| panic!("{why}"));
    assert_kept(&keys(&agent, "full"), &kept);

    assert_eq!(agent.ask("PUT", "/v1/kv/after", "room"), Ok(Value::Bool(true)));
}

#[test]
fn first_start_on_full_disk_fails_cleanly_and_can_be_retried() {
    let scratch = Scratch::new("hostile-full-start").unwrap();
    let plan = Plan::new(&consul(), "subject", "dc1");
    let file = scratch.write("a.hcl", &plan.config(&scratch.path("subject-data"))).unwrap();
    for blocks in [0, 8, 40] {
        // Send output through a pipe, which the size limit does not affect.
        let mut command = piped(blocks);
        command.args(["agent", "-config-file"]).arg(&file);
        let said = refused_start(&scratch, command);
        assert!(said.starts_with("Error starting agent: "), "{blocks}: {said}");
        assert!(
            said.ends_with("; check the disk's free space and the permissions of data_dir"),
            "{said}"
        );
        assert!(
            said.contains(&scratch.path("subject-data").display().to_string()),
            "{blocks}: {said}"
        );
    }
    let agent = Agent::start(&scratch, plan).unwrap_or_else(|why| panic!("{why}"));
    assert_eq!(agent.ask("PUT", "/v1/kv/x", "y"), Ok(Value::Bool(true)));
}

/// Returns a command that runs the size-limited agent piped through an unlimited `cat`, preserving
/// the agent's exit code.
fn piped(blocks: u32) -> Command {
    let mut command = agent::consul(std::path::Path::new("sh"));
    let script = format!(
        "{{ ( {}; exec \"$0\" \"$@\" ) 2>&1; echo \"$?\" > code; }} | cat; exit \"$(cat code)\"",
        limited(blocks)
    );
    command.args(["-c", &script]).arg(consul());
    command
}
