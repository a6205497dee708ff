//! Servers form a cluster, and it survives the operations and accidents that change its members.

use std::time::Duration;

use product_tests::agent::{Agent, Role};
use product_tests::cluster::{Datacenter, FAST_TIMERS, WAIT_TIMEOUT};
use product_tests::scratch::Scratch;
use serde_json::{Value, json};

use crate::consul_binary;

const SERVERS: [&str; 3] = ["dc1-s1", "dc1-s2", "dc1-s3"];
const HEALTH: &str = "/v1/operator/autopilot/health";

fn start(scratch: &Scratch, hcl: &str) -> Datacenter {
    let datacenter = Datacenter::start(scratch, &consul_binary(), "dc1", 3, hcl);
    put(&datacenter, "before");
    datacenter
}

fn put(datacenter: &Datacenter, key: &str) {
    let path = format!("/v1/kv/{key}");
    datacenter.wait("a write succeeds", || datacenter.leader().request_json("PUT", &path, "x"));
}

/// Waits until every running agent has the keys in its own copy of the store.
fn wait_for_keys(datacenter: &Datacenter, keys: &[&str]) {
    for agent in datacenter.agents() {
        wait_for(agent, "/v1/kv/?keys&stale", |found| *found == json!(keys));
    }
}

fn wait_for(agent: &Agent, path: &str, predicate: impl FnMut(&Value) -> bool) -> Value {
    let found = agent.wait_for_json(path, WAIT_TIMEOUT, "the expected response", predicate);
    found.unwrap_or_else(|error| panic!("{error}"))
}

/// Waits until the configuration has exactly `count` servers, all of them healthy voters.
fn wait_until_healthy(datacenter: &Datacenter, count: usize) {
    wait_for(datacenter.leader(), HEALTH, |health| {
        let servers = health["Servers"].as_array().unwrap();
        servers.len() == count && servers.iter().all(|server| server["Voter"] == true)
    });
}

/// Runs a command, and returns its stdout or else its stderr.
fn cli(agent: &Agent, line: &str) -> Result<String, String> {
    let output = agent.cli(&line.split(' ').collect::<Vec<_>>()).unwrap();
    let text = |bytes| String::from_utf8(bytes).unwrap();
    if output.status.success() { Ok(text(output.stdout)) } else { Err(text(output.stderr)) }
}

/// Starts a server that must refuse to start, and returns its log.
fn failed_start(datacenter: &mut Datacenter, node: &str) -> String {
    datacenter.launch(node);
    let mut agent = datacenter.take(node);
    assert_eq!(agent.process.wait(WAIT_TIMEOUT).unwrap().code(), Some(1));
    agent.process.log()
}

fn stop(datacenter: &mut Datacenter, node: &str) {
    let mut agent = datacenter.take(node);
    agent.process.send_signal("TERM").unwrap();
    agent.process.wait(WAIT_TIMEOUT).unwrap();
}

fn wipe(datacenter: &mut Datacenter, node: &str) {
    datacenter.kill(node);
    std::fs::remove_dir_all(datacenter.data_dir(node).join("raft")).unwrap();
}

