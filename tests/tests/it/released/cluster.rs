//! Opens the samples of three servers, a client agent and their peer. Their services and
//! proxies have fixed ports, so each test runs in a network namespace.

use std::process::Command;

use product_tests::agent::{self, Agent, AgentSpec, Role};
use product_tests::cluster::Datacenter;
use product_tests::namespace::isolate_unprivileged;
use product_tests::process::Process;
use product_tests::scratch::Scratch;
use product_tests::{http, serve_http};

use super::{
    FORMAT_3, FORMAT_4, FORMAT_5, FORMAT_6, ReleaseSample, difference, other_peers, to_hcl,
    wait_for_peering,
};
use crate::consul_binary;
use crate::peers::Cluster;

const SERVERS: [&str; 3] = ["a-node", "a2-node", "a3-node"];
const CLIENT: &str = "ac-node";
/// Port of the service `app-tail`, and of the peer's upstream for it.
const APP_PORT: u16 = 9300;
const UPSTREAM_PORT: u16 = 9501;

#[test]
fn opens_format_3_cluster_carries_calls_and_survives_its_leader() {
    open_call_and_kill_leader(FORMAT_3);
}

#[test]
fn opens_format_4_cluster_carries_calls_and_survives_its_leader() {
    open_call_and_kill_leader(FORMAT_4);
}

#[test]
fn opens_format_5_cluster_carries_calls_and_survives_its_leader() {
    open_call_and_kill_leader(FORMAT_5);
}

#[test]
fn opens_format_6_cluster_carries_calls_and_survives_its_leader() {
    open_call_and_kill_leader(FORMAT_6);
}

#[test]
fn restores_format_3_archive_into_three_servers() {
    restore_into_three_servers(FORMAT_3);
}

#[test]
fn restores_format_4_archive_into_three_servers() {
    restore_into_three_servers(FORMAT_4);
}

#[test]
fn restores_format_5_archive_into_three_servers() {
    restore_into_three_servers(FORMAT_5);
}

#[test]
fn restores_format_6_archive_into_three_servers() {
    restore_into_three_servers(FORMAT_6);
}

fn open_call_and_kill_leader(format: &str) {
    isolate_unprivileged(|| {
        let scratch = Scratch::new("released").unwrap();
        let sample = ReleaseSample::read(format);
        let mut a = unpack(&scratch, &sample);
        let b = start_and_compare(&scratch, &sample, &mut a);

        std::thread::spawn(|| serve_http::run(APP_PORT));
        let _proxies = [
            start_proxy(&scratch, a.agent(CLIENT), "-sidecar-for", "app-tail"),
            start_proxy(&scratch, a.agent(CLIENT), "-proxy-id", "mesh-snap"),
            start_proxy(&scratch, a.agent(CLIENT), "-proxy-id", "mesh-tail"),
            start_proxy(&scratch, &b.agent, "-sidecar-for", "caller"),
        ];
        a.wait("the peer's call succeeds", || {
            let reply = http::request(UPSTREAM_PORT, "GET", "/", "")?;
            if reply.status == 200 { Ok(()) } else { Err(format!("{reply:?}")) }
        });
        // This call may go to the other gateway, which may still be starting.
        let status = a.wait("the call reaches the sidecar", || {
            let reply = http::request(UPSTREAM_PORT, "GET", "/admin", "")?;
            if reply.status == 503 { Err(format!("{reply:?}")) } else { Ok(reply.status) }
        });
        assert_eq!(status, 403);

        other_peers::verify(&sample, &a, &b);

        a.kill_leader();
        a.leader();
        for (verb, status) in [("fail", "critical"), ("warn", "warning")] {
            let path = format!("/v1/agent/check/{verb}/service:app-snap");
            a.agent(CLIENT).request_json("PUT", &path, "").unwrap();
            b.wait_for_imported("app-snap", status);
        }
    });
}

