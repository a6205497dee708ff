//! Runs every command that has `-dry-run` through agents with and without the preview. An agent
//! that lacks it must never take the request for a write.

use std::path::Path;

use product_tests::agent::{self, Role};
use product_tests::binary::{self, Build};
use product_tests::mesh::{self, ClusterSpec, MeshCluster};
use product_tests::scratch::Scratch;
use serde_json::json;

use super::without_effect;

/// Each would change the state of [`start`] without the flag.
const COMMANDS: [&str; 14] = [
    "config write -dry-run entries/api.hcl",
    "config write -dry-run entries",
    "config delete -dry-run -kind service-defaults -name api",
    "config rollback -dry-run -kind service-defaults -name api",
    "services export -dry-run -name db -consumer-peers acme",
    "services unexport -dry-run -name api -consumer-peers acme",
    "intention create -dry-run web db",
    "intention create -dry-run -replace -deny web api",
    "intention delete -dry-run web api",
    "peering delete -dry-run -name acme",
    "peering suspend -dry-run -name acme",
    "peering terms set -dry-run -name acme -import ledger",
    "peering terms set -dry-run -name acme -group customers",
    "peering terms delete -dry-run -name acme",
];

#[test]
fn every_dry_run_gives_a_verdict_and_changes_nothing() {
    let scratch = Scratch::new("dry-run").unwrap();
    let cluster = start(&scratch, &this_build(), &[("client", Role::Client, &this_build())]);
    for command in COMMANDS {
        let (code, stdout, stderr) = run(&cluster, "client", command);
        assert!(matches!(code, 0 | 2 | 3), "{command} exited with {code}: {stderr}");
        assert!(!stdout.is_empty(), "{command}");
    }
}

#[test]
#[ignore = "release: upgrade"]
fn dry_run_fails_through_an_agent_of_the_last_release() {
    let scratch = Scratch::new("dry-run-old-agent").unwrap();
    let old = binary::last_release();
    let cluster = start(&scratch, &this_build(), &[("client", Role::Client, &old)]);
    assert_every_command_fails(&cluster, "client");
}

#[test]
#[ignore = "release: upgrade"]
fn dry_run_fails_with_a_leader_of_the_last_release() {
    let scratch = Scratch::new("dry-run-old-leader").unwrap();
    let new = this_build();
    let agents = [("client", Role::Client, &*new), ("follower", Role::Server, &*new)];
    let cluster = start(&scratch, &binary::last_release(), &agents);
    for node in ["dc1-s1", "client", "follower"] {
        assert_every_command_fails(&cluster, node);
    }
    assert_eq!(cluster.datacenter.leader().spec.node, "dc1-s1");
}

#[test]
#[ignore = "release: consul"]
fn dry_run_fails_through_a_consul_client_agent() {
    let scratch = Scratch::new("dry-run-consul-client").unwrap();
    let cluster = start(&scratch, &this_build(), &[("client", Role::Client, &binary::oracle())]);
    assert_every_command_fails(&cluster, "client");
}

#[test]
#[ignore = "release: consul"]
fn dry_run_fails_through_a_consul_server() {
    let scratch = Scratch::new("dry-run-consul-server").unwrap();
    let cluster = start(&scratch, &binary::oracle(), &[]);
    assert_every_command_fails(&cluster, "dc1-s1");
}

fn this_build() -> std::path::PathBuf {
    binary::path(Build::Plain).unwrap()
}

/// Starts a leader and further agents, with an object for each command to change.
fn start(scratch: &Scratch, leader: &Path, agents: &[(&str, Role, &Path)]) -> MeshCluster {
    let followers = agents.iter().filter(|(_, role, _)| *role == Role::Server).count();
    let mut spec = ClusterSpec::new("dc1").with_binary(leader);
    if followers > 0 {
        // A busy machine must not cause an election.
        spec = spec.with_hcl("performance { raft_multiplier = 10 }");
    }
    let mut cluster = spec.with_hcl("disable_coordinates = true").start(scratch);
    for (node, role, binary) in agents {
        cluster.datacenter.define(node, *role).binary = binary.to_path_buf();
        cluster.datacenter.launch(node);
    }
    cluster.datacenter.wait_for_voters(1 + followers);
    let request = json!({"PeerName": "acme"}).to_string();
    mesh::wait("a peering exists", || cluster.try_request("POST", "/v1/peering/token", &request));
    cluster.set_protocol("api", "grpc");
    cluster.set_protocol("api", "http");
    cluster.allow("api", &["web"]);
    cluster.export(&["api"], "acme");
    let terms = json!({"Imports": []}).to_string();
    let reply = cluster.agent().request("PUT", "/v1/operator/peering-terms/acme", &terms).unwrap();
    // Consul has no terms.
    assert!(matches!(reply.status, 200 | 404), "{reply:?}");
    std::fs::create_dir(scratch.path("entries")).unwrap();
    for name in ["api", "db"] {
        let entry = format!("Kind = \"service-defaults\"\nName = \"{name}\"\nProtocol = \"http2\"");
        scratch.write(&format!("entries/{name}.hcl"), &entry).unwrap();
    }
    // An agent that cannot reach the leader would fail every command for the wrong reason.
    for agent in cluster.datacenter.agents() {
        for path in ["/v1/config/service-defaults/api", "/v1/peering/acme"] {
            agent.wait_for(path, "the agent reaches the leader", serde_json::Value::is_object);
        }
    }
    cluster
}

fn assert_every_command_fails(cluster: &MeshCluster, node: &str) {
    for command in COMMANDS {
        let (code, stdout, stderr) = run(cluster, node, command);
        assert_eq!((code, stdout.as_str()), (1, ""), "{command} through {node}: {stderr}");
        assert_eq!(stderr.lines().count(), 1, "{command} through {node}: {stderr}");
    }
}

/// Runs this build's command against `node`. Returns its exit code and its two outputs.
fn run(cluster: &MeshCluster, node: &str, line: &str) -> (i32, String, String) {
    let address = format!("127.0.0.1:{}", cluster.datacenter.agent(node).spec.http_port);
    let mut command = agent::consul_command(&this_build());
    command.args(line.split(' ')).env("CONSUL_HTTP_ADDR", address);
    let output = without_effect(cluster, || command.current_dir(cluster.scratch.dir()).output());
    let output = product_tests::log::unwrap_output(output.unwrap());
    let [stdout, stderr] = [output.stdout, output.stderr].map(|it| String::from_utf8(it).unwrap());
    (output.status.code().unwrap(), stdout, stderr)
}