#[test]
fn three_servers_form_a_cluster_and_report_it_from_every_server() {
    let scratch = Scratch::new("forming").unwrap();
    let hcl = format!("{FAST_TIMERS}performance {{ rpc_hold_timeout = \"1s\" }}");
    let mut datacenter = Datacenter::new(&scratch, &consul_binary(), "dc1", 3, &hcl);
    SERVERS[..2].iter().for_each(|node| datacenter.launch(node));
    let waiting = datacenter.agent(SERVERS[0]);
    wait_for(waiting, "/v1/agent/members", |members| members[1].is_object());
    let error = cli(waiting, "operator raft list-peers").unwrap_err();
    assert!(error.contains("500 (No cluster leader)"), "{error}");
    assert_eq!(waiting.request_json("GET", "/v1/status/leader", ""), Ok(json!("")));
    assert_eq!(waiting.request_json("GET", "/v1/status/peers", ""), Ok(json!([])));
    let stale = waiting.request_json("GET", "/v1/operator/raft/configuration?stale", "").unwrap();
    assert_eq!(stale["Servers"], json!([]));

    datacenter.launch(SERVERS[2]);
    wait_until_healthy(&datacenter, 3);
    let logs: String = datacenter.agents().map(|agent| agent.process.log()).collect();
    assert!(logs.contains("Found expected number of peers, attempting bootstrap"));
    let follower = datacenter.followers()[0];
    wait_for(follower, "/v1/health/service/consul?passing", |servers| servers[2].is_object());
    wait_for(follower, HEALTH, |health| health["FailureTolerance"] == 1);
    let info = cli(follower, "info").unwrap();
    let leader_addr = format!("leader_addr = {}", datacenter.leader().spec.server_address());
    for line in ["state = Follower", "num_peers = 2", "leader = false", &leader_addr] {
        assert!(info.contains(line), "{line} in {info}");
    }
    let peers = cli(follower, "operator raft list-peers").unwrap();
    assert_eq!([" leader ", " follower ", " true "].map(|it| peers.matches(it).count()), [1, 2, 3]);

    let (leader, follower) = (datacenter.leader().spec.node.clone(), follower.spec.node.clone());
    assert_eq!(
        cli(datacenter.agent(&follower), "operator raft transfer-leader").unwrap(),
        "Success\n"
    );
    assert_ne!(datacenter.leader().spec.node, leader);
    datacenter.kill(&leader);
    let survivor = datacenter.agent(&follower);
    wait_for(survivor, "/v1/health/state/critical", |checks| {
        checks[0]["Node"] == leader && checks[0]["Output"] == "Agent not live or unreachable"
    });
    let health = datacenter.wait("the server is reported as failed", || {
        let health = survivor.request("GET", HEALTH, "")?;
        if health.body.contains("Removal") { Ok(health) } else { Err(health.body) }
    });
    assert_eq!((health.status, &health.json()["FailureTolerance"]), (429, &json!(0)));
    let state = cli(survivor, "operator autopilot state").unwrap();
    assert!(state.contains("Reason:          it does not respond to gossip"), "{state}");
    let refused = cli(survivor, "leave").unwrap_err();
    assert!(refused.contains("409") && refused.contains("no quorum"), "{refused}");

    cli(survivor, &format!("force-leave {leader}")).unwrap();
    wait_until_healthy(&datacenter, 2);
    let leaver = datacenter.leader().spec.node.clone();
    let mut leaver = datacenter.take(&leaver);
    cli(&leaver, "leave").unwrap();
    assert!(leaver.process.wait(WAIT_TIMEOUT).unwrap().success());
    wait_until_healthy(&datacenter, 1);
    wait_for(datacenter.leader(), "/v1/catalog/nodes", |nodes| nodes[1].is_null());
}

/// Covers cluster/C-6.
#[test]
fn foreign_log_is_refused_and_wiped_servers_join_as_new_ones() {
    let scratch = Scratch::new("foreign-log").unwrap();
    let mut datacenter = start(&scratch, "");
    let follower = datacenter.followers()[0].spec.node.clone();
    wipe(&mut datacenter, &follower);
    datacenter.launch(&follower);
    wait_for_keys(&datacenter, &["before"]);
    wait_until_healthy(&datacenter, 3);
    let logs: String = datacenter.agents().map(|agent| agent.process.log()).collect();
    assert!(logs.contains("its node has returned without its data"));

    let leader = datacenter.leader().spec.node.clone();
    let join_ports = std::mem::take(&mut datacenter.define("foreign", Role::Bootstrap).join_ports);
    datacenter.launch("foreign");
    wait_for(datacenter.agent("foreign"), "/v1/status/leader", |leader| leader != "");
    datacenter.kill("foreign");
    datacenter.specs.get_mut("foreign").unwrap().join_ports = join_ports;
    datacenter.launch("foreign");
    for node in [&*leader, "foreign"] {
        datacenter.wait_for_log(node, "has the Raft log of another cluster", 1);
        datacenter.wait_for_log(node, "move the raft directory out", 1);
    }
    let peers = |node| datacenter.agent(node).request_json("GET", "/v1/status/peers", "").unwrap();
    assert_eq!([&*leader, "foreign"].map(|node| peers(node).as_array().unwrap().len()), [3, 1]);
    wipe(&mut datacenter, "foreign");
    // It still has `bootstrap = true`, but its join addresses lead to the cluster.
    datacenter.launch("foreign");
    wait_until_healthy(&datacenter, 4);
    wait_for_keys(&datacenter, &["before"]);
}

