//! Single servers that share a host and its cluster ports, which earlier releases did not bind.

use product_tests::agent::{Agent, AgentSpec, Role};
use product_tests::cluster::WAIT_TIMEOUT;
use product_tests::scratch::Scratch;

use crate::consul_binary;

#[test]
fn only_a_single_server_starts_without_its_cluster_ports() {
    let scratch = Scratch::new("shared-ports").unwrap();
    let first = Agent::start(&scratch, AgentSpec::new(&consul_binary(), "first", "dc1")).unwrap();
    let sharing = |node: &str, role: Role| AgentSpec {
        role,
        serf_lan_port: first.spec.serf_lan_port,
        server_port: first.spec.server_port,
        ..AgentSpec::new(&consul_binary(), node, "dc1")
    };

    let second = Agent::start(&scratch, sharing("second", Role::Bootstrap)).unwrap();
    second.request_json("PUT", "/v1/kv/key", "value").unwrap();
    assert!(second.process.log().contains("is in use, so this server runs alone"));
    let path = format!("/v1/agent/join/127.0.0.1:{}", first.spec.serf_lan_port);
    let joined = second.request("PUT", &path, "").unwrap();
    assert!(joined.status == 500 && joined.body.contains("choose free ports"), "{}", joined.body);

    for (node, role) in [("waiting", Role::Expect(3)), ("client", Role::Client)] {
        let mut agent = Agent::launch(&scratch, sharing(node, role)).unwrap();
        assert_eq!(agent.process.wait(WAIT_TIMEOUT).unwrap().code(), Some(1));
        assert!(agent.process.log().contains("ports.se"), "{}", agent.process.log());
    }
}
