//! `consul migrate run`, `rollback` and `status` against scripted states of the servers.

use serde_json::{Value, json};

use crate::run::{CliRunner, Outcome, ScratchDir};
use crate::server::{MockResponse, MockServer};

const STATUS: &str = "/v1/operator/migration";
const PREPARE: &str = "/v1/operator/migration/prepare";
const ROLLBACK: &str = "/v1/operator/migration/rollback";
const LOCK: &str = "/v1/kv/consul-migrate/lock";
const INSTALL: &str = "-install=echo install >> restarts";
const HOOK: &str = "-exec=echo $CONSUL_MIGRATE_NODE@$CONSUL_MIGRATE_ADDRESS >> restarts";

/// Three servers, of which `s1` responds and `s3` is Consul's leader.
struct Cluster {
    server: MockServer,
    directory: ScratchDir,
}

impl Cluster {
    /// Each word of `states` is one response, with a letter for each server. `port` must be unique
    /// to the test, because a command locks its server's address.
    fn new(port: u16, states: &str, mut responses: Vec<MockResponse>) -> Self {
        let state = |letter| match letter {
            'f' | 'l' => json!({"Kind": "consul", "IsLeader": letter == 'l'}),
            's' | 'p' => json!({
                "Kind": "standby", "IsPrepared": letter == 'p', "Source": format!("127.0.0.3:{port}"),
            }),
            'a' => json!({"Kind": "active", "HasLeader": true, "IsVoter": true}),
            'z' => json!({"Kind": "frozen"}),
            'r' => json!({"Kind": "rolled-back"}),
            _ => json!({"Kind": "unreachable"}),
        };
        responses.extend(states.split_whitespace().map(|word| {
            let servers = (1..).zip(word.chars()).map(|(n, letter): (u8, _)| {
                let address = format!("127.0.0.{n}:{port}");
                json!({"Node": format!("s{n}"), "Address": address, "State": state(letter)})
            });
            MockResponse::get(STATUS, json!({"Node": "s1", "Servers": servers.collect::<Value>()}))
        }));
        responses.push(MockResponse::new("GET", LOCK, 404, ""));
        let directory = ScratchDir::new(&format!("migrate-steps-{port}"));
        Self { server: MockServer::start(responses), directory }
    }

    /// Runs a command, and requires an exit code and parts of its output.
    #[track_caller]
    fn expect(&self, line: &[&str], exit: i32, texts: &[&str]) -> Outcome {
        let runner = CliRunner::against(&self.server).directory(self.directory.path());
        let outcome = runner.consul(&[&["migrate"], line].concat());
        let output = if exit == 0 { &outcome.stdout } else { &outcome.stderr };
        assert!(outcome.exit == exit && texts.iter().all(|it| output.contains(it)), "{outcome:?}");
        outcome
    }

    fn restarts(&self) -> Vec<String> {
        let text = std::fs::read_to_string(self.directory.path().join("restarts"));
        text.unwrap_or_default().lines().map(str::to_owned).collect()
    }
}

#[test]
fn run_resumes_prepares_and_restarts_each_server_once() {
    let prepare = vec![MockResponse::put(PREPARE, json!({}))];
    let cluster = Cluster::new(1, "sfl sfl pfl pfl p-l psf aaf aaa", prepare);
    cluster.expect(&["run", HOOK], 0, &["Next: restart s2", "All servers run Proconsul"]);
    assert_eq!(cluster.restarts(), ["s2@127.0.0.2", "s3@127.0.0.3"]);
    assert!(cluster.server.request_lines().contains(&format!("PUT {PREPARE}")));
}

#[test]
fn run_without_hook_names_the_server_and_waits() {
    Cluster::new(2, "pfl pfl pfl aaa", vec![]).expect(&["run"], 0, &["s2 as Proconsul (waiting"]);
}

