//! Tests `consul exec` with remote exec enabled and disabled.

use std::process::Output;

use product_tests::agent::{Agent, AgentSpec};
use product_tests::scratch::Scratch;

use crate::consul_binary;

fn start_agent(scratch: &Scratch, name: &str, extra_hcl: &str) -> Agent {
    let mut spec = AgentSpec::new(&consul_binary(), name, "dc1");
    spec.extra_hcl = extra_hcl.to_owned();
    Agent::start(scratch, spec).unwrap()
}

fn run_exec(agent: &Agent, args: &[&str]) -> Output {
    agent.cli(&[&["exec", "-wait-repl=1ms"], args].concat()).unwrap()
}

#[test]
fn runs_command_when_enabled_and_cleans_up() {
    let scratch = Scratch::new("exec").unwrap();
    let agent = start_agent(&scratch, "willing", "disable_remote_exec = false");
    let output = run_exec(&agent, &["echo one; echo two >&2; exit 3"]);
    let printed = String::from_utf8_lossy(&output.stdout).into_owned();
    let expected = "    willing: one\n    willing: two\n==> willing: finished with exit code 3\n\
                    1 / 1 node(s) completed / acknowledged\n";
    assert_eq!((output.status.code(), &*printed), (Some(2), expected), "{output:?}");
    let no_shell = run_exec(&agent, &["-shell=false", "echo", "a  b"]);
    assert!(String::from_utf8_lossy(&no_shell.stdout).contains("willing: a  b\n"), "{no_shell:?}");
    let filtered = run_exec(&agent, &["-node=^other$", "-wait=100ms", "true"]);
    let no_nodes = "0 / 0 node(s) completed / acknowledged\n";
    assert_eq!(String::from_utf8_lossy(&filtered.stdout), no_nodes);
    assert_eq!(agent.request("GET", "/v1/kv/_rexec?recurse", "").unwrap().status, 404);
    assert_eq!(
        agent.request_json("GET", "/v1/session/list", "").unwrap().as_array().map(Vec::len),
        Some(0)
    );
}

#[test]
fn remote_exec_is_disabled_by_default() {
    let scratch = Scratch::new("no-exec").unwrap();
    let agent = start_agent(&scratch, "unwilling", "");
    let marker = scratch.path("witness");
    let touch = format!("touch {}", marker.display());
    let output = run_exec(&agent, &["-wait=300ms", &touch]);
    let no_nodes = "0 / 0 node(s) completed / acknowledged\n";
    assert_eq!(String::from_utf8_lossy(&output.stdout), no_nodes);
    assert!(String::from_utf8_lossy(&output.stderr).contains("disable_remote_exec"), "{output:?}");
    assert!(!marker.exists());
    assert!(agent.process.log().contains("ignoring remote exec event, disabled."));
}
