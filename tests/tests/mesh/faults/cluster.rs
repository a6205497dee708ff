//! Faults of the cluster itself, which `consul doctor` must name.

use std::fs;

use product_tests::agent::{self, Agent, AgentSpec, Role};
use product_tests::binary::{self, Build};
use product_tests::mesh::{self, ClusterSpec, MeshCluster};
use product_tests::scratch::Scratch;
use serde_json::{Value, json};

use super::report::{self, Expected};
use super::{disk, system};

const KEY: &str = "Y2x1c3Rlci1yZWNvcmRpbmcta2V5LTEuPT09PT09PT0=";
const OTHER_KEY: &str = "Y2x1c3Rlci1yZWNvcmRpbmcta2V5LTIuPT09PT09PT0=";
const TOKEN_ID: &str = "7e57f00d-0000-4000-8000-0000000000aa";
/// The server that the faults affect. The commands go to `dc-s1`.
const SERVER: &str = "dc-s3";
const CLIENT: &str = "dc-c1";

struct ClusterFault {
    name: &'static str,
    plant: fn(&mut MeshCluster),
    expected: Vec<Expected>,
    /// Follows the advice. It runs after the commands of the findings, if they have any.
    repair: fn(&mut MeshCluster),
}

fn broken(code: &'static str, texts: &[&'static str]) -> Expected {
    Expected::new("broken", code, texts)
}

fn warning(code: &'static str, texts: &[&'static str]) -> Expected {
    Expected::new("warning", code, texts)
}

fn write(cluster: &MeshCluster) -> Result<Value, String> {
    cluster.agent().request_json("PUT", "/v1/kv/key", "value")
}

fn signal(cluster: &MeshCluster, name: &str) {
    cluster.datacenter.agent(SERVER).process.send_signal(name).unwrap();
}

fn run(agent: &Agent, line: &str) {
    mesh::wait(line, || report::expect_output(agent, line, Some(0), &[]));
}

fn set_token(cluster: &MeshCluster, kind: &str, secret: &str) {
    cluster.request("PUT", &format!("/v1/agent/token/{kind}"), &json!({"Token": secret}));
}

/// Writes `server.pem` and `server-key.pem` into the scratch directory.
fn issue_certificate(cluster: &MeshCluster, days: u32) {
    let directory = cluster.scratch.path(&format!("tls-{days}"));
    fs::create_dir(&directory).unwrap();
    for line in ["ca create".to_owned(), format!("cert create -server -dc dc -days {days}")] {
        let mut command = agent::consul_command(&cluster.agent().spec.binary);
        let output = command.arg("tls").args(line.split(' ')).current_dir(&directory).output();
        assert!(output.as_ref().is_ok_and(|output| output.status.success()), "{output:?}");
    }
    for suffix in [".pem", "-key.pem"] {
        let file = directory.join(format!("dc-server-consul-0{suffix}"));
        fs::copy(file, cluster.scratch.path(&format!("server{suffix}"))).unwrap();
    }
}

fn server_faults() -> Vec<ClusterFault> {
    vec![
        ClusterFault {
            name: "one of three servers is dead",
            plant: |cluster| cluster.datacenter.kill(SERVER),
            expected: vec![
                broken("server.unreachable", &["dc-s3 is unreachable", "Restart the agent"]),
                warning("quorum.no-tolerance", &["2 of 3 voters", "Repair or replace dc-s3"]),
            ],
            repair: |cluster| cluster.datacenter.launch_all(),
        },
        ClusterFault {
            name: "the quorum is lost",
            plant: |cluster| {
                cluster.datacenter.kill("dc-s2");
                cluster.datacenter.kill(SERVER);
                assert!(write(cluster).is_err());
            },
            expected: vec![broken("quorum.no-leader", &["1 of 3 voters", "bringing back dc-s"])],
            repair: |cluster| cluster.datacenter.launch_all(),
        },
        ClusterFault {
            name: "a server is frozen",
            plant: |cluster| signal(cluster, "STOP"),
            expected: vec![broken("server.unreachable", &["dc-s3 is unreachable", "Restart"])],
            repair: |cluster| signal(cluster, "CONT"),
        },
        ClusterFault {
            name: "a follower's disk is full",
            plant: |cluster| {
                disk::prepare(cluster, SERVER);
                disk::fill(cluster.datacenter.agent(SERVER));
                mesh::wait("the other servers commit a write", || write(cluster));
            },
            expected: vec![
                broken("server.cannot-write", &["dc-s3 cannot write", "Free space"]),
                warning("server.lagging", &["dc-s3 lags behind the leader", "Check its disk"]),
            ],
            repair: |cluster| disk::free(cluster.datacenter.agent(SERVER)),
        },
        ClusterFault {
            name: "a server's certificate expires within a day",
            plant: |cluster| {
                issue_certificate(cluster, 1);
                cluster.datacenter.kill(SERVER);
                cluster.datacenter.specs.get_mut(SERVER).unwrap().extra_hcl +=
                    r#"tls { grpc { cert_file = "server.pem"  key_file = "server-key.pem" } }"#;
                cluster.datacenter.launch(SERVER);
            },
            expected: vec![warning(
                "certificate.expiring",
                &["server.pem", "expires in 23 hours", "consul reload on dc-s3"],
            )],
            repair: |cluster| {
                issue_certificate(cluster, 365);
                run(cluster.datacenter.agent(SERVER), "reload");
            },
        },
    ]
}

