//! Tests of agent behavior that init systems and log collectors rely on.

use std::fs;
use std::os::unix::net::UnixDatagram;

use product_tests::agent::{self, Agent, AgentSpec};
use product_tests::poll::{self, WAIT_TIMEOUT};
use product_tests::scratch::Scratch;
use serde_json::{Value, json};

use crate::consul_binary;

#[test]
fn writes_pid_file_and_logs_to_file_and_stdout() {
    let scratch = Scratch::new("daemon").unwrap();
    let mut spec = AgentSpec::new(&consul_binary(), "daemon", "dc1");
    let (pid, logs) = (scratch.path("consul.pid"), scratch.path("logs"));
    fs::create_dir(&logs).unwrap();
    spec.extra_hcl = format!(
        "pid_file = \"{}\"\nlog_file = \"{}/\"\nlog_level = \"warn\"\n",
        pid.display(),
        logs.display()
    );
    let mut agent = Agent::start(&scratch, spec.clone()).unwrap();
    let written = poll::until(WAIT_TIMEOUT, || fs::read_to_string(&pid));
    assert_eq!(written.unwrap(), agent.process.id().to_string());

    // A reload applies the new log level.
    let read_log_file = || fs::read_to_string(logs.join("consul.log")).unwrap();
    let has_reload_line = |text: &str| text.contains("configuration reloaded");
    spec.extra_hcl = spec.extra_hcl.replace("warn", "info");
    scratch.write("daemon.hcl", &spec.render_config(&scratch.path("daemon-data"))).unwrap();
    let try_reload = || {
        // The first reload may write its log line before the new level takes effect, so send SIGHUP
        // on every attempt.
        agent.process.send_signal("HUP").unwrap();
        if has_reload_line(&read_log_file()) { Ok(()) } else { Err(read_log_file()) }
    };
    poll::until(WAIT_TIMEOUT, try_reload).unwrap();
    assert!(has_reload_line(&agent.process.log()), "{}", agent.process.log());

    agent.process.send_signal("TERM").unwrap();
    agent.process.wait(WAIT_TIMEOUT).unwrap();
    assert!(!pid.exists());
}

#[test]
fn notifies_service_manager_of_ready_reload_and_stop() {
    let scratch = Scratch::new("notify").unwrap();
    let mut spec = AgentSpec::new(&consul_binary(), "notify", "dc1");
    let (path, api) = (scratch.path("notify"), scratch.path("api.sock"));
    let manager = UnixDatagram::bind(&path).unwrap();
    manager.set_read_timeout(Some(WAIT_TIMEOUT)).unwrap();
    let recv_notification = || {
        let mut buffer = [0; 200];
        let size = manager.recv(&mut buffer).expect("timed out waiting for a notification");
        String::from_utf8(buffer[..size].to_vec()).unwrap()
    };
    spec.env = vec![("NOTIFY_SOCKET".to_owned(), path.display().to_string())];
    spec.extra_hcl = format!("addresses {{ http = \"127.0.0.1 unix://{}\" }}", api.display());
    let mut agent = Agent::launch(&scratch, spec).unwrap();
    assert_eq!(recv_notification(), "READY=1");
    let leader = agent.request_json("GET", "/v1/status/leader", "").unwrap();
    assert!(leader.as_str().is_some_and(|leader| !leader.is_empty()), "{leader}");
    assert!(api.exists());

    agent.process.send_signal("HUP").unwrap();
    assert!(recv_notification().starts_with("RELOADING=1\nMONOTONIC_USEC="));
    assert_eq!(recv_notification(), "READY=1");
    agent.process.send_signal("TERM").unwrap();
    assert_eq!(recv_notification(), "STOPPING=1");
    assert!(agent.process.wait(WAIT_TIMEOUT).unwrap().success());
    assert!(!api.exists(), "the socket file was not removed");
}

#[test]
fn survives_harmless_signals_and_dumps_metrics_on_usr1() {
    let scratch = Scratch::new("signals").unwrap();
    let mut agent =
        Agent::start(&scratch, AgentSpec::new(&consul_binary(), "signals", "dc1")).unwrap();
    for signal in ["USR2", "ALRM", "PIPE", "WINCH", "IO", "XFSZ", "USR1"] {
        agent.process.send_signal(signal).unwrap();
    }
    let find_metric_line = || {
        let log = agent.process.log();
        let line = log
            .lines()
            .find(|line| line.contains("[G] 'consul.") && line.contains(".raft.applied_index': "));
        line.map(str::to_owned).ok_or(log)
    };
    let line = poll::until(WAIT_TIMEOUT, find_metric_line).unwrap();
    assert!(line.starts_with("[20") && line.ends_with(".000"), "{line}");
    assert_eq!(agent.process.exit_status(), None);
    agent.request_json("GET", "/v1/status/leader", "").unwrap();
}