#[test]
fn failed_rehearsal_prevents_the_fence() {
    let cluster = Cluster::new(3, "sfl", vec![MockResponse::new("PUT", PREPARE, 403, "denied")]);
    cluster.expect(&["run", HOOK], 1, &["denied", "Abort:"]);
    assert!(cluster.restarts().is_empty());
}

#[test]
fn failed_or_ineffective_hook_ends_the_run_with_the_next_step() {
    let cluster = Cluster::new(4, "pfl", vec![]);
    cluster.expect(&["run", "-exec=exit 3"], 1, &["s2 (exit status: 3)", "Next:  restart s2"]);
    let cluster = Cluster::new(5, "pfl", vec![]);
    cluster.expect(&["run", HOOK, "-timeout=1ms"], 1, &["s2 to respond as Proconsul"]);
    assert_eq!(cluster.restarts().len(), 1);
}

#[test]
fn run_installs_everywhere_before_the_first_restart() {
    let cluster = Cluster::new(17, "pfl pfl pfl aaa", vec![]);
    cluster.expect(&["run", INSTALL, HOOK], 0, &["Installing Proconsul on s1 and s2 and s3"]);
    assert_eq!(cluster.restarts(), ["install", "install", "install", "s2@127.0.0.2"]);
    let cluster = Cluster::new(18, "pfl", vec![]);
    cluster.expect(&["run", "-install=false", HOOK], 1, &["The -install command failed for s1"]);
    assert!(cluster.restarts().is_empty());
}

#[test]
fn max_pause_stops_before_the_fence() {
    let prepare = || vec![MockResponse::put(PREPARE, json!({}))];
    // The mock has five servers, so that the command can time a restart after it has resumed.
    let states = "sflff sflff pflff pslff aaaaa";
    let cluster = Cluster::new(19, states, prepare());
    cluster.expect(&["run", HOOK, "-max-pause=1s"], 1, &["-max-pause", "because a restart took"]);
    assert_eq!(cluster.restarts(), ["s2@127.0.0.2"]);
    let cluster = Cluster::new(20, states, prepare());
    cluster.expect(&["run", HOOK, "-max-pause=1h"], 0, &["Writes will pause for about"]);
    assert_eq!(cluster.restarts(), ["s2@127.0.0.2", "s4@127.0.0.4"]);
    let cluster = Cluster::new(21, "pfl", vec![]);
    cluster.expect(&["run", HOOK, "-max-pause=1h"], 1, &["has not timed"]);
    assert!(cluster.restarts().is_empty());
}

#[test]
fn complete_migration_deletes_the_lock() {
    let entry = json!({"Key": "consul-migrate/lock", "Value": "czE=", "ModifyIndex": 7});
    let lock = MockResponse::get(LOCK, json!([entry])).index(9_000);
    let cluster = Cluster::new(22, "aaa", vec![lock, MockResponse::delete(LOCK, true)]);
    assert_eq!(cluster.expect(&["run"], 0, &[]).stderr, "");
    assert!(cluster.server.request_lines().contains(&format!("DELETE {LOCK}?cas=7")));
}

#[test]
fn run_names_the_records_that_the_cutover_skipped() {
    let state = json!({"Kind": "active", "HasLeader": true, "IsVoter": true});
    let server = json!({"Node": "s1", "Address": "127.0.0.1:29", "State": state});
    let status = json!({"Node": "s1", "Servers": [server], "Losses": ["skipped: x"]});
    let cluster = Cluster::new(29, "", vec![MockResponse::get(STATUS, status)]);
    assert_eq!(cluster.expect(&["run"], 0, &[]).stderr, "Warning: skipped: x\n");
}

#[test]
fn failures_and_status_state_the_harm_before_the_next_step() {
    let cluster = Cluster::new(23, "aaf", vec![]);
    let advice = ["Harm:  Consul on s3 answers stale reads", "Next:  stop Consul on s3 now"];
    cluster.expect(&["run", "-exec=false"], 1, &advice);
    cluster.expect(&["status"], 0, &advice);
    let stopped = "Phase: fenced\nHarm:  writes have stopped\nNext:  server s2 does not respond";
    Cluster::new(24, "p-l", vec![]).expect(&["status"], 0, &[stopped]);
}

