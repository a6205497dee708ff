//! Tests with thousands of clients that connect and then send nothing or only part of a request.

use std::fs;
use std::io::{Read, Write};
use std::net::{Ipv4Addr, TcpStream};

use product_tests::agent::{Agent, AgentSpec};
use product_tests::poll::{self, WAIT_TIMEOUT};
use product_tests::scratch::Scratch;
use product_tests::{ports, prerequisite};

use crate::consul_binary;
use crate::sockets::{connect, connect_from, read_until_closed, send_raw_request};
use crate::subject::{SeededAgent, probe_read};

/// Default of `limits.http_max_conns_per_client`, as in Consul.
const MAX_CONNS_PER_CLIENT: usize = 200;
const PARTIAL_HEAD: &[u8] = b"GET /v1/status/leader HTTP/1.1\r\nHost: x\r\nX-Odd";
const PARTIAL_BODY: &[u8] =
    b"PUT /v1/kv/ours/1 HTTP/1.1\r\nHost: x\r\nContent-Length: 100\r\n\r\nhalf";

/// Returns a distinct loopback source address for each `number`.
fn source_address(number: usize) -> Ipv4Addr {
    Ipv4Addr::new(127, 0, 1, u8::try_from(number + 1).unwrap())
}

fn send_partial(source: Ipv4Addr, port: u16, bytes: &[u8]) -> TcpStream {
    let mut stream = connect_from(source, port).unwrap();
    stream.write_all(bytes).unwrap();
    stream
}

fn count_open_files(subject: &SeededAgent) -> usize {
    fs::read_dir(format!("/proc/{}/fd", subject.agent.process.id())).unwrap().count()
}

/// Starts an agent under the given `ulimit` command.
fn start_with_ulimit(purpose: &str, ulimit: &str) -> SeededAgent {
    let scratch = Scratch::new(&format!("hostile-{purpose}")).unwrap();
    let spec = AgentSpec::new(&consul_binary(), "subject", "dc1");
    let mut agent = Agent::launch_with_prelude(&scratch, spec, ulimit).unwrap();
    agent.wait_for_leader().unwrap_or_else(|error| panic!("{error}"));
    SeededAgent::from_agent(scratch, agent)
}

#[test]
fn partial_requests_do_not_block_other_clients() {
    let subject = SeededAgent::start("half");
    let port = subject.agent.spec.http_port;
    let connections: Vec<TcpStream> = (0..190)
        .map(|n| {
            send_partial(
                Ipv4Addr::LOCALHOST,
                port,
                if n % 2 == 0 { PARTIAL_HEAD } else { PARTIAL_BODY },
            )
        })
        .collect();
    for _ in 0..50 {
        probe_read(port).unwrap();
    }
    subject.assert_serves_other_clients();
    drop(connections);
    subject.assert_unaffected();
    subject.assert_memory_bounded(24);
}

#[test]
fn connection_limit_is_per_client_address() {
    let subject = SeededAgent::start("seats");
    let port = subject.agent.spec.http_port;
    let mut connected: Vec<TcpStream> = (0..MAX_CONNS_PER_CLIENT)
        .map(|_| send_partial(source_address(0), port, PARTIAL_HEAD))
        .collect();
    let rejected = || {
        let mut stream = connect_from(source_address(0), port).unwrap();
        let response = read_until_closed(&mut stream);
        if response.is_empty() { Err("no response".to_owned()) } else { Ok(response) }
    };
    let response = rejected().unwrap();
    assert!(response.starts_with("HTTP/1.1 429 Too Many Requests\r\n"), "{response}");
    assert!(
        response.ends_with("\r\n\r\ntoo many open connections from this address: close some.\n"),
        "{response}"
    );
    probe_read(port).unwrap();
    subject.assert_serves_other_clients();
    connected.pop();
    // The connection slot is released once the agent detects that the connection was closed.
    let served = poll::until(WAIT_TIMEOUT, || {
        let mut stream = connect_from(source_address(0), port).map_err(|e| e.to_string())?;
        stream
            .write_all(b"GET /v1/status/leader HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n")
            .map_err(|e| e.to_string())?;
        let response = read_until_closed(&mut stream);
        if response.starts_with("HTTP/1.1 200 ") { Ok(()) } else { Err(response) }
    });
    assert_eq!(served, Ok(()));
    subject.assert_unaffected();
}

