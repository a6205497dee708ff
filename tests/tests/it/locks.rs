//! Tests `consul lock` against a real agent, both as a mutex and as a semaphore.

mod jobs;

use std::io::Read;
use std::net::TcpListener;
use std::process::Command;

use product_tests::agent::{self, Agent, AgentSpec};
use product_tests::poll::{self, WAIT_TIMEOUT};
use product_tests::process::Process;
use product_tests::scratch::Scratch;
use serde_json::{Value, json};

use crate::consul_binary;

fn start_agent(scratch: &Scratch) -> Agent {
    Agent::start(scratch, AgentSpec::new(&consul_binary(), "locks", "dc1")).unwrap()
}

/// Starts `consul lock` in the background.
fn spawn_lock(scratch: &Scratch, agent: &Agent, name: &str, args: &[&str]) -> Process {
    spawn_cli(scratch, agent.spec.http_port, name, &[&["lock"], args].concat())
}

/// Starts a CLI command in the background against the agent on `port`.
fn spawn_cli(scratch: &Scratch, port: u16, name: &str, args: &[&str]) -> Process {
    let mut command: Command = agent::consul_command(&consul_binary());
    command.args(args).env("CONSUL_HTTP_ADDR", format!("127.0.0.1:{port}"));
    command.current_dir(scratch.dir());
    scratch.spawn(name, command).unwrap()
}

/// Waits until a file exists in the scratch directory.
fn wait_for_file(scratch: &Scratch, name: &str) {
    let result = poll::until(WAIT_TIMEOUT, || std::fs::metadata(scratch.path(name)).map(drop));
    result.unwrap_or_else(|error| panic!("{name}: {error}"));
}

/// Returns a shell script that creates `started_file` and then waits until `release_file` exists.
fn blocking_script(started_file: &str, release_file: &str) -> String {
    format!("touch {started_file}; while [ ! -e {release_file} ]; do sleep 0.02; done")
}

fn session_count(agent: &Agent) -> usize {
    agent.request_json("GET", "/v1/session/list", "").unwrap().as_array().unwrap().len()
}

#[test]
fn runs_command_under_lock_and_cleans_up() {
    let scratch = Scratch::new("lock").unwrap();
    let agent = start_agent(&scratch);
    let output = agent.cli(&["lock", "-pass-stdin", "jobs/x", "echo held: $CONSUL_LOCK_HELD"]);
    let output = output.unwrap();
    assert_eq!(String::from_utf8_lossy(&output.stdout), "held: true\n", "{output:?}");
    assert_eq!(agent.request_json("GET", "/v1/kv/?keys", "").unwrap(), json!([]));
    assert_eq!(session_count(&agent), 0);
    for (flags, code) in [(&[][..], 0), (&["-child-exit-code"], 2), (&["-shell=false"], 0)] {
        let failed = agent.cli(&[&["lock"], flags, &["jobs/x", "false"]].concat()).unwrap();
        assert_eq!(failed.status.code(), Some(code), "{flags:?}");
        let stderr = String::from_utf8_lossy(&failed.stderr).into_owned();
        assert_eq!(stderr, "Error running handler: exit status 1\n");
    }
    let other = agent.cli(&["lock", "-n=2", "jobs/x", "true"]).unwrap();
    assert!(other.status.success(), "{other:?}");
}

#[test]
fn contender_waits_until_holder_is_terminated() {
    let scratch = Scratch::new("lock-queue").unwrap();
    let agent = start_agent(&scratch);
    let mut first =
        spawn_lock(&scratch, &agent, "first", &["jobs/x", &blocking_script("one", "never")]);
    wait_for_file(&scratch, "one");
    let lock_entry = agent.request_json("GET", "/v1/kv/jobs/x/.lock", "").unwrap();
    assert_eq!(
        lock_entry[0]["Flags"],
        json!(0x2ddc_cbc0_58a5_0c18_u64),
        "the flag value that Consul clients use for locks"
    );
    let mut second = spawn_lock(&scratch, &agent, "second", &["-verbose", "jobs/x", "touch two"]);
    let is_contending = || {
        let log = second.log();
        if log.contains("Attempting lock acquisition") && session_count(&agent) == 2 {
            Ok(())
        } else {
            Err(log)
        }
    };
    poll::until(WAIT_TIMEOUT, is_contending).unwrap();
    // Start another contender and let it time out. By then, the second contender has also tried to
    // acquire the lock.
    let timed_out = agent.cli(&["lock", "-timeout=100ms", "jobs/x", "true"]).unwrap();
    let expected = "Shutdown triggered or timeout during lock acquisition\n";
    assert_eq!(String::from_utf8_lossy(&timed_out.stderr), expected);
    assert_eq!(timed_out.status.code(), Some(1));
    assert!(!scratch.path("two").exists());
    first.send_signal("TERM").unwrap();
    assert!(first.wait(WAIT_TIMEOUT).unwrap().success(), "{}", first.log());
    wait_for_file(&scratch, "two");
    assert!(second.wait(WAIT_TIMEOUT).unwrap().success(), "{}", second.log());
}

