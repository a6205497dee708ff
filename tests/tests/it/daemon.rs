//! Behavior that init systems and log consumers rely on.

use std::fs;
use std::os::unix::net::UnixDatagram;

use product_tests::agent::{self, Agent, Plan};
use product_tests::poll::{self, PATIENCE};
use product_tests::scratch::Scratch;
use serde_json::{Value, json};

use crate::consul;

#[test]
fn writes_pid_file_and_logs_to_file_and_stdout() {
    let scratch = Scratch::new("daemon").unwrap();
    let mut plan = Plan::new(&consul(), "daemon", "dc1");
    let (pid, logs) = (scratch.path("consul.pid"), scratch.path("logs"));
    fs::create_dir(&logs).unwrap();
    plan.more = format!(
        "pid_file = \"{}\"\nlog_file = \"{}/\"\nlog_level = \"warn\"\n",
        pid.display(),
        logs.display()
    );
    let mut agent = Agent::start(&scratch, plan.clone()).unwrap();
    let written = poll::until(PATIENCE, || fs::read_to_string(&pid));
    assert_eq!(written.unwrap(), agent.process.id().to_string());

    // A reload applies the new log level.
    let file = || fs::read_to_string(logs.join("consul.log")).unwrap();
    let says = |text: &str| text.contains("configuration reloaded");
    plan.more = plan.more.replace("warn", "info");
    scratch.write("daemon.hcl", &plan.config(&scratch.path("daemon-data"))).unwrap();
    let seen = || {
        // The first reload may log before the level changes, so keep signaling.
        agent.process.signal("HUP").unwrap();
        if says(&file()) { Ok(()) } else { Err(file()) }
    };
    poll::until(PATIENCE, seen).unwrap();
    assert!(says(&agent.process.log()), "{}", agent.process.log());

    agent.process.signal("TERM").unwrap();
    agent.process.wait(PATIENCE).unwrap();
    assert!(!pid.exists());
}

#[test]
fn notifies_service_manager_of_ready_reload_and_stop() {
    let scratch = Scratch::new("notify").unwrap();
    let mut plan = Plan::new(&consul(), "notify", "dc1");
    let (path, api) = (scratch.path("notify"), scratch.path("api.sock"));
    let manager = UnixDatagram::bind(&path).unwrap();
    manager.set_read_timeout(Some(PATIENCE)).unwrap();
    let heard = || {
        let mut buffer = [0; 200];
        let size = manager.recv(&mut buffer).expect("timed out waiting for a notification");
        String::from_utf8(buffer[..size].to_vec()).unwrap()
    };
    plan.env = vec![("NOTIFY_SOCKET".to_owned(), path.display().to_string())];
    plan.more = format!("addresses {{ http = \"127.0.0.1 unix://{}\" }}", api.display());
    let mut agent = Agent::launch(&scratch, plan).unwrap();
    assert_eq!(heard(), "READY=1");
    let leader = agent.ask("GET", "/v1/status/leader", "").unwrap();
    assert!(leader.as_str().is_some_and(|leader| !leader.is_empty()), "{leader}");
    assert!(api.exists());

    agent.process.signal("HUP").unwrap();
    assert!(heard().starts_with("RELOADING=1\nMONOTONIC_USEC="));
    assert_eq!(heard(), "READY=1");
    agent.process.signal("TERM").unwrap();
    assert_eq!(heard(), "STOPPING=1");
    assert!(agent.process.wait(PATIENCE).unwrap().success());
    assert!(!api.exists(), "the socket file was not removed");
}

#[test]
fn survives_harmless_signals_and_dumps_metrics_on_usr1() {
    let scratch = Scratch::new("signals").unwrap();
    let mut agent = Agent::start(&scratch, Plan::new(&consul(), "signals", "dc1")).unwrap();
    for signal in ["USR2", "ALRM", "PIPE", "WINCH", "IO", "XFSZ", "USR1"] {
        agent.process.signal(signal).unwrap();
    }
    let printed = || {
        let log = agent.process.log();
        let line = log
            .lines()
            .find(|line| line.contains("[G] 'consul.") && line.contains(".raft.applied_index': "));
        line.map(str::to_owned).ok_or(log)
    };
    let line = poll::until(PATIENCE, printed).unwrap();
    assert!(line.starts_with("[20") && line.ends_with(".000"), "{line}");
    assert_eq!(agent.process.ended(), None);
    agent.ask("GET", "/v1/status/leader", "").unwrap();
}

