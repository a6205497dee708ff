//! `consul lock` against a real agent, as a mutex and as a semaphore.

mod jobs;

use std::io::Read;
use std::net::TcpListener;
use std::process::Command;

use product_tests::agent::{self, Agent, Plan};
use product_tests::poll::{self, PATIENCE};
use product_tests::process::Process;
use product_tests::scratch::Scratch;
use serde_json::{Value, json};

use crate::consul;

fn agent(scratch: &Scratch) -> Agent {
    Agent::start(scratch, Plan::new(&consul(), "locks", "dc1")).unwrap()
}

/// Starts `consul lock` in the background.
fn lock(scratch: &Scratch, agent: &Agent, name: &str, args: &[&str]) -> Process {
    start(scratch, agent.plan.http, name, &[&["lock"], args].concat())
}

/// Starts a CLI command in the background against the agent on `port`.
fn start(scratch: &Scratch, port: u16, name: &str, args: &[&str]) -> Process {
    let mut command: Command = agent::consul(&consul());
    command.args(args).env("CONSUL_HTTP_ADDR", format!("127.0.0.1:{port}"));
    command.current_dir(scratch.folder());
    scratch.spawn(name, command).unwrap()
}

/// Waits until a file exists in the scratch directory.
fn appears(scratch: &Scratch, name: &str) {
    let seen = poll::until(PATIENCE, || std::fs::metadata(scratch.path(name)).map(drop));
    seen.unwrap_or_else(|why| panic!("{name}: {why}"));
}

/// Returns a script that creates the first file and then waits for the second to exist.
fn until_file(mine: &str, theirs: &str) -> String {
    format!("touch {mine}; while [ ! -e {theirs} ]; do sleep 0.02; done")
}

fn sessions(agent: &Agent) -> usize {
    agent.ask("GET", "/v1/session/list", "").unwrap().as_array().unwrap().len()
}

#[test]
fn runs_command_under_lock_and_cleans_up() {
    let scratch = Scratch::new("lock").unwrap();
    let agent = agent(&scratch);
    let done = agent.cli(&["lock", "-pass-stdin", "jobs/x", "echo held: $CONSUL_LOCK_HELD"]);
    let done = done.unwrap();
    assert_eq!(String::from_utf8_lossy(&done.stdout), "held: true\n", "{done:?}");
    assert_eq!(agent.ask("GET", "/v1/kv/?keys", "").unwrap(), json!([]));
    assert_eq!(sessions(&agent), 0);
    for (flags, code) in [(&[][..], 0), (&["-child-exit-code"], 2), (&["-shell=false"], 0)] {
        let failed = agent.cli(&[&["lock"], flags, &["jobs/x", "false"]].concat()).unwrap();
        assert_eq!(failed.status.code(), Some(code), "{flags:?}");
        let errors = String::from_utf8_lossy(&failed.stderr).into_owned();
        assert_eq!(errors, "Error running handler: exit status 1\n");
    }
    let other = agent.cli(&["lock", "-n=2", "jobs/x", "true"]).unwrap();
    assert!(other.status.success(), "{other:?}");
}

#[test]
fn contender_waits_until_holder_is_terminated() {
    let scratch = Scratch::new("lock-queue").unwrap();
    let agent = agent(&scratch);
    let mut first = lock(&scratch, &agent, "first", &["jobs/x", &until_file("one", "never")]);
    appears(&scratch, "one");
    let held = agent.ask("GET", "/v1/kv/jobs/x/.lock", "").unwrap();
    assert_eq!(
        held[0]["Flags"],
        json!(0x2ddc_cbc0_58a5_0c18_u64),
        "the flag value that Consul clients use for locks"
    );
    let mut second = lock(&scratch, &agent, "second", &["-verbose", "jobs/x", "touch two"]);
    let competes = || match second.log().contains("Attempting lock acquisition") {
        true if sessions(&agent) == 2 => Ok(()),
        _ => Err(second.log()),
    };
    poll::until(PATIENCE, competes).unwrap();
    // By the time a later contender times out, the second one has also tried.
    let impatient = agent.cli(&["lock", "-timeout=100ms", "jobs/x", "true"]).unwrap();
    let said = "Shutdown triggered or timeout during lock acquisition\n";
    assert_eq!(String::from_utf8_lossy(&impatient.stderr), said);
    assert_eq!(impatient.status.code(), Some(1));
    assert!(!scratch.path("two").exists());
    first.signal("TERM").unwrap();
    assert!(first.wait(PATIENCE).unwrap().success(), "{}", first.log());
    appears(&scratch, "two");
    assert!(second.wait(PATIENCE).unwrap().success(), "{}", second.log());
}

