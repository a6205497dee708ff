//! Tests of the child command (job) run by `consul lock`. No process of the job may outlive the
//! lock, and the job must be able to use the terminal.

use std::path::Path;

use product_tests::agent::{self, Agent};
use product_tests::poll::{self, WAIT_TIMEOUT};
use product_tests::scratch::Scratch;
use rustix::process::{Pid, Signal, kill_process, kill_process_group};

use super::{spawn_cli, spawn_lock, start_agent};
use crate::consul_binary;

/// Shell script that simulates a long-running job. `sh worker NAME` writes its PID to the file
/// `NAME` and runs until the scratch directory is removed.
const WORKER_SCRIPT: &str = "echo $$ > $1; while [ -e worker ]; do sleep 0.1; done";

fn setup_with_worker_script(purpose: &str) -> (Scratch, Agent) {
    let scratch = Scratch::new(purpose).unwrap();
    scratch.write("worker", WORKER_SCRIPT).unwrap();
    let agent = start_agent(&scratch);
    (scratch, agent)
}

fn wait_for_pid_file(scratch: &Scratch, file: &str) -> Pid {
    let read = || std::fs::read_to_string(scratch.path(file)).ok()?.trim().parse().ok();
    Pid::from_raw(poll::until(WAIT_TIMEOUT, || read().ok_or(file)).unwrap()).unwrap()
}

fn is_running(pid: Pid) -> bool {
    let stat = std::fs::read_to_string(format!("/proc/{}/stat", pid.as_raw_pid()));
    stat.is_ok_and(|stat| !stat.contains(") Z "))
}

fn wait_for_exit(pid: Pid, context: &str) {
    poll::until(WAIT_TIMEOUT, || if is_running(pid) { Err(context) } else { Ok(()) }).unwrap();
}

/// Returns `true` under `nohup`. `consul lock` then inherits the setting, and must keep running.
fn is_hangup_ignored() -> bool {
    let status = std::fs::read_to_string("/proc/self/status").unwrap();
    let mask = status.lines().find_map(|line| line.strip_prefix("SigIgn:")).unwrap();
    u128::from_str_radix(mask.trim(), 16).unwrap() & (1 << (Signal::HUP.as_raw() - 1)) != 0
}

#[test]
fn all_job_processes_end_however_lock_exits() {
    let (scratch, agent) = setup_with_worker_script("lock-job");
    for cause in ["lost", "TERM", "INT", "HUP", "KILL", "group", "supervisor"] {
        if cause == "HUP" && is_hangup_ignored() {
            continue;
        }
        let job = format!(
            "echo $PPID > {cause}.0; (setsid sh worker {cause}.1 &); cd . && sh worker {cause}.2 | cat"
        );
        let mut holder = spawn_lock(&scratch, &agent, cause, &[cause, &job]);
        let processes =
            [0, 1, 2].map(|number| wait_for_pid_file(&scratch, &format!("{cause}.{number}")));
        let command = Pid::from_raw(holder.id().cast_signed()).unwrap();
        match cause {
            "lost" => drop(agent.request_json("DELETE", "/v1/kv/lost/.lock", "").unwrap()),
            "group" => kill_process_group(command, Signal::KILL).unwrap(),
            "supervisor" => kill_process(processes[0], Signal::KILL).unwrap(),
            signal => holder.send_signal(signal).unwrap(),
        }
        let status = holder.wait(WAIT_TIMEOUT).unwrap();
        for pid in processes {
            // A normal exit of `consul lock` means that the lock was released, so the job must
            // already have ended.
            assert!(status.code().is_none() || !is_running(pid), "{cause}: {}", holder.log());
            wait_for_exit(pid, cause);
        }
        let is_reported = holder.log().contains("The lock was lost");
        assert_eq!(
            (is_reported, status.code() == Some(1)),
            (cause == "lost", cause == "lost"),
            "{cause}"
        );
    }
}

#[test]
fn finished_job_leaves_only_daemons_running() {
    let (scratch, agent) = setup_with_worker_script("lock-leftovers");
    let job = "sh worker background & setsid sh worker daemon & \
               until [ -s background ] && [ -s daemon ]; do sleep 0.02; done";
    let mut holder = spawn_lock(&scratch, &agent, "holder", &["jobs/x", job]);
    assert!(holder.wait(WAIT_TIMEOUT).unwrap().success(), "{}", holder.log());
    assert!(holder.log().contains("Terminated background processes"), "{}", holder.log());
    assert!(!is_running(wait_for_pid_file(&scratch, "background")));
    let daemon = wait_for_pid_file(&scratch, "daemon");
    assert!(is_running(daemon));
    kill_process(daemon, Signal::KILL).unwrap();
}

#[test]
fn lock_lost_as_job_exits_is_a_failure() {
    let (_scratch, agent) = setup_with_worker_script("lock-late");
    for holders in ["-n=1", "-n=2"] {
        let binary = consul_binary();
        let job = [binary.to_str().unwrap(), "kv", "delete", "-recurse", "jobs"];
        let output = agent.cli(&[&["lock", "-shell=false", holders, "jobs/x"], &job[..]].concat());
        assert_eq!(output.unwrap().status.code(), Some(1), "{holders}");
    }
}

#[test]
fn job_can_read_from_terminal() {
    let (scratch, agent) = setup_with_worker_script("lock-terminal");
    scratch.write("job", "read one; read two < /dev/tty; echo $one $two > typed").unwrap();
    // The `script` program from util-linux provides a pseudo-terminal.
    product_tests::prerequisite::program("script");
    let line = r#"printf 'a\nb\n' | script -qec '"$CONSUL" lock -pass-stdin x sh job' /dev/null"#;
    let mut command = agent::consul_command(Path::new("sh"));
    command.args(["-c", line]).env("CONSUL", consul_binary()).env("SHELL", "/bin/sh");
    command.env("CONSUL_HTTP_ADDR", format!("127.0.0.1:{}", agent.spec.http_port));
    command.current_dir(scratch.dir());
    let mut terminal = scratch.spawn("terminal", command).unwrap();
    assert!(terminal.wait(WAIT_TIMEOUT).unwrap().success(), "{}", terminal.log());
    assert_eq!(std::fs::read_to_string(scratch.path("typed")).unwrap(), "a b\n");
}

#[test]
fn terminating_watch_kills_all_handler_processes() {
    let (scratch, agent) = setup_with_worker_script("watch-handler");
    let args = ["watch", "-type=nodes", "cd . && sh worker handler | cat"];
    let watch = spawn_cli(&scratch, agent.spec.http_port, "watch", &args);
    let handler = wait_for_pid_file(&scratch, "handler");
    watch.send_signal("TERM").unwrap();
    wait_for_exit(handler, "the handler's child is still running");
}

#[test]
fn interrupted_job_counts_as_failed_child() {
    let (scratch, agent) = setup_with_worker_script("lock-cut-short");
    for (name, job, message) in [
        ("background", "sh worker background &", "Terminated background processes"),
        ("supervisor", "kill -TERM $PPID; sh worker rest", "the supervisor process was terminated"),
    ] {
        let mut holder = spawn_lock(&scratch, &agent, name, &["-child-exit-code", name, job]);
        assert_eq!(holder.wait(WAIT_TIMEOUT).unwrap().code(), Some(2), "{}", holder.log());
        assert!(holder.log().contains(message), "{}", holder.log());
    }
}
