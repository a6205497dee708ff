//! Tests of a single server's set-up, and of the messages about mistakes in it.

use product_tests::agent::{Agent, AgentSpec, Role, consul_command};
use product_tests::poll::WAIT_TIMEOUT;
use product_tests::ports;
use product_tests::scratch::Scratch;
use serde_json::Value;

use crate::consul_binary;

fn spec(hcl: &str) -> AgentSpec {
    AgentSpec { extra_hcl: hcl.to_owned(), ..AgentSpec::new(&consul_binary(), "s1", "east") }
}

/// Returns the stdout and stderr of a command.
fn output(agent: &Agent, args: &[&str]) -> String {
    let output = agent.cli(args).unwrap();
    String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
}

#[test]
fn missing_token_and_lost_configuration_are_reported() {
    let scratch = Scratch::new("lost-configuration").unwrap();
    let hcl = r#"acl { enabled = true default_policy = "deny"
        tokens { initial_management = "11111111-2222-3333-4444-555555555555" } }"#;
    let mut agent = Agent::start(&scratch, spec(hcl)).unwrap();
    for args in [&["members"][..], &["catalog", "nodes"], &["catalog", "services"]] {
        assert!(output(&agent, args).starts_with("No ACL token was sent"), "{args:?}");
    }
    agent.spec.extra_hcl.clear();
    agent.spec.datacenter = "dc1".to_owned();
    // Earlier releases did not write this file.
    std::fs::remove_file(scratch.path("s1-data/datacenter")).unwrap();
    for _ in 0..2 {
        agent = agent.kill_and_relaunch().unwrap();
        agent.wait_for_leader().unwrap();
        let report = agent.cli_exits(&["doctor"], 0).unwrap();
        for text in ["data of datacenter east as dc1", "has ACL tokens, but ACLs are disabled"] {
            assert!(report.contains(text), "{report}");
            agent.process.wait_for_log(text, 1);
        }
    }
}

#[test]
fn only_voter_outlives_retry_max_and_validate_names_the_missing_bootstrap() {
    let scratch = Scratch::new("only-voter").unwrap();
    let mut agent = Agent::start(&scratch, spec("")).unwrap();
    let port = ports::free_port();
    agent.spec.role = Role::Server;
    agent.spec.extra_hcl =
        format!(r#"retry_join = ["127.0.0.1:{port}"] retry_max = 1 retry_interval = "100ms""#);
    let mut agent = agent.kill_and_relaunch().unwrap();
    agent.process.wait_for_log("Join cluster failed, will retry", 3);
    agent.wait_for_leader().unwrap();
    let notice = output(&agent, &["validate", scratch.path("s1.hcl").to_str().unwrap()]);
    assert!(notice.contains("retry_join is set without bootstrap_expect"), "{notice}");
}

#[test]
fn responses_warn_of_a_loopback_setting_and_of_kv_at_a_peer() {
    let scratch = Scratch::new("response-warnings").unwrap();
    let agent = Agent::start(&scratch, spec("")).unwrap();
    let warning = |method, path, body| {
        let reply = agent.request(method, path, body).unwrap();
        reply.header("X-Consul-Warning").unwrap_or_default().to_owned()
    };
    let text = warning("POST", "/v1/peering/token", r#"{"PeerName": "west"}"#);
    assert!(text.contains("s1.hcl line ") && text.contains("sets bind_addr to 127."), "{text}");
    for method in ["PUT", "GET", "DELETE"] {
        assert!(warning(method, "/v1/kv/a?peer=west", "").starts_with("KV is not shared"));
        assert_eq!(warning(method, "/v1/kv/a", ""), "");
    }
}

#[test]
fn counters_start_at_zero() {
    let scratch = Scratch::new("zero-counters").unwrap();
    let hcl = r#"telemetry { prometheus_retention_time = "1h" }"#;
    let agent = Agent::start(&scratch, spec(hcl)).unwrap();
    let page = agent.request("GET", "/v1/agent/metrics?format=prometheus", "").unwrap().body;
    assert!(page.contains("\nconsul_serf_member_failed 0\n"), "{page}");
    assert_eq!(page.matches("\nconsul_raft_state_leader ").count(), 1, "{page}");
}

#[test]
fn startup_error_names_the_missing_directory() {
    for hcl in [
        r#"log_file = "absent/consul.log""#,
        r#"addresses { http = "unix://absent/http.sock" }"#,
        r#"audit { enabled = true sink "s" { path = "absent/audit.json" } }"#,
    ] {
        let scratch = Scratch::new("missing-directory").unwrap();
        let mut agent = Agent::launch(&scratch, spec(hcl)).unwrap();
        assert_eq!(agent.process.wait(WAIT_TIMEOUT).unwrap().code(), Some(1));
        let log = agent.process.log();
        assert!(log.contains("the directory absent does not exist; create it"), "{log}");
        assert!(!log.contains("ports.http"), "{log}");
    }
}

#[test]
fn lines_carry_their_priority_only_in_the_journal() {
    for (stream, is_journal) in [("$(stat -Lc %d:%i /proc/$$/fd/1)", true), ("1:1", false)] {
        let scratch = Scratch::new("journal").unwrap();
        let prelude = format!("export JOURNAL_STREAM={stream}");
        let spec = spec(r#"retry_max = -1 addresses { http = "unix://absent/http.sock" }"#);
        let mut agent = Agent::launch_with_prelude(&scratch, spec, &prelude).unwrap();
        agent.process.wait(WAIT_TIMEOUT).unwrap();
        let log = agent.process.log();
        for (text, priority) in [("[WARN]", "<4>"), ("Error starting agent", "<3>")] {
            let line = log.lines().find(|line| line.contains(text)).unwrap();
            assert_eq!(line.starts_with(priority), is_journal, "{log}");
        }
    }
}

#[test]
fn checks_use_the_agents_ca_and_certificate_only_on_request() {
    let scratch = Scratch::new("check-tls").unwrap();
    for args in ["tls ca create", "tls cert create -server -dc east"] {
        let mut command = consul_command(&consul_binary());
        command.args(args.split(' ')).current_dir(scratch.dir());
        assert!(command.output().unwrap().status.success());
    }
    for (is_enabled, expected) in [(false, "enable_agent_tls_for_checks"), (true, "200 OK")] {
        let port = ports::free_port();
        let hcl = format!(
            r#"enable_agent_tls_for_checks = {is_enabled} ports {{ https = {port} }}
            tls {{ https {{ verify_incoming = true }} defaults {{ ca_file = "consul-agent-ca.pem"
              cert_file = "east-server-consul-0.pem" key_file = "east-server-consul-0-key.pem" }} }}
            check {{ id = "api" http = "https://127.0.0.1:{port}/v1/status/peers" interval = "1s" }}"#
        );
        let mut agent = Agent::start(&scratch, spec(&hcl)).unwrap();
        let has_output = |checks: &Value| checks["api"]["Output"].to_string().contains(expected);
        agent.wait_for("/v1/agent/checks", expected, has_output);
        agent.process.kill().unwrap();
    }
}
