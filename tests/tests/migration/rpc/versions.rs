//! Behavior that depends on the release that a Consul agent announces in gossip.

use std::{fs, io::Read};

use product_tests::{
    agent::{Agent, AgentSpec, Role},
    binary::{self, Build},
    cluster::Datacenter,
    poll::{self, WAIT_TIMEOUT},
    ports,
    scratch::Scratch,
};
use serde_json::json;

use super::client::{connect, start_server};
use crate::cutover::announce_member;

const GRPC_BYTE: u8 = 8;
/// The announced members respond to no gossip, and must not be declared failed.
const NO_FAILURES: &str = "\ngossip_lan { suspicion_mult = 200 }\n";

fn announce(server: &Agent, node: &str, build: &str) {
    let (tags, port) = (json!({"role": "node", "dc": "dc1", "build": build}), ports::free_port());
    let listed = poll::until(WAIT_TIMEOUT, || {
        announce_member(node, port, &tags, server);
        let members = server.request("GET", "/v1/agent/members", "")?.body;
        members.contains(build).then_some(()).ok_or(members)
    });
    listed.unwrap();
}

fn starts_http2(server: &Agent) -> bool {
    connect(server, GRPC_BYTE).read(&mut [0]).unwrap() == 1
}

fn start_standby(scratch: &Scratch) -> Agent {
    let binary = binary::path(Build::Plain).unwrap();
    let mut cluster = Datacenter::new(scratch, &binary, "dc1", 1, NO_FAILURES);
    fs::create_dir_all(cluster.data_dir("dc1-s1").join("raft")).unwrap();
    for name in ["raft/peers.info", "raft/raft.db"] {
        fs::write(cluster.data_dir("dc1-s1").join(name), "Consul's").unwrap();
    }
    cluster.launch("dc1-s1");
    cluster.take("dc1-s1")
}

#[test]
#[ignore = "release: consul"]
fn streaming_query_that_reaches_only_a_standby_fails_instead_of_being_empty() {
    let scratch = Scratch::new("standby-stream").unwrap();
    let standby = start_standby(&scratch);
    let spec = AgentSpec {
        role: Role::Client,
        join_ports: vec![standby.spec.serf_lan_port],
        grpc_tls_port: 0,
        extra_hcl: "disable_update_check = true".into(),
        ..AgentSpec::new(&binary::oracle(), "client", "dc1")
    };
    let client = Agent::launch(&scratch, spec).unwrap();
    let mut service = 0;
    let failed = poll::until(WAIT_TIMEOUT, || {
        service += 1;
        let path = format!("/v1/health/service/s{service}?index=1&wait=500ms");
        let body = client.request("GET", &path, "")?.body;
        (body.contains("No cluster leader") || body.contains("preface")).then_some(()).ok_or(body)
    });
    failed.unwrap();
}

#[test]
fn standby_closes_grpc_connections_only_of_consul_1_14() {
    let scratch = Scratch::new("standby-grpc").unwrap();
    let standby = &start_standby(&scratch);
    announce(standby, "old", "1.14.11:a");
    assert!(!starts_http2(standby));
    announce(standby, "new", "1.15.0:a");
    assert!(starts_http2(standby));
}

#[test]
fn doctor_names_unsupported_agents_and_intentions_that_depend_on_an_agent() {
    let server = start_server(NO_FAILURES);
    announce(&server, "b", "1.14.0:a");
    assert!(starts_http2(&server));
    for (node, build) in
        [("a", "1.13.9:a"), ("c", "1.22.0dev:a"), ("d", "1.23.0:a"), ("e", "2.14.0:a")]
    {
        announce(&server, node, build);
    }
    let proxy = json!({"Node": "c", "Address": "127.0.0.1", "Service": {
        "Kind": "connect-proxy", "Service": "proxy", "Port": 1,
        "Proxy": {"DestinationServiceName": "db"},
    }});
    server.request_json("PUT", "/v1/catalog/register", &proxy.to_string()).unwrap();
    let sources = json!([{"Name": "web", "Namespace": "team", "Action": "deny"}]);
    let entry = json!({"Kind": "service-intentions", "Name": "db", "Sources": sources});
    server.request_json("PUT", "/v1/config", &entry.to_string()).unwrap();
    let report = server.cli_exits(&["doctor"], 0).unwrap();
    for line in ["client agents: a, d, e\n", "Intentions: default/team/web => db\n", "Agents: c\n"]
    {
        assert!(report.contains(line), "{report}");
    }
}