#[test]
fn json_log_is_line_delimited_and_reports_check_output() {
    let scratch = Scratch::new("json-log").unwrap();
    let mut spec = AgentSpec::new(&consul_binary(), "json-log", "dc1");
    spec.extra_hcl = "log_json = true".to_owned();
    let mut agent = Agent::start(&scratch, spec).unwrap();
    let web = json!({"Name": "web", "Check": {"TTL": "1h", "Status": "passing"}}).to_string();
    agent.request_json("PUT", "/v1/agent/service/register", &web).unwrap();
    let report = json!({"Status": "critical", "Output": "no\nmore milk"}).to_string();
    agent.request_json("PUT", "/v1/agent/check/update/service:web", &report).unwrap();
    let lines = |agent: &Agent| {
        let log = agent.process.log();
        let parse = |line| serde_json::from_str::<Value>(line).map_err(|e| format!("{e}: {line}"));
        // The last line may be half written.
        let written = log.rfind('\n').map_or("", |end| &log[..end]);
        written.lines().map(parse).collect::<Result<Vec<_>, _>>().unwrap()
    };
    let critical_line = || {
        let lines = lines(&agent);
        let critical_line = lines.iter().find(|line| line["@message"] == "Check is now critical");
        critical_line.cloned().ok_or(lines)
    };
    let line = poll::until(WAIT_TIMEOUT, critical_line).unwrap();
    assert_eq!((&line["check"], &line["output"]), (&json!("service:web"), &json!("no more milk")));
    assert_eq!((&line["@level"], &line["@module"]), (&json!("warn"), &json!("agent")));

    agent.process.send_signal("TERM").unwrap();
    agent.process.wait(WAIT_TIMEOUT).unwrap();
    for line in lines(&agent) {
        assert!(line["@timestamp"].is_string() && line["@message"].is_string(), "{line}");
    }
}

/// Container images start the agent with both `-dev` and a data directory.
#[test]
fn dev_mode_with_data_dir_keeps_services_and_node_id() {
    let scratch = Scratch::new("dev-data").unwrap();
    let spec = AgentSpec::new(&consul_binary(), "dev-data", "dc1");
    let start = || {
        let command = agent::consul_command(&spec.binary);
        let mut command = spec.prepare_command(command, &scratch, &scratch.path("data")).unwrap();
        command.arg("-dev");
        let process = scratch.spawn("dev-data", command).unwrap();
        let mut agent = Agent::attach(&scratch, spec.clone(), process);
        agent.wait_for_leader().unwrap_or_else(|error| panic!("{error}"));
        agent
    };
    let id = |agent: &Agent| {
        agent.request_json("GET", "/v1/agent/self", "").unwrap()["Config"]["NodeID"].clone()
    };
    let mut first = start();
    first.request_json("PUT", "/v1/agent/service/register", r#"{"Name": "web"}"#).unwrap();
    first.request_json("PUT", "/v1/kv/a", "1").unwrap();
    let before = id(&first);
    first.process.send_signal("TERM").unwrap();
    first.process.wait(WAIT_TIMEOUT).unwrap();
    let restarted = start();
    assert_eq!(id(&restarted), before);
    assert_eq!(
        restarted.request_json("GET", "/v1/agent/services", "").unwrap()["web"]["Service"],
        "web"
    );
    assert_eq!(restarted.request("GET", "/v1/kv/a", "").unwrap().status, 404);
}

/// Check scripts must not inherit the agent's raised open file limit, because programs that close
/// every possible descriptor at startup would take minutes.
#[test]
fn check_scripts_inherit_original_open_file_limit() {
    let scratch = Scratch::new("script-limit").unwrap();
    let mut spec = AgentSpec::new(&consul_binary(), "script-limit", "dc1");
    spec.extra_hcl = r#"enable_local_script_checks = true
check { id = "limit" name = "limit" args = ["sh", "-c", "ulimit -S -n"] interval = "1s" }
check { id = "none" name = "none" args = ["/no/such/program"] interval = "1s" }"#
        .to_owned();
    let mut agent = Agent::launch_with_prelude(&scratch, spec, "ulimit -S -n 777").unwrap();
    agent.wait_for_leader().unwrap_or_else(|error| panic!("{error}"));
    let check_output = |checks: &Value, id: &str| checks[id]["Output"].as_str().map(str::to_owned);
    let checks = agent.wait_for("/v1/agent/checks", "both checks have run", |checks| {
        ["limit", "none"]
            .iter()
            .all(|id| check_output(checks, id).is_some_and(|output| !output.is_empty()))
    });
    assert_eq!(check_output(&checks, "limit").unwrap(), "777\n");
    let missing = "cannot run \"/no/such/program\": no such file or directory";
    assert_eq!(check_output(&checks, "none").unwrap(), missing);
    assert_eq!(checks["none"]["Status"], "critical");
}