fn restore_into_three_servers(format: &str) {
    isolate_unprivileged(|| {
        let scratch = Scratch::new("released").unwrap();
        let mut sample = ReleaseSample::read(format);
        difference::remove_indexes(&mut sample.responses);
        let mut a = unpack(&scratch, &sample);
        for node in SERVERS {
            std::fs::remove_dir_all(a.data_dir(node).join("raft")).unwrap();
        }
        a.launch_all();
        a.wait_for_voters(3);
        sample.restore(a.leader());
        let b = start_and_compare(&scratch, &sample, &mut a);
        other_peers::verify(&sample, &a, &b);
    });
}

/// Unpacks all data directories, and defines the agents of cluster `a`.
fn unpack(scratch: &Scratch, sample: &ReleaseSample) -> Datacenter {
    for archive in ["a.tar.gz", "b.tar.gz"] {
        let mut tar = Command::new("tar");
        tar.args(["--no-same-owner", "-xzf"]).arg(sample.dir.join(archive));
        assert!(tar.current_dir(scratch.dir()).status().unwrap().success());
    }
    let mut a = Datacenter::new(scratch, &consul_binary(), "dc1", 0, "");
    a.set_token(sample.setup["token"]["a"].as_str().unwrap());
    for name in sample.setup["agents"].as_object().unwrap().keys() {
        let spec = agent_spec(sample, name);
        std::fs::rename(scratch.path(name), a.data_dir(&spec.node)).unwrap();
        if spec.datacenter == "dc1" {
            a.specs.insert(spec.node.clone(), spec);
        }
    }
    a
}

fn agent_spec(sample: &ReleaseSample, name: &str) -> AgentSpec {
    let agent = &sample.setup["agents"][name];
    let port = u16::try_from(agent[0].as_u64().unwrap()).unwrap();
    let role = match name {
        "ac" => Role::Client,
        "b" => Role::Bootstrap,
        _ => Role::Server,
    };
    let settings = to_hcl(&sample.setup["config"][name]);
    let grpc_tls = if role == Role::Client { "grpc_tls = -1" } else { "" };
    AgentSpec {
        role,
        http_port: port,
        grpc_port: Some(port + 2),
        grpc_tls_port: port + 3,
        dns_port: Some(port + 4),
        serf_lan_port: port + 5,
        server_port: port + 7,
        extra_hcl: format!("ports {{ serf_wan = {} {grpc_tls} }}{settings}", port + 6),
        ..AgentSpec::new(&consul_binary(), &format!("{name}-node"), agent[1].as_str().unwrap())
    }
}

/// Starts the remaining agents, checks the peering, responses, locks, logins and the servers'
/// state, and returns `b`.
fn start_and_compare(scratch: &Scratch, sample: &ReleaseSample, a: &mut Datacenter) -> Cluster {
    a.launch_all();
    let agent = Agent::start(scratch, agent_spec(sample, "b")).unwrap();
    let b = Cluster { agent, peer: "cluster-01" };
    a.wait_for_voters(3);
    let first = Cluster { agent: a.take(SERVERS[0]), peer: "cluster-02" };
    wait_for_peering([&first, &b]);
    a.wait("the responses equal the recorded ones", || {
        let differences = sample.compare(|name| match name {
            "a" => &first.agent,
            "b" => &b.agent,
            _ => a.agent(&format!("{name}-node")),
        });
        if differences.is_empty() { Ok(()) } else { Err(differences.join("\n")) }
    });
    sample.assert_locks_and_logins(&first);
    a.put_back(first.agent);
    a.assert_equal_state();
    b
}

fn start_proxy(scratch: &Scratch, agent: &Agent, flag: &str, id: &str) -> Process {
    let mut command = agent::consul_command(&consul_binary());
    command.args(["connect", "proxy", flag, id]);
    command.env("CONSUL_HTTP_ADDR", format!("127.0.0.1:{}", agent.spec.http_port));
    command.envs(agent.token.iter().map(|token| ("CONSUL_HTTP_TOKEN", token)));
    scratch.spawn(id, command).unwrap()
}
