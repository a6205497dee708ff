//! Faults of the cluster itself, which `consul doctor` must name.

use std::fs;
use std::process::Command;

use product_tests::agent::{self, Agent, AgentSpec, Role};
use product_tests::binary::{self, Build};
use product_tests::mesh::{self, ClusterSpec, MeshCluster};
use product_tests::poll;
use product_tests::scratch::Scratch;
use serde_json::{Value, json};

use super::report::{self, Expected, STEP_TIMEOUT};
use super::{disk, system};

const KEY: &str = "Y2x1c3Rlci1yZWNvcmRpbmcta2V5LTEuPT09PT09PT0=";
const OTHER_KEY: &str = "Y2x1c3Rlci1yZWNvcmRpbmcta2V5LTIuPT09PT09PT0=";
const TOKEN_ID: &str = "7e57f00d-0000-4000-8000-0000000000aa";
/// The server that the faults affect. The commands go to `dc-s1`.
const SERVER: &str = "dc-s3";
const CLIENT: &str = "dc-c1";
const VERSION_LIMIT: &str = "raft_max_apply_version = 5\n";
pub(super) const PROMETHEUS: &str =
    "telemetry { prometheus_retention_time = \"1h\"  disable_hostname = true }\n";

/// A library that moves the system clock of one process ahead by 30 s.
const FAST_CLOCK: &str = r"
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>
int clock_gettime(clockid_t clock, struct timespec *time) {
    int result = syscall(SYS_clock_gettime, clock, time);
    if (result == 0 && clock == CLOCK_REALTIME) time->tv_sec += 30;
    return result;
}
";

struct ClusterFault {
    name: &'static str,
    plant: fn(&mut MeshCluster),
    expected: Vec<Expected>,
    /// Series that the alert rules use, each with a value that it reaches only during the fault.
    gauges: &'static [(&'static str, u64)],
    /// Follows the advice. It does nothing if the commands of the findings must fix the fault.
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

/// Returns the value of `consul_SERIES` in the agent's Prometheus output.
pub(super) fn read_gauge(agent: &Agent, series: &str) -> Option<u64> {
    let body = agent.request("GET", "/v1/agent/metrics?format=prometheus", "").ok()?.body;
    let prefix = format!("consul_{series} ");
    body.lines().find_map(|line| line.strip_prefix(&prefix)?.parse().ok())
}

/// Waits until some agent has, or no agent has, each of the fault's gauges at its threshold.
fn wait_for_gauges(
    cluster: &MeshCluster,
    fault: &ClusterFault,
    raised: bool,
) -> Result<(), String> {
    fault.gauges.iter().try_for_each(|(series, threshold)| {
        poll::until(STEP_TIMEOUT, || {
            let values: Vec<_> =
                cluster.datacenter.agents().filter_map(|it| read_gauge(it, series)).collect();
            match values.iter().max() {
                Some(value) if (value >= threshold) == raised => Ok(()),
                _ => Err(format!("{series} is {values:?}")),
            }
        })
    })
}

fn restart(cluster: &mut MeshCluster, node: &str, change: impl FnOnce(&mut AgentSpec)) {
    cluster.datacenter.kill(node);
    change(cluster.datacenter.specs.get_mut(node).unwrap());
    cluster.datacenter.launch(node);
}