/// Covers cluster/C-3.
#[test]
fn restarted_cluster_recovers_even_with_swapped_addresses_and_a_missing_server() {
    let scratch = Scratch::new("full-restart").unwrap();
    let mut datacenter = start(&scratch, "");
    SERVERS.iter().for_each(|node| datacenter.kill(node));
    datacenter.launch_all();
    wait_until_healthy(&datacenter, 3);
    put(&datacenter, "restarted");

    SERVERS.iter().for_each(|node| datacenter.kill(node));
    let ports = SERVERS.map(|node| datacenter.specs[node].server_port);
    for (node, port) in SERVERS.iter().zip(ports.iter().cycle().skip(1)) {
        datacenter.specs.get_mut(*node).unwrap().server_port = *port;
    }
    SERVERS[..2].iter().for_each(|node| datacenter.launch(node));
    put(&datacenter, "swapped");
    datacenter.launch(SERVERS[2]);
    wait_for_keys(&datacenter, &["before", "restarted", "swapped"]);
    let addresses = json!(SERVERS.map(|node| datacenter.specs[node].server_address()));
    wait_for(datacenter.leader(), "/v1/status/peers", |peers| *peers == addresses);
    let logs: String = datacenter.agents().map(|agent| agent.process.log()).collect();
    assert!(!logs.contains("Removing server"), "every server keeps its vote");
}

/// Covers cluster/C-8.
#[test]
fn last_of_three_servers_recovers_through_peers_json() {
    let scratch = Scratch::new("peers-json").unwrap();
    let mut datacenter = start(&scratch, "");
    wait_for_keys(&datacenter, &["before"]);
    SERVERS[1..].iter().for_each(|node| wipe(&mut datacenter, node));
    let mut last = datacenter.take(SERVERS[0]);
    wait_for(&last, "/v1/status/leader", |leader| leader == "");
    let peers = cli(&last, "operator raft list-peers -stale").unwrap();
    assert_eq!(peers.matches(" follower ").count(), 3, "{peers}");

    let recover = format!("operator raft recover -data-dir {}-data", SERVERS[0]);
    assert!(cli(&last, &recover).unwrap_err().contains("in use by another agent"));
    last.process.kill().unwrap();
    assert!(cli(&last, &recover).unwrap().contains(SERVERS[2]));
    let file = datacenter.data_dir(SERVERS[0]).join("raft/peers.json");
    for (flags, error) in
        [("-keep dc1-s1", "Nothing was written"), ("-keep dc1-s2 -yes", "not listed")]
    {
        let output = cli(&last, &format!("{recover} {flags}")).unwrap_err();
        assert!(output.contains(error) && !file.exists(), "{output}");
    }
    cli(&last, &format!("{recover} -keep dc1-s1 -yes")).unwrap();
    datacenter.launch(SERVERS[0]);
    put(&datacenter, "recovered");
    assert!(!file.exists());
    datacenter.launch_all();
    wait_until_healthy(&datacenter, 3);
    wait_for_keys(&datacenter, &["before", "recovered"]);
}

/// Covers cluster/C-43.
#[test]
fn rolling_upgrade_raises_the_apply_version_last_and_forbids_a_downgrade() {
    const OLD_RELEASE: &str = "raft_max_apply_version = 5\n";
    let scratch = Scratch::new("rolling-upgrade").unwrap();
    let mut datacenter = start(&scratch, OLD_RELEASE);
    let version = |info: &Value| info["Stats"]["raft"]["apply_version"].clone();
    for node in SERVERS {
        wait_until_healthy(&datacenter, 3);
        wait_for(datacenter.leader(), "/v1/agent/self", |info| version(info) == "5");
        stop(&mut datacenter, node);
        put(&datacenter, node);
        datacenter.specs.get_mut(node).unwrap().extra_hcl = FAST_TIMERS.to_owned();
        datacenter.launch(node);
    }
    wait_for_keys(&datacenter, &["before", SERVERS[0], SERVERS[1], SERVERS[2]]);
    let node = SERVERS[0];
    wait_for(datacenter.agent(node), "/v1/agent/self", |info| {
        version(info) == info["Stats"]["raft"]["apply_version_max"] && version(info) != "5"
    });

    stop(&mut datacenter, node);
    let metadata = datacenter.data_dir(node).join("server_metadata.json");
    let last_seen = std::fs::read(&metadata).unwrap();
    let week = Duration::from_hours(8 * 24);
    let long_ago = std::time::UNIX_EPOCH.elapsed().unwrap().saturating_sub(week).as_secs();
    std::fs::write(&metadata, json!({"last_seen_unix": long_ago}).to_string()).unwrap();
    let log = failed_start(&mut datacenter, node);
    assert!(log.contains("more than the configured server_rejoin_age_max (168h0m0s)"), "{log}");
    std::fs::write(&metadata, last_seen).unwrap();
    datacenter.specs.get_mut(node).unwrap().extra_hcl += OLD_RELEASE;
    let log = failed_start(&mut datacenter, node);
    assert!(log.lines().last().unwrap().contains("raft_max_apply_version"), "{log}");
}