/// The log must identify the client that reached the connection limit, so that an operator can find
/// it.
#[test]
fn logs_client_at_connection_limit_and_serves_local_cli() {
    const REQUEST: &[u8] =
        b"GET /v1/catalog/services HTTP/1.1\r\nHost: x\r\nUser-Agent: billing-cron/1.0\r\n\r\n";
    let subject = SeededAgent::start("crowd");
    let (agent, port) = (&subject.agent, subject.agent.spec.http_port);
    let connected = || {
        let mut stream = send_partial(Ipv4Addr::LOCALHOST, port, REQUEST);
        let mut first = [0];
        stream.read_exact(&mut first).map(|()| stream)
    };
    // Closing the last connection used during setup may take a moment.
    let mut connections = Vec::new();
    poll::until(WAIT_TIMEOUT, || {
        while connections.len() < MAX_CONNS_PER_CLIENT {
            connections.push(connected()?);
        }
        let last = b"GET /v1/status/leader HTTP/1.1\r\nConnection: close\r\n\r\n";
        let rejected = read_until_closed(&mut send_partial(Ipv4Addr::LOCALHOST, port, last));
        if rejected.contains(" 429 ") { Ok(()) } else { Err(std::io::Error::other(rejected)) }
    })
    .unwrap();
    let members = agent.cli(&["members"]).unwrap();
    assert!(members.status.success(), "{members:?}");
    // A long-running command such as `consul monitor` is still rejected, and prints the reason.
    let monitor = agent.cli(&["monitor"]).unwrap();
    let message = String::from_utf8_lossy(&monitor.stderr).into_owned();
    assert!(message.contains("429 (too many open connections from this address"), "{monitor:?}");
    let log = agent.process.log();
    let expected = "127.0.0.1 holds 200 HTTP connections (limit 200), most of them GET /v1/catalog/services by billing-cron/1.0";
    assert_eq!(log.matches(expected).count(), 1, "{log}");
    drop(connections);
    poll::until(WAIT_TIMEOUT, || probe_read(port)).unwrap();
    subject.assert_unaffected();
}

/// Uses fifty source addresses so that no client exceeds the per-client connection limit. The agent
/// starts with the common soft limit of 1024 open files.
#[test]
fn ten_thousand_partial_heads_use_bounded_memory() {
    prerequisite::open_files(10_500);
    let subject = start_with_ulimit("idle", "ulimit -S -n 1024");
    let port = subject.agent.spec.http_port;
    let before = count_open_files(&subject);
    let mut connections = Vec::new();
    for source in (0..50).map(source_address) {
        connections
            .extend((0..MAX_CONNS_PER_CLIENT).map(|_| send_partial(source, port, PARTIAL_HEAD)));
        probe_read(port).unwrap();
    }
    // Every connection is accepted; none is rejected or left in the backlog.
    let connected = poll::until(WAIT_TIMEOUT, || match count_open_files(&subject) {
        files if files > connections.len() => Ok(()),
        files => Err(files),
    });
    assert_eq!(connected, Ok(()), "expected {} open connections", connections.len());
    subject.assert_serves_other_clients();
    subject.assert_memory_bounded(300);
    drop(connections);
    let closed = poll::until(WAIT_TIMEOUT, || match count_open_files(&subject) {
        files if files <= before + 2 => Ok(()),
        files => Err(files),
    });
    assert_eq!(closed, Ok(()), "{before} files were open before");
    subject.assert_unaffected();
}

/// An agent that has run out of file descriptors keeps serving existing connections and loses no
/// acknowledged write. It accepts new connections once descriptors are freed.
#[test]
fn serves_existing_connections_when_out_of_descriptors() {
    prerequisite::open_files(2_000);
    let subject = start_with_ulimit("descriptors", "ulimit -n 128");
    let port = subject.agent.spec.http_port;
    let mut connected = connect(port);
    let mut send = |request: &str| {
        connected.write_all(request.as_bytes()).unwrap();
        let mut response = [0; 12];
        connected.read_exact(&mut response).unwrap();
        let mut rest = [0; 4_096];
        let _ = connected.read(&mut rest).unwrap();
        String::from_utf8_lossy(&response).into_owned()
    };
    let put = |n: usize| {
        format!("PUT /v1/kv/taken/{n} HTTP/1.1\r\nHost: x\r\nContent-Length: 4\r\n\r\nkept")
    };
    assert_eq!(send(&put(0)), "HTTP/1.1 200");
    let idle: Vec<TcpStream> = (0..150)
        .map(|n| send_partial(source_address(0), port, if n % 2 == 0 { b"" } else { PARTIAL_HEAD }))
        .collect();
    let full = poll::until(WAIT_TIMEOUT, || {
        if count_open_files(&subject) >= 128 { Ok(()) } else { Err("room") }
    });
    assert_eq!(full, Ok(()));
    for n in 1..20 {
        assert_eq!(send(&put(n)), "HTTP/1.1 200");
    }
    drop(idle);
    let served = poll::until(WAIT_TIMEOUT, || probe_read(port));
    assert_eq!(served, Ok(()));
    let subject = subject.kill_and_restart();
    let keys = subject.agent.request_json("GET", "/v1/kv/taken?keys", "").unwrap();
    assert_eq!(keys.as_array().map(Vec::len), Some(20));
    subject.agent.request_json("DELETE", "/v1/kv/taken?recurse", "").unwrap();
    subject.assert_serves_other_clients();
}