fn remove_version_limit(spec: &mut AgentSpec) {
    spec.extra_hcl = spec.extra_hcl.replace(VERSION_LIMIT, "");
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

/// Writes `ca.pem`, `server.pem` and `server-key.pem` into the scratch directory.
fn issue_certificate(cluster: &MeshCluster, ca_days: u32, days: u32) {
    let directory = cluster.scratch.path(&format!("tls-{ca_days}-{days}"));
    fs::create_dir(&directory).unwrap();
    let ca = format!("ca create -days {ca_days}");
    for line in [ca, format!("cert create -server -dc dc -days {days}")] {
        let mut command = agent::consul_command(&cluster.agent().spec.binary);
        let output = command.arg("tls").args(line.split(' ')).current_dir(&directory).output();
        assert!(output.as_ref().is_ok_and(|output| output.status.success()), "{output:?}");
    }
    fs::copy(directory.join("consul-agent-ca.pem"), cluster.scratch.path("ca.pem")).unwrap();
    for suffix in [".pem", "-key.pem"] {
        let file = directory.join(format!("dc-server-consul-0{suffix}"));
        fs::copy(file, cluster.scratch.path(&format!("server{suffix}"))).unwrap();
    }
}

fn renew_certificate(cluster: &MeshCluster, ca_days: u32, days: u32) {
    issue_certificate(cluster, ca_days, days);
    run(cluster.datacenter.agent(SERVER), "reload");
}

fn server_faults() -> Vec<ClusterFault> {
    vec![
        // The cluster starts with the limit, because an apply version cannot be lowered.
        ClusterFault {
            name: "an upgrade has reached one server",
            plant: |cluster| restart(cluster, SERVER, remove_version_limit),
            expected: vec![warning(
                "version.skew",
                &["apply version 5: dc-s1, dc-s2", "Remove raft_max_apply_version"],
            )],
            gauges: &[],
            repair: |cluster| {
                restart(cluster, "dc-s1", remove_version_limit);
                restart(cluster, "dc-s2", remove_version_limit);
            },
        },
        ClusterFault {
            name: "one of three servers is dead",
            plant: |cluster| cluster.datacenter.kill(SERVER),
            expected: vec![
                warning("server.unreachable", &["dc-s3 is unreachable", "Restart the agent"]),
                warning("quorum.no-tolerance", &["2 of 3 voters", "Repair or replace dc-s3"]),
            ],
            gauges: &[(r#"doctor_findings{code="quorum.no-tolerance"}"#, 1)],
            repair: |cluster| cluster.datacenter.launch_all(),
        },
        ClusterFault {
            name: "the quorum is lost",
            plant: |cluster| {
                cluster.datacenter.kill("dc-s2");
                cluster.datacenter.kill(SERVER);
            },
            expected: vec![broken("quorum.no-leader", &["1 of 3 voters", "bringing back dc-s"])],
            gauges: &[],
            repair: |cluster| cluster.datacenter.launch_all(),
        },
        ClusterFault {
            name: "a server is frozen",
            plant: |cluster| signal(cluster, "STOP"),
            expected: vec![warning("server.unreachable", &["dc-s3 is unreachable", "Restart"])],
            gauges: &[],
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
            gauges: &[
                (r#"doctor_findings{code="server.cannot-write"}"#, 1),
                (r#"raft_replication_lag{server="dc-s3"}"#, 2_000),
            ],
            repair: |cluster| disk::free(cluster.datacenter.agent(SERVER)),
        },
        ClusterFault {
            name: "a server's clock is 30 s ahead",
            plant: |cluster| {
                let source = cluster.scratch.write("clock.c", FAST_CLOCK).unwrap();
                let library = cluster.scratch.path("clock.so").display().to_string();
                let mut cc = Command::new("cc");
                let output = cc.args(["-shared", "-fPIC", "-o", &library]).arg(source).output();
                assert!(output.as_ref().is_ok_and(|output| output.status.success()), "{output:?}");
                restart(cluster, SERVER, |spec| spec.env.push(("LD_PRELOAD".into(), library)));
                mesh::wait("the gauge shows the clock", || {
                    let clock = |node| read_gauge(cluster.datacenter.agent(node), "agent_clock");
                    match (clock(SERVER), clock("dc-s1")) {
                        (Some(fast), Some(right)) if fast > right + 20 => Ok(()),
                        clocks => Err(format!("{clocks:?}")),
                    }
                });
            },
            expected: vec![warning("clock.skew", &["the clock of dc-s3 is", "s ahead of", "NTP"])],
            gauges: &[],
            repair: |cluster| restart(cluster, SERVER, |spec| spec.env.clear()),
        },
    ]
}

fn certificate_faults() -> Vec<ClusterFault> {
    const GAUGES: &[(&str, u64)] = &[(r#"doctor_findings{code="certificate.expiring"}"#, 1)];
    vec![
        ClusterFault {
            name: "a server's certificate expires within a day",
            plant: |cluster| {
                issue_certificate(cluster, 900, 1);
                restart(cluster, SERVER, |spec| {
                    spec.extra_hcl += r#"tls { grpc {
                        ca_file = "ca.pem"  cert_file = "server.pem"  key_file = "server-key.pem"
                    } }"#;
                });
            },
            expected: vec![warning(
                "certificate.expiring",
                &["server.pem", "expires in 23 hours", "`consul reload`", "of dc-s3"],
            )],
            gauges: GAUGES,
            repair: |cluster| renew_certificate(cluster, 900, 365),
        },
        ClusterFault {
            name: "a server's CA expires within a day",
            plant: |cluster| renew_certificate(cluster, 1, 365),
            expected: vec![warning(
                "certificate.expiring",
                &["ca.pem (tls.grpc.ca_file)", "expires in 23 hours", "Replace the file"],
            )],
            gauges: GAUGES,
            repair: |cluster| renew_certificate(cluster, 800, 365),
        },
    ]
}

fn gossip_faults() -> Vec<ClusterFault> {
    vec![
        ClusterFault {
            name: "a client agent missed a new gossip key",
            plant: |cluster| {
                run(cluster.agent(), &format!("keyring -install {OTHER_KEY}"));
                // A server that still gossips the query would install the key again.
                for server in cluster.datacenter.servers() {
                    mesh::wait_eq("the query is no longer gossiped", json!("0"), || {
                        let own = server.request_json("GET", "/v1/agent/self", "")?;
                        Ok(own["Stats"]["serf_lan"]["query_queue"].clone())
                    });
                }
                cluster.datacenter.kill(CLIENT);
                let keyring = cluster.datacenter.data_dir(CLIENT).join("serf/local.keyring");
                fs::remove_file(keyring).unwrap();
                cluster.datacenter.launch(CLIENT);
            },
            expected: vec![warning(
                "gossip.key-missing",
                &["missing on dc-c1", "keyring -install"],
            )],
            gauges: &[],
            repair: |cluster| run(cluster.agent(), &format!("keyring -install {OTHER_KEY}")),
        },
        ClusterFault {
            name: "a client agent is dead",
            plant: |cluster| cluster.datacenter.kill(CLIENT),
            expected: vec![warning("member.failed", &["dc-c1 does not respond", "Start dc-c1"])],
            gauges: &[],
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
            gauges: &[(r#"doctor_findings{code="token.expiring"}"#, 1)],
            repair: |cluster| {
                cluster.request("DELETE", &format!("/v1/acl/token/{TOKEN_ID}"), &Value::Null);
            },
        },
        ClusterFault {
            name: "an agent's own token was deleted",
            plant: |cluster| {
                let token = cluster.create_token(&["web"], "");
                set_token(cluster, "agent", &token.secret);
                cluster.delete_token(&token);
            },
            expected: vec![broken(
                "agent-token.rejected",
                &["the agent token of dc-s1", "set-agent-token agent"],
            )],
            gauges: &[(r#"doctor_findings{code="agent-token.rejected"}"#, 1)],
            repair: |_| {},
        },
        ClusterFault {
            name: "DNS has no token under default deny",
            plant: |cluster| {
                assert!(system::resolve(cluster.agent(), "consul.service.consul").is_err());
            },
            expected: vec![warning("agent-token.dns", &["DNS on dc-s1", "builtin/dns"])],
            gauges: &[(r#"doctor_findings{code="agent-token.dns"}"#, 1)],
            repair: |cluster| {
                let agent = cluster.agent();
                mesh::wait("DNS works", || system::resolve(agent, "consul.service.consul"));
            },
        },
    ]
}

fn diagnose(cluster: &MeshCluster, expected: &Expected) -> Result<(), String> {
    let finding = report::wait_for(cluster.agent(), "doctor", expected)?;
    report::apply_remedy(cluster.agent(), &finding).map(drop)
}

#[test]
fn doctor_names_each_fault_of_a_cluster() {
    let scratch = Scratch::new("faults-cluster").unwrap();
    let autopilot = "autopilot { cleanup_dead_servers = false }";
    let hcl = format!("{PROMETHEUS}{VERSION_LIMIT}encrypt = \"{KEY}\"\n{autopilot}");
    let spec = ClusterSpec::new("dc").with_servers(3).with_acls().with_client_agent();
    let mut cluster = spec.with_hcl(&hcl).start(&scratch);
    "dc-s1".clone_into(&mut cluster.node);
    for agent in cluster.datacenter.agents() {
        report::wait_until_healthy_except(agent, "doctor", &["admission.off", "version.held"])
            .unwrap();
    }
    diagnose(&cluster, &warning("version.held", &["holds the apply version at 5"])).unwrap();
    diagnose(&cluster, &warning("admission.off", &["raft_max_apply_version"])).unwrap();
    let mut failures = Vec::new();
    let faults = [server_faults(), certificate_faults(), token_faults(), gossip_faults()];
    for fault in faults.into_iter().flatten() {
        (fault.plant)(&mut cluster);
        let errors = wait_for_gauges(&cluster, &fault, true).err().into_iter();
        let errors =
            errors.chain(fault.expected.iter().filter_map(|it| diagnose(&cluster, it).err()));
        failures.extend(errors.map(|error| format!("{}: {error}", fault.name)));
        (fault.repair)(&mut cluster);
        mesh::wait("a write succeeds", || write(&cluster));
        // The servers have no certificates, so this warning is permanent.
        let healthy =
            report::wait_until_healthy_except(cluster.agent(), "doctor", &["admission.gossip-key"]);
        if let Err(error) = healthy.and_then(|()| wait_for_gauges(&cluster, &fault, false)) {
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
    let series = r#"doctor_findings{code="gossip.undecryptable"}"#;
    assert!(cluster.datacenter.servers().any(|server| read_gauge(server, series) == Some(1)));
    let failed_join = broken("quorum.no-servers", &["Its last join failed: Failed to join"]);
    report::wait_for(cluster.datacenter.agent("dc-c2"), "doctor", &failed_join).unwrap();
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