#[test]
fn abort_names_the_stopped_server_and_does_not_advise_the_migration() {
    let cluster = Cluster::new(25, "f-l", vec![]);
    let outcome =
        cluster.expect(&["rollback", "-timeout=1ms"], 1, &["Next:  start s2 with Consul"]);
    assert!(!outcome.stderr.contains("migrate run"), "{outcome:?}");
}

#[test]
fn stopped_agent_is_not_replaced_by_a_development_agent() {
    // A socket that is bound but does not listen reserves a port that refuses connections.
    let socket = socket2::Socket::new(socket2::Domain::IPV4, socket2::Type::STREAM, None).unwrap();
    socket.bind(&std::net::SocketAddr::from(([127, 0, 0, 1], 0)).into()).unwrap();
    let address = socket.local_addr().unwrap().as_socket().unwrap().to_string();
    let runner = CliRunner::default().variable("CONSUL_HTTP_ADDR", &address);
    for line in ["check", "run", "status", "rollback", "rollback -cancel", "rollback -dry-run"] {
        let line: Vec<&str> = ["migrate"].into_iter().chain(line.split(' ')).collect();
        let error = runner.consul(&line).stderr;
        assert!(error.contains("start this host's agent") && !error.contains("-dev"), "{error}");
    }
}

#[test]
fn dry_run_only_reads_and_a_rejected_rollback_installs_nothing() {
    let flags = ["rollback", "-consul-version=1.22"];
    let warnings = MockResponse::get(ROLLBACK, json!({"Warnings": ["omitted x"]}));
    let cluster = Cluster::new(26, "aaa", vec![warnings]);
    let outcome = cluster.expect(&[&flags[..], &["-dry-run"]].concat(), 0, &["Nothing prevents"]);
    assert_eq!(outcome.stderr, "Warning: omitted x\n");
    assert!(cluster.server.request_lines().iter().all(|line| line.starts_with("GET ")));
    let cluster =
        Cluster::new(27, "aaa", vec![MockResponse::get(ROLLBACK, json!({"Servers": []}))]);
    cluster.expect(&[&flags[..], &["-dry-run"]].concat(), 1, &["has no dry run"]);
    let cluster = Cluster::new(28, "aaa", vec![MockResponse::new("GET", ROLLBACK, 409, "backup")]);
    cluster.expect(&[&flags[..], &[INSTALL, HOOK]].concat(), 1, &["backup"]);
    assert!(cluster.restarts().is_empty());
}

#[test]
fn run_does_not_undo_an_abort() {
    let cluster = Cluster::new(6, "psf psf pfl", vec![]);
    cluster.expect(&["run", HOOK], 1, &["s2 no longer runs Proconsul"]);
    assert!(cluster.restarts().is_empty());
}

#[test]
fn run_on_the_leader_names_the_followers() {
    Cluster::new(7, "lff", vec![]).expect(&["run", HOOK], 1, &["on s2 or s3"]);
}

#[test]
fn run_restarts_nothing_unless_the_check_passes() {
    let cluster = Cluster::new(8, "ffl", vec![]);
    assert!(cluster.expect(&["run", HOOK, "-timeout=1ms"], 1, &[]).stdout.contains("Checking"));
    assert!(cluster.restarts().is_empty());
}

#[test]
fn second_operator_on_the_same_host_is_rejected() {
    let cluster = Cluster::new(9, "pfl", vec![]);
    let pipe = cluster.directory.path().join("pipe");
    assert!(std::process::Command::new("mkfifo").arg(&pipe).status().unwrap().success());
    std::thread::scope(|scope| {
        scope.spawn(|| cluster.expect(&["run", "-exec=cat pipe; false"], 1, &["failed for s2"]));
        // Opening waits for the first command's hook, which runs until the pipe is closed.
        let _writer = std::fs::File::create(&pipe).unwrap();
        cluster.expect(&["rollback", HOOK], 1, &["Another `consul migrate`"]);
    });
}