/// Clients that never read their responses must not block other clients or cause unbounded
/// buffering.
#[test]
fn non_reading_clients_do_not_block_others() {
    let subject = SeededAgent::start("unread");
    let port = subject.agent.spec.http_port;
    for n in 0..8 {
        let value = "x".repeat(500_000);
        subject.agent.request_json("PUT", &format!("/v1/kv/large/{n}"), &value).unwrap();
    }
    let pipelined_requests = "GET /v1/kv/large/?recurse HTTP/1.1\r\nHost: x\r\n\r\n".repeat(50);
    let non_reading_clients: Vec<TcpStream> = (0..20)
        .map(|_| send_partial(source_address(0), port, pipelined_requests.as_bytes()))
        .collect();
    for _ in 0..20 {
        probe_read(port).unwrap();
    }
    drop(non_reading_clients);
    subject.agent.request_json("DELETE", "/v1/kv/large?recurse", "").unwrap();
    subject.assert_unaffected();
    subject.assert_memory_bounded(256);
}

#[test]
fn closes_idle_grpc_connections() {
    prerequisite::open_files(2_000);
    let plain = ports::free_port();
    let subject = SeededAgent::start_with_config("grpc", &format!("ports {{ grpc = {plain} }}"));
    let tls = subject.agent.spec.grpc_tls_port;
    let before = count_open_files(&subject);
    let hello = b"\x16\x03\x01\x02\x00\x01\x00\x01";
    let idle_connections: Vec<TcpStream> = (0..1_000)
        .map(|n| {
            send_partial(
                source_address(n % 20),
                if n % 2 == 0 { tls } else { plain },
                if n % 4 < 2 { b"" } else { hello },
            )
        })
        .collect();
    probe_read(subject.agent.spec.http_port).unwrap();
    subject.assert_serves_other_clients();
    // The agent closes these connections when its ten-second handshake timeout elapses.
    let closed = poll::until(WAIT_TIMEOUT, || match count_open_files(&subject) {
        files if files <= before + 2 => Ok(()),
        files => Err(files),
    });
    assert_eq!(closed, Ok(()), "{before} files were open before");
    drop(idle_connections);
    subject.assert_unaffected();
    subject.assert_memory_bounded(64);
}

#[test]
fn closes_idle_dns_connections() {
    prerequisite::open_files(2_000);
    let port = ports::free_port();
    let subject = SeededAgent::start_with_config("dns-idle", &format!("ports {{ dns = {port} }}"));
    // Each connection sends either nothing or only the start of a 64 KiB DNS message.
    let idle_connections: Vec<TcpStream> = (0..1_500)
        .map(|n| {
            send_partial(source_address(0), port, if n % 2 == 0 { b"" } else { b"\xff\xff\x07" })
        })
        .collect();
    let query = [
        &[7, 7, 1, 0, 0, 1, 0, 0, 0, 0, 0, 0][..],
        b"\x06consul\x07service\x06consul\0\0\x01\0\x01",
    ]
    .concat();
    let framed = [&[0, u8::try_from(query.len()).unwrap()][..], &query].concat();
    // Idle TCP connections do not affect queries over UDP.
    let socket = std::net::UdpSocket::bind("127.0.0.1:0").unwrap();
    socket.set_read_timeout(Some(WAIT_TIMEOUT)).unwrap();
    socket.send_to(&query, ("127.0.0.1", port)).unwrap();
    let mut reply = [0; 512];
    assert!(socket.recv(&mut reply).unwrap() > query.len());
    // TCP works again once the idle connections time out, after eight seconds.
    let mut stream = connect(port);
    stream.write_all(&framed).unwrap();
    let mut length = [0; 2];
    stream.read_exact(&mut length).unwrap();
    assert!(usize::from(u16::from_be_bytes(length)) > query.len());
    drop(idle_connections);
    subject.assert_unaffected();
    subject.assert_memory_bounded(64);
}

/// An HTTP request to a non-HTTP port is dropped without side effects.
#[test]
fn closes_http_requests_to_non_http_ports() {
    let dns = ports::free_port();
    let subject =
        SeededAgent::start_with_config("other-ports", &format!("ports {{ dns = {dns} }}"));
    for port in [subject.agent.spec.grpc_tls_port, dns] {
        send_raw_request(port, b"GET /v1/status/leader HTTP/1.1\r\nHost: x\r\n\r\n");
    }
    subject.assert_unaffected();
}
