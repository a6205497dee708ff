//! Tests of port conflicts. The agent must report the port that is in use and exit without
//! modifying its data directory.

use std::net::{Ipv4Addr, TcpListener, UdpSocket};

use product_tests::agent::{Agent, AgentSpec};
use product_tests::ports;
use product_tests::scratch::Scratch;

use crate::startup_errors::startup_error;
use crate::subject::{SeededAgent, dump_state};
use crate::{consul_binary, tls_files};

/// An agent spec with every listener enabled, together with the HTTPS, DNS and gRPC ports.
struct AllListeners {
    spec: AgentSpec,
    https: u16,
    dns: u16,
    grpc: u16,
}

impl AllListeners {
    fn new(scratch: &Scratch) -> Self {
        tls_files::write_self_signed_cert(scratch);
        let mut spec = AgentSpec::new(&consul_binary(), "subject", "dc1");
        let (https, dns, grpc) = (ports::free_port(), ports::free_port(), ports::free_port());
        spec.extra_hcl = format!(
            "ports {{ https = {https} dns = {dns} grpc = {grpc} }}
             tls {{ https {{ cert_file = \"server.pem\" key_file = \"server-key.pem\" }} }}"
        );
        Self { spec, https, dns, grpc }
    }
}

#[test]
fn names_port_in_use_and_creates_no_data_dir() {
    let scratch = Scratch::new("hostile-ports").unwrap();
    let listeners = AllListeners::new(&scratch);
    let config = listeners.spec.render_config(&scratch.path("subject-data"));
    let tcp = |port| TcpListener::bind((Ipv4Addr::LOCALHOST, port)).unwrap();
    let assert_port_conflict = |name: &str, port: u16, setting: &str| {
        let message = startup_error(&scratch, "ports.hcl", &config);
        let prefix = format!("Error starting agent: failed to listen for {name}");
        assert!(message.starts_with(&prefix), "{message}");
        for expected in
            [&format!("127.0.0.1:{port}"), "ddress already in use", "choose another", setting]
        {
            assert!(message.contains(expected), "{expected} is missing: {message}");
        }
        assert!(
            !scratch.path("subject-data").exists(),
            "{name}: a failed start must not create the data directory"
        );
        message
    };
    for (name, port, setting) in [
        ("HTTP on ", listeners.spec.http_port, "ports.http"),
        ("HTTPS on ", listeners.https, "ports.https"),
        ("DNS: TCP ", listeners.dns, "ports.dns"),
        ("gRPC on ", listeners.grpc, "ports.grpc"),
        ("gRPC-TLS on ", listeners.spec.grpc_tls_port, "ports.grpc_tls"),
    ] {
        let _holder = tcp(port);
        assert_port_conflict(name, port, setting);
    }
    let _holder = UdpSocket::bind((Ipv4Addr::LOCALHOST, listeners.dns)).unwrap();
    assert_port_conflict("DNS: UDP ", listeners.dns, "ports.dns");
    drop(_holder);
    // The failed agents released their ports, so this start succeeds.
    Agent::start(&scratch, listeners.spec).unwrap_or_else(|error| panic!("{error}"));
}

#[test]
fn port_conflict_leaves_data_dir_unchanged() {
    let subject = SeededAgent::start("port-data");
    let before = dump_state(&subject.agent);
    let SeededAgent { mut agent, scratch, .. } = subject;
    agent.process.kill().unwrap();
    let (spec, data) = (agent.spec.clone(), scratch.path("subject-data"));
    let files = crate::data_dir::read_dir_contents(&data);
    {
        let _holder = TcpListener::bind((Ipv4Addr::LOCALHOST, spec.grpc_tls_port)).unwrap();
        startup_error(&scratch, "again.hcl", &spec.render_config(&data));
    }
    assert_eq!(
        crate::data_dir::read_dir_contents(&data),
        files,
        "the data directory must be unchanged"
    );
    let agent = Agent::start(&scratch, spec).unwrap_or_else(|error| panic!("{error}"));
    assert_eq!(dump_state(&agent)["/v1/kv/?recurse"], before["/v1/kv/?recurse"]);
}

/// A single server neither needs nor contacts the server RPC and gossip ports.
#[test]
fn single_server_starts_although_cluster_ports_are_in_use() {
    let scratch = Scratch::new("hostile-server-ports").unwrap();
    let spec = AgentSpec::new(&consul_binary(), "subject", "dc1");
    let holders = [spec.server_port, spec.serf_lan_port]
        .map(|port| TcpListener::bind((Ipv4Addr::LOCALHOST, port)).unwrap());
    let agent = Agent::start(&scratch, spec).unwrap_or_else(|error| panic!("{error}"));
    assert_eq!(agent.request_json("PUT", "/v1/kv/x", "y"), Ok(true.into()));
    for holder in holders {
        holder.set_nonblocking(true).unwrap();
        assert!(holder.accept().is_err(), "the agent must not connect to this port");
    }
}