fn gossip_faults() -> Vec<ClusterFault> {
    vec![
        ClusterFault {
            name: "a client agent missed a new gossip key",
            plant: |cluster| {
                run(cluster.agent(), &format!("keyring -install {OTHER_KEY}"));
                cluster.datacenter.kill(CLIENT);
                let keyring = cluster.datacenter.data_dir(CLIENT).join("serf/local.keyring");
                fs::remove_file(keyring).unwrap();
                cluster.datacenter.launch(CLIENT);
            },
            expected: vec![warning(
                "gossip.key-missing",
                &["missing on dc-c1", "keyring -install"],
            )],
            repair: |cluster| run(cluster.agent(), &format!("keyring -install {OTHER_KEY}")),
        },
        ClusterFault {
            name: "a client agent is dead",
            plant: |cluster| cluster.datacenter.kill(CLIENT),
            expected: vec![warning("member.failed", &["dc-c1 does not respond", "Restart it"])],
            // Only the finding's own command can make the cluster healthy.
            repair: |_| {},
        },
    ]
}

fn token_faults() -> Vec<ClusterFault> {
    vec![
        ClusterFault {
            name: "a token expires within an hour",
            plant: |cluster| {
                let token = json!({"AccessorID": TOKEN_ID, "ExpirationTTL": "1h"});
                cluster.request("PUT", "/v1/acl/token", &token);
            },
            expected: vec![warning("token.expiring", &[TOKEN_ID, "consul acl token create"])],
            repair: |cluster| {
                cluster.request("DELETE", &format!("/v1/acl/token/{TOKEN_ID}"), &Value::Null);
            },
        },
        ClusterFault {
            name: "an agent's default token was deleted",
            plant: |cluster| {
                let token = cluster.create_token(&["web"], "");
                set_token(cluster, "default", &token.secret);
                cluster.delete_token(&token);
            },
            expected: vec![broken(
                "agent-token.rejected",
                &["the default token of dc-s1", "set-agent-token default"],
            )],
            repair: |cluster| set_token(cluster, "default", &cluster.create_token(&[], "").secret),
        },
        ClusterFault {
            name: "DNS has no token under default deny",
            plant: |cluster| {
                assert!(system::resolve(cluster.agent(), "consul.service.consul").is_err());
            },
            expected: vec![warning("agent-token.dns", &["DNS on dc-s1", "builtin/dns"])],
            repair: |cluster| {
                system::grant_dns_token(cluster);
                let agent = cluster.agent();
                mesh::wait("DNS works", || system::resolve(agent, "consul.service.consul"));
            },
        },
    ]
}

fn diagnose(cluster: &MeshCluster, expected: &Expected) -> Result<(), String> {
    let finding = report::wait_for(cluster.agent(), "doctor", expected)?;
    report::apply_remedy(cluster.agent(), &finding)
}

#[test]
fn doctor_names_each_fault_of_a_cluster() {
    let scratch = Scratch::new("faults-cluster").unwrap();
    let hcl = format!("encrypt = \"{KEY}\"\nautopilot {{ cleanup_dead_servers = false }}");
    let spec = ClusterSpec::new("dc").with_servers(3).with_acls().with_client_agent();
    let mut cluster = spec.with_hcl(&hcl).start(&scratch);
    "dc-s1".clone_into(&mut cluster.node);
    for agent in cluster.datacenter.agents() {
        report::wait_until_healthy(agent, "doctor").unwrap();
    }
    let mut failures = Vec::new();
    for fault in [server_faults(), token_faults(), gossip_faults()].into_iter().flatten() {
        (fault.plant)(&mut cluster);
        let errors = fault.expected.iter().filter_map(|one| diagnose(&cluster, one).err());
        failures.extend(errors.map(|error| format!("{}: {error}", fault.name)));
        (fault.repair)(&mut cluster);
        mesh::wait("a write succeeds", || write(&cluster));
        if let Err(error) = report::wait_until_healthy(cluster.agent(), "doctor") {
            failures.push(format!("after the repair of {}: {error}", fault.name));
            break;
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n\n"));

    // This finding outlasts its cause, so it comes last.
    let outsider = cluster.datacenter.define("dc-c2", Role::Client);
    outsider.extra_hcl = format!("encrypt = \"{}\"", KEY.replacen('Y', "Z", 1));
    cluster.datacenter.launch("dc-c2");
    let texts = ["could not decrypt", "set encrypt to the pool's key"];
    diagnose(&cluster, &warning("gossip.undecryptable", &texts)).unwrap();
}

#[test]
fn doctor_warns_of_script_checks_without_acls() {
    let scratch = Scratch::new("faults-settings").unwrap();
    let mut spec = AgentSpec::new(&binary::path(Build::Plain).unwrap(), "server", "dc1");
    "enable_script_checks = true".clone_into(&mut spec.extra_hcl);
    let mut server = Agent::start(&scratch, spec).unwrap();
    let texts = ["runs script checks", "enable_local_script_checks"];
    report::wait_for(&server, "doctor", &warning("settings.remote-scripts", &texts)).unwrap();

    "enable_local_script_checks = true".clone_into(&mut server.spec.extra_hcl);
    report::wait_until_healthy(&server.kill_and_relaunch().unwrap(), "doctor").unwrap();
}
