//! Tests that metrics reach the configured sinks.

use std::{
    io::Read,
    net::{TcpListener, UdpSocket},
    time::Duration,
};

use agent::Agent;
use product_tests::{poll::WAIT_TIMEOUT, ports};

/// Starts an agent with `telemetry` as the body of its `telemetry` configuration block.
async fn start(telemetry: &str) -> Agent {
    let (grpc, grpc_tls) = (ports::free_port(), ports::free_port());
    let hcl = format!(
        "node_name = \"n\" bind_addr = \"127.0.0.1\" telemetry {{ disable_hostname = true {telemetry} }}
        ports {{ http = -1 https = -1 dns = -1 grpc = {grpc} grpc_tls = {grpc_tls} }}"
    );
    let args = config::parse_args(&["-dev", "-hcl", &hcl]).unwrap();
    let (mut config, _) = agent::load(&args).unwrap();
    ports::use_ephemeral([&mut config.cluster.rpc_bind, &mut config.cluster.serf_lan_bind]);
    Agent::start(args, config).await.unwrap().0
}

/// Reads until each of `prefixes` has appeared at the start of a line.
fn read_until(
    mut read: impl FnMut(&mut [u8]) -> std::io::Result<usize>,
    prefixes: &[&str],
) -> String {
    let (mut received, mut buffer) = (String::new(), [0; 2_048]);
    while !prefixes.iter().all(|start| received.lines().any(|line| line.starts_with(start))) {
        let count = read(&mut buffer).unwrap_or_else(|error| panic!("{error} after\n{received}"));
        assert!(count > 0, "unexpected EOF after\n{received}");
        received.push_str(std::str::from_utf8(&buffer[..count]).unwrap());
    }
    received
}

#[tokio::test(flavor = "multi_thread")]
async fn counters_and_gauges_reach_every_sink() {
    let statsd = UdpSocket::bind("127.0.0.1:0").unwrap();
    let dogstatsd = UdpSocket::bind("127.0.0.1:0").unwrap();
    let statsite = TcpListener::bind("127.0.0.1:0").unwrap();
    for socket in [&statsd, &dogstatsd] {
        socket.set_read_timeout(Some(WAIT_TIMEOUT)).unwrap();
    }
    let agent = start(&format!(
        "statsd_address = \"{}\" dogstatsd_addr = \"{}\" dogstatsd_tags = [\"env:test\"] statsite_address = \"{}\"",
        statsd.local_addr().unwrap(),
        dogstatsd.local_addr().unwrap(),
        statsite.local_addr().unwrap(),
    ))
    .await;
    let listening = tokio::task::spawn_blocking(move || {
        let plain = ["consul.raft.apply:1.000000|c", "consul.state.nodes.dc1:"];
        read_until(|buffer| statsd.recv(buffer), &plain);
        let tagged = ["consul.raft.apply:1.000000|c|#env:test", "consul.state.nodes:"];
        let received = read_until(|buffer| dogstatsd.recv(buffer), &tagged);
        assert!(received.contains("|g|#env:test,datacenter:dc1\n"), "{received}");
        let (mut stream, _) = statsite.accept().unwrap();
        stream.set_read_timeout(Some(WAIT_TIMEOUT)).unwrap();
        read_until(|buffer| stream.read(buffer), &plain);
    });
    tokio::time::timeout(3 * WAIT_TIMEOUT + Duration::from_secs(1), listening)
        .await
        .unwrap()
        .unwrap();
    agent.shutdown().await;
}
