//! Tests that DNS queries are counted under Consul's metric names.

use std::net::UdpSocket;

use product_tests::agent::{Agent, AgentSpec};
use product_tests::binary::{self, Build};
use product_tests::poll::WAIT_TIMEOUT;
use product_tests::ports;
use product_tests::scratch::Scratch;

#[test]
fn forward_and_reverse_queries_are_counted() {
    let scratch = Scratch::new("dns-metrics").unwrap();
    let mut spec = AgentSpec::new(&binary::path(Build::Plain).unwrap(), "n", "dc1");
    let port = ports::free_port();
    spec.dns_port = Some(port);
    spec.extra_hcl = "telemetry { prometheus_retention_time = \"1m\" }".to_owned();
    let agent = Agent::start(&scratch, spec).unwrap_or_else(|error| panic!("{error}"));
    let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
    socket.set_read_timeout(Some(WAIT_TIMEOUT)).unwrap();
    for (name, kind) in [
        ("web.service.consul", 1),
        ("n.node.consul", 1),
        ("1.0.0.127.in-addr.arpa", 12),
        ("example.org", 1),
    ] {
        let mut packet = vec![0, 7, 0, 0, 0, 1, 0, 0, 0, 0, 0, 0];
        for label in name.split('.') {
            packet.push(label.len() as u8);
            packet.extend(label.bytes());
        }
        packet.extend([0, 0, kind, 0, 1]);
        socket.send_to(&packet, ("127.0.0.1", port)).unwrap();
        socket.recv(&mut [0; 512]).unwrap();
    }
    let page = agent.request("GET", "/v1/agent/metrics?format=prometheus", "").unwrap().body;
    for line in ["consul_dns_domain_query_count 2", "consul_dns_ptr_query_count 1"] {
        assert!(page.lines().any(|found| found == line), "{line} is not in\n{page}");
    }
}
