//! Replacing the binary of a client agent.

use std::{fs, net::TcpListener, time::Duration};

use product_tests::{
    agent::{Agent, AgentSpec, Role},
    binary::{self, Build},
    cluster::Datacenter,
    poll,
    scratch::Scratch,
};
use serde_json::{Value, json};

const TIMEOUT: Duration = Duration::from_secs(60);

fn wait_for(agent: &Agent, path: &str, predicate: impl FnMut(&Value) -> bool) -> Value {
    agent.wait_for_json(path, TIMEOUT, "the expected response", predicate).unwrap()
}

fn register(agent: &Agent, service: &Value) {
    let put = || agent.request_json("PUT", "/v1/agent/service/register", &service.to_string());
    poll::until(TIMEOUT, put).unwrap();
}

#[test]
fn checks_have_the_catalogs_status_until_their_first_result_after_consul() {
    let scratch = Scratch::new("after-consul").unwrap();
    let mut cluster =
        Datacenter::start(&scratch, &binary::path(Build::Plain).unwrap(), "dc1", 1, "");
    // The application never responds, so the check has no result while the listener is open.
    let application = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}/", application.local_addr().unwrap());
    let check = json!({"HTTP": url, "Interval": "1h", "Timeout": "10m", "Status": "warning"});
    register(cluster.add_client("client", ""), &json!({"Name": "web", "Check": check}));
    wait_for(cluster.leader(), "/v1/health/checks/web", |checks| checks[0]["Status"] == "warning");

    cluster.kill("client");
    let serf = cluster.data_dir("client").join("serf");
    fs::create_dir_all(&serf).unwrap();
    fs::File::create(serf.join("local.snapshot")).unwrap();
    cluster.launch("client");
    wait_for(cluster.agent("client"), "/v1/agent/checks", |checks| {
        checks["service:web"]["Status"] == "warning"
    });
    drop(application);
    wait_for(cluster.leader(), "/v1/health/checks/web", |checks| checks[0]["Status"] == "critical");
}

#[test]
#[ignore = "release: consul"]
fn consul_continues_from_the_data_directory() {
    let scratch = Scratch::new("back-to-consul").unwrap();
    let spec = AgentSpec::new(&binary::path(Build::Plain).unwrap(), "client", "dc1");
    let mut agent = Agent::launch(&scratch, AgentSpec { role: Role::Client, ..spec }).unwrap();
    let upstream =
        json!({"DestinationName": "db", "DestinationPeer": "east", "LocalBindPort": 1234});
    let connect = json!({"SidecarService": {"Proxy": {"Upstreams": [upstream]}}});
    register(
        &agent,
        &json!({"Name": "web", "Port": 80, "Check": {"TTL": "1h"}, "Connect": connect}),
    );
    agent.request_json("PUT", "/v1/agent/check/pass/service:web", "").unwrap();

    agent.spec.binary = binary::oracle();
    // Consul requires a certificate for `ports.grpc_tls`.
    agent.spec.grpc_tls_port = 0;
    let agent = agent.kill_and_relaunch().unwrap();
    let checks = wait_for(&agent, "/v1/agent/checks", Value::is_object);
    assert_eq!(checks["service:web"]["Status"], "passing");
    assert_eq!(checks.as_object().unwrap().len(), 3, "{checks}");
    agent.request_json("PUT", "/v1/agent/service/deregister/web", "").unwrap();
    let agent = agent.kill_and_relaunch().unwrap();
    assert_eq!(wait_for(&agent, "/v1/agent/services", Value::is_object), json!({}));
}
