//! The servers that a cluster admits, and the cluster that a client agent follows.

use std::os::unix::fs::PermissionsExt;

use product_tests::agent::{self, Role};
use product_tests::cluster::Datacenter;
use product_tests::scratch::Scratch;

use crate::consul_binary;

#[test]
fn server_without_a_credential_waits_for_the_command_that_doctor_prints() {
    let scratch = Scratch::new("admission").unwrap();
    let hcl = "acl { enabled = true default_policy = \"deny\" }\n";
    let mut dc = Datacenter::start(&scratch, &consul_binary(), "dc1", 1, hcl);
    let token = dc.leader().request_json("PUT", "/v1/acl/bootstrap", "").unwrap();
    dc.set_token(token["SecretID"].as_str().unwrap());
    dc.leader().request_json("PUT", "/v1/kv/private", "1").unwrap();
    let spec = dc.define("new", Role::Server);
    let command = format!("operator raft approve-peer -address={}", spec.server_address());
    std::fs::write(scratch.path("check.hcl"), spec.render_config(&scratch.path("check"))).unwrap();
    let mut validate = agent::consul_command(&consul_binary());
    let validated = validate.arg("validate").arg(scratch.path("check.hcl")).output().unwrap();
    assert!(format!("{validated:?}").contains("approve-peer"), "{validated:?}");

    dc.launch("new");
    let leader = dc.agent("dc1-s1");
    dc.wait("both servers log the command", || {
        let is_logged = dc.servers().all(|server| server.process.log().contains(&command));
        is_logged.then_some(()).ok_or_else(String::new)
    });
    dc.wait("the doctor prints the command", || {
        let report = leader.request("GET", "/v1/operator/doctor", "")?.body;
        report.contains(&command).then_some(()).ok_or(report)
    });
    let raft = leader.request_json("GET", "/v1/operator/raft/configuration", "").unwrap();
    assert_eq!(raft["Servers"].as_array().unwrap().len(), 1);
    let approved = leader.cli(&Vec::from_iter(command.split(' '))).unwrap();
    assert!(approved.status.success(), "{approved:?}");
    dc.wait("the server has the data", || {
        dc.agent("new").request_json("GET", "/v1/kv/private", "")
    });
    let file = dc.data_dir("new").join("raft/cluster-secret");
    assert_eq!(file.metadata().unwrap().permissions().mode() & 0o777, 0o600);
}

#[test]
fn restarted_client_agent_uses_another_cluster_only_after_a_join() {
    let scratch = Scratch::new("followed-cluster").unwrap();
    let mut dc = Datacenter::start(&scratch, &consul_binary(), "dc1", 1, "");
    dc.add_client("client", "performance { rpc_hold_timeout = \"500ms\" }");
    let file = dc.data_dir("client").join("cluster.json");
    dc.wait("the cluster ID is stored", || file.metadata().map_err(|error| error.to_string()));
    dc.define("other", Role::Bootstrap).join_ports.clear();
    dc.kill("dc1-s1");
    dc.kill("client");
    dc.launch("client");
    dc.launch("other");
    dc.wait("a write succeeds", || dc.agent("other").request_json("PUT", "/v1/kv/other", "1"));
    let join = |from: &str, to: &str| {
        let address = format!("127.0.0.1:{}", dc.specs[to].serf_lan_port);
        dc.wait("the join succeeds", || {
            let joined = dc.agent(from).cli(&["join", &address])?;
            joined.status.success().then_some(()).ok_or_else(|| format!("{joined:?}"))
        });
    };
    join("other", "client");
    let client = dc.agent("client");
    dc.wait("the write fails with the reason", || {
        let error = client.request_json("PUT", "/v1/kv/private", "1").unwrap_err();
        error.contains("belongs to another cluster").then_some(()).ok_or(error)
    });
    join("client", "other");
    dc.wait("the agent follows", || client.request_json("GET", "/v1/kv/other", ""));
}