#[test]
fn second_operator_on_a_consul_server_is_sent_to_the_standby() {
    let voter =
        |node| json!({"Node": node, "Address": "127.0.0.1:10", "Leader": false, "Voter": true});
    let members = json!([
        {"Name": "s1", "Status": 1, "Tags": {}},
        {"Name": "s2", "Status": 1, "Tags": {"impl": "proconsul", "standby": "1"}},
    ]);
    let responses = vec![
        MockResponse::new("GET", STATUS, 404, ""),
        MockResponse::get("/v1/agent/self", json!({"Config": {"NodeName": "s1"}})),
        MockResponse::get("/v1/agent/members", members),
        MockResponse::get(
            "/v1/operator/raft/configuration",
            json!({"Servers": [voter("s1"), voter("s2")]}),
        ),
    ];
    let cluster = Cluster::new(10, "", responses);
    cluster.expect(&["run", HOOK], 1, &["run this command on s2"]);
    cluster.expect(&["status"], 0, &["standby", "`consul migrate status` on s2"]);
}

#[test]
fn rollback_exports_for_the_oldest_agent_and_restarts_its_own_server_last() {
    let member = |build| json!({"Name": build, "Status": 1, "Tags": {"build": build}});
    let responses = vec![
        MockResponse::get("/v1/agent/members", json!([member("1.20.1:a"), member("1.16.4:b")])),
        MockResponse::put(ROLLBACK, json!({"Warnings": ["omitted x"]})),
    ];
    let cluster = Cluster::new(11, "aaa aaa rzr rrr rff rfl ffl", responses);
    let steps = ["wait for s2 to write", "restart s2 and s3", "elect", "All servers run Consul"];
    assert_eq!(cluster.expect(&["rollback", HOOK], 0, &steps).stderr, "Warning: omitted x\n");
    assert_eq!(cluster.restarts()[2..], ["s1@127.0.0.1"]);
    assert!(
        cluster.server.request_lines().contains(&format!("PUT {ROLLBACK}?consul-version=1.16"))
    );
}

#[test]
fn rollback_restarts_nothing_while_a_server_lacks_the_export() {
    for (port, states) in [(12, "rrz"), (13, "rr-"), (14, "psf")] {
        let cluster = Cluster::new(port, states, vec![]);
        cluster.expect(&["rollback", HOOK, "-timeout=1ms"], 1, &["Timed out"]);
        assert!(cluster.restarts().is_empty());
    }
}

#[test]
fn rollback_before_the_fence_only_restarts_the_standby() {
    let cluster = Cluster::new(15, "pfl pfl ffl", vec![]);
    cluster.expect(&["rollback", HOOK], 0, &["All servers run Consul"]);
    assert_eq!(cluster.restarts(), ["s1@127.0.0.1"]);
}

#[test]
fn status_offers_the_cancellation_only_while_it_is_possible() {
    let cluster = Cluster::new(16, "zzz rrr", vec![MockResponse::delete(ROLLBACK, true)]);
    cluster.expect(&["status"], 0, &["Phase: rolling back", "-cancel", "Client agents: unknown"]);
    cluster.expect(&["rollback", "-cancel"], 0, &["accept writes"]);
    cluster.expect(&["status", "-format=json"], 0, &["\"Abort\": null", "restart s2 and s3"]);
}

#[test]
fn commands_name_a_server_that_autopilot_has_removed() {
    for (port, command, states) in [(30, "run", "aa"), (31, "rollback", "fl")] {
        let member = |name, status| json!({"Name": name, "Status": status, "Tags": {"port": "1"}});
        let members = json!([member("s2", 1), member("s3", 3)]);
        let cluster =
            Cluster::new(port, states, vec![MockResponse::get("/v1/agent/members", members)]);
        let warnings = cluster.expect(&[command], 0, &[]).stderr;
        assert!(warnings.starts_with("Warning: server s3 is no longer"), "{warnings}");
    }
}