#[test]
fn semaphore_limits_concurrent_holders() {
    let scratch = Scratch::new("semaphore").unwrap();
    let agent = start_agent(&scratch);
    let hold = |name: &str, started_file: &str| {
        spawn_lock(
            &scratch,
            &agent,
            name,
            &["-n=2", "jobs/x", &blocking_script(started_file, "go")],
        )
    };
    let mut holders = vec![hold("first", "one"), hold("second", "two")];
    wait_for_file(&scratch, "one");
    wait_for_file(&scratch, "two");
    let timed_out = agent.cli(&["lock", "-n=2", "-timeout=100ms", "jobs/x", "touch three"]);
    assert_eq!(timed_out.unwrap().status.code(), Some(1));
    let other = agent.cli(&["lock", "-n=3", "jobs/x", "true"]).unwrap();
    let expected = "Lock acquisition failed: semaphore limit conflict (lock: 2, local: 3)\n";
    assert_eq!(String::from_utf8_lossy(&other.stderr), expected);
    holders.push(hold("third", "three"));
    // Expect the shared lock key plus one key for each of the three contenders.
    let is_contending = || match agent.request_json("GET", "/v1/kv/jobs/x/?keys", "") {
        Ok(Value::Array(keys)) if keys.len() == 4 => Ok(()),
        other => Err(format!("{other:?}")),
    };
    poll::until(WAIT_TIMEOUT, is_contending).unwrap();
    // Start another contender and let it time out. By then, the third contender has also tried to
    // acquire the semaphore.
    let late = agent.cli(&["lock", "-n=2", "-timeout=100ms", "jobs/x", "true"]).unwrap();
    assert_eq!(late.status.code(), Some(1));
    assert!(!scratch.path("three").exists());
    scratch.write("go", "").unwrap();
    for holder in &mut holders {
        assert!(holder.wait(WAIT_TIMEOUT).unwrap().success(), "{}", holder.log());
    }
    assert_eq!(agent.request_json("GET", "/v1/kv/?keys", "").unwrap(), json!([]));
}

#[test]
fn stops_command_when_lock_is_lost() {
    let scratch = Scratch::new("lock-lost").unwrap();
    let agent = start_agent(&scratch);
    let program = "trap 'touch told; exit' TERM; touch one; while :; do sleep 0.02; done";
    let mut holder = spawn_lock(&scratch, &agent, "holder", &["-verbose", "jobs/x", program]);
    wait_for_file(&scratch, "one");
    let sessions: Value = agent.request_json("GET", "/v1/session/list", "").unwrap();
    let id = sessions[0]["ID"].as_str().unwrap();
    agent.request_json("PUT", &format!("/v1/session/destroy/{id}"), "").unwrap();
    wait_for_file(&scratch, "told");
    assert_eq!(holder.wait(WAIT_TIMEOUT).unwrap().code(), Some(1));
    assert!(holder.log().contains("Lock lost, killing child"), "{}", holder.log());
}

#[test]
fn command_waiting_on_unresponsive_agent_can_be_interrupted() {
    let scratch = Scratch::new("silent").unwrap();
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = listener.local_addr().unwrap().port();
    for (signal, args) in [("INT", &["lock", "jobs/x", "true"][..]), ("TERM", &["debug"])] {
        let mut process = spawn_cli(&scratch, port, args[0], args);
        let (mut stream, _) = listener.accept().unwrap();
        assert!(stream.read(&mut [0; 1024]).unwrap() > 0);
        process.send_signal(signal).unwrap();
        assert_eq!(process.wait(WAIT_TIMEOUT).unwrap().code(), Some(1), "{}", process.log());
    }
}