#[test]
fn json_log_is_line_delimited_and_reports_check_output() {
    let scratch = Scratch::new("json-log").unwrap();
    let mut plan = Plan::new(&consul(), "json-log", "dc1");
    plan.more = "log_json = true".to_owned();
    let mut agent = Agent::start(&scratch, plan).unwrap();
    let web = json!({"Name": "web", "Check": {"TTL": "1h", "Status": "passing"}}).to_string();
    agent.ask("PUT", "/v1/agent/service/register", &web).unwrap();
    let report = json!({"Status": "critical", "Output": "no\nmore milk"}).to_string();
    agent.ask("PUT", "/v1/agent/check/update/service:web", &report).unwrap();
    let lines = |agent: &Agent| {
        let log = agent.process.log();
        let read = |line| serde_json::from_str::<Value>(line).map_err(|e| format!("{e}: {line}"));
        // The last line may be half written.
        let written = log.rfind('\n').map_or("", |end| &log[..end]);
        written.lines().map(read).collect::<Result<Vec<_>, _>>().unwrap()
    };
    let turned = || {
        let lines = lines(&agent);
        let turned = lines.iter().find(|line| line["@message"] == "Check is now critical");
        turned.cloned().ok_or(lines)
    };
    let line = poll::until(PATIENCE, turned).unwrap();
    assert_eq!((&line["check"], &line["output"]), (&json!("service:web"), &json!("no more milk")));
    assert_eq!((&line["@level"], &line["@module"]), (&json!("warn"), &json!("agent")));

    agent.process.signal("TERM").unwrap();
    agent.process.wait(PATIENCE).unwrap();
    for line in lines(&agent) {
        assert!(line["@timestamp"].is_string() && line["@message"].is_string(), "{line}");
    }
}

/// Container images start the agent this way.
#[test]
fn dev_mode_with_data_dir_keeps_services_and_node_id() {
    let scratch = Scratch::new("dev-data").unwrap();
    let plan = Plan::new(&consul(), "dev-data", "dc1");
    let start = || {
        let command = agent::consul(&plan.binary);
        let mut command = plan.complete(command, &scratch, &scratch.path("data")).unwrap();
        command.arg("-dev");
        let process = scratch.spawn("dev-data", command).unwrap();
        let mut agent = Agent::attach(&scratch, plan.clone(), process);
        agent.wait_for_leader().unwrap_or_else(|why| panic!("{why}"));
        agent
    };
    let id =
        |agent: &Agent| agent.ask("GET", "/v1/agent/self", "").unwrap()["Config"]["NodeID"].clone();
    let mut first = start();
    first.ask("PUT", "/v1/agent/service/register", r#"{"Name": "web"}"#).unwrap();
    first.ask("PUT", "/v1/kv/a", "1").unwrap();
    let before = id(&first);
    first.process.signal("TERM").unwrap();
    first.process.wait(PATIENCE).unwrap();
    let again = start();
    assert_eq!(id(&again), before);
    assert_eq!(again.ask("GET", "/v1/agent/services", "").unwrap()["web"]["Service"], "web");
    assert_eq!(again.request("GET", "/v1/kv/a", "").unwrap().status, 404);
}

/// With the agent's raised limit, programs that close every possible inherited descriptor would
/// take minutes.
#[test]
fn check_scripts_inherit_original_open_file_limit() {
    let scratch = Scratch::new("script-limit").unwrap();
    let mut plan = Plan::new(&consul(), "script-limit", "dc1");
    plan.more = r#"enable_local_script_checks = true
check { id = "limit" name = "limit" args = ["sh", "-c", "ulimit -S -n"] interval = "1s" }
check { id = "none" name = "none" args = ["/no/such/program"] interval = "1s" }"#
        .to_owned();
    let mut agent = Agent::launch_after(&scratch, plan, "ulimit -S -n 777").unwrap();
    agent.wait_for_leader().unwrap_or_else(|why| panic!("{why}"));
    let said = |checks: &Value, id: &str| checks[id]["Output"].as_str().map(str::to_owned);
    let checks = agent.await_json("/v1/agent/checks", PATIENCE, "both ran", |checks| {
        ["limit", "none"].iter().all(|id| said(checks, id).is_some_and(|output| !output.is_empty()))
    });
    let checks = checks.unwrap();
    assert_eq!(said(&checks, "limit").unwrap(), "777\n");
    let missing = "cannot run \"/no/such/program\": no such file or directory";
    assert_eq!(said(&checks, "none").unwrap(), missing);
    assert_eq!(checks["none"]["Status"], "critical");
}