#[test]
fn semaphore_limits_concurrent_holders() {
    let scratch = Scratch::new("semaphore").unwrap();
    let agent = agent(&scratch);
    let hold = |name: &str, mine: &str| {
        lock(&scratch, &agent, name, &["-n=2", "jobs/x", &until_file(mine, "go")])
    };
    let mut holders = vec![hold("first", "one"), hold("second", "two")];
    appears(&scratch, "one");
    appears(&scratch, "two");
    let impatient = agent.cli(&["lock", "-n=2", "-timeout=100ms", "jobs/x", "touch three"]);
    assert_eq!(impatient.unwrap().status.code(), Some(1));
    let other = agent.cli(&["lock", "-n=3", "jobs/x", "true"]).unwrap();
    let said = "Lock acquisition failed: semaphore limit conflict (lock: 2, local: 3)\n";
    assert_eq!(String::from_utf8_lossy(&other.stderr), said);
    holders.push(hold("third", "three"));
    // The shared lock key plus one key per contender.
    let competes = || match agent.ask("GET", "/v1/kv/jobs/x/?keys", "") {
        Ok(Value::Array(keys)) if keys.len() == 4 => Ok(()),
        other => Err(format!("{other:?}")),
    };
    poll::until(PATIENCE, competes).unwrap();
    // By the time a later contender times out, the third one has also tried.
    let late = agent.cli(&["lock", "-n=2", "-timeout=100ms", "jobs/x", "true"]).unwrap();
    assert_eq!(late.status.code(), Some(1));
    assert!(!scratch.path("three").exists());
    scratch.write("go", "").unwrap();
    for holder in &mut holders {
        assert!(holder.wait(PATIENCE).unwrap().success(), "{}", holder.log());
    }
    assert_eq!(agent.ask("GET", "/v1/kv/?keys", "").unwrap(), json!([]));
}

#[test]
fn stops_command_when_lock_is_lost() {
    let scratch = Scratch::new("lock-lost").unwrap();
    let agent = agent(&scratch);
    let program = "trap 'touch told; exit' TERM; touch one; while :; do sleep 0.02; done";
    let mut holder = lock(&scratch, &agent, "holder", &["-verbose", "jobs/x", program]);
    appears(&scratch, "one");
    let all: Value = agent.ask("GET", "/v1/session/list", "").unwrap();
    let id = all[0]["ID"].as_str().unwrap();
    agent.ask("PUT", &format!("/v1/session/destroy/{id}"), "").unwrap();
    appears(&scratch, "told");
    assert_eq!(holder.wait(PATIENCE).unwrap().code(), Some(1));
    assert!(holder.log().contains("Lock lost, killing child"), "{}", holder.log());
}

#[test]
fn command_waiting_on_unresponsive_agent_can_be_interrupted() {
    let scratch = Scratch::new("silent").unwrap();
    let agent = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = agent.local_addr().unwrap().port();
    for (signal, args) in [("INT", &["lock", "jobs/x", "true"][..]), ("TERM", &["debug"])] {
        let mut waiting = start(&scratch, port, args[0], args);
        let (mut stream, _) = agent.accept().unwrap();
        assert!(stream.read(&mut [0; 1024]).unwrap() > 0);
        waiting.signal(signal).unwrap();
        assert_eq!(waiting.wait(PATIENCE).unwrap().code(), Some(1), "{}", waiting.log());
    }
}
