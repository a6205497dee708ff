//! Thousands of clients that connect and send nothing, or only part of a request.

use std::fs;
use std::io::{Read, Write};
use std::net::{Ipv4Addr, TcpStream};

use product_tests::agent::{Agent, Plan};
use product_tests::poll::{self, PATIENCE};
use product_tests::ports;
use product_tests::scratch::Scratch;

use crate::sockets::{allow_many_open_files, connect, connect_from, exchange, rest};
use crate::subject::{Subject, is_answered};
use crate::{consul, skipped};

/// Default of `limits.http_max_conns_per_client`, as in Consul.
const PER_CLIENT: usize = 200;
const HALF_A_HEAD: &[u8] = b"GET /v1/status/leader HTTP/1.1\r\nHost: x\r\nX-Odd";
const HALF_A_BODY: &[u8] =
    b"PUT /v1/kv/ours/1 HTTP/1.1\r\nHost: x\r\nContent-Length: 100\r\n\r\nhalf";

/// Returns a distinct loopback source address for each `number`.
fn attacker(number: usize) -> Ipv4Addr {
    Ipv4Addr::new(127, 0, 1, u8::try_from(number + 1).unwrap())
}

fn half(source: Ipv4Addr, port: u16, bytes: &[u8]) -> TcpStream {
    let mut stream = connect_from(source, port).unwrap();
    stream.write_all(bytes).unwrap();
    stream
}

fn open_files(subject: &Subject) -> usize {
    fs::read_dir(format!("/proc/{}/fd", subject.agent.process.id())).unwrap().count()
}

/// Starts an agent under the given `ulimit` command.
fn limited(purpose: &str, ulimit: &str) -> Subject {
    let scratch = Scratch::new(&format!("hostile-{purpose}")).unwrap();
    let plan = Plan::new(&consul(), "subject", "dc1");
    let mut agent = Agent::launch_after(&scratch, plan, ulimit).unwrap();
    agent.wait_for_leader().unwrap_or_else(|why| panic!("{why}"));
    Subject::around(scratch, agent)
}

#[test]
fn partial_requests_do_not_block_other_clients() {
    let subject = Subject::start("half");
    let port = subject.agent.plan.http;
    let halves: Vec<TcpStream> = (0..190)
        .map(|n| {
            half(Ipv4Addr::LOCALHOST, port, if n % 2 == 0 { HALF_A_HEAD } else { HALF_A_BODY })
        })
        .collect();
    for _ in 0..50 {
        is_answered(port).unwrap();
    }
    subject.assert_answers_others();
    drop(halves);
    subject.assert_untouched();
    subject.assert_memory(24);
}

#[test]
fn connection_limit_is_per_client_address() {
    let subject = Subject::start("seats");
    let port = subject.agent.plan.http;
    let mut seated: Vec<TcpStream> =
        (0..PER_CLIENT).map(|_| half(attacker(0), port, HALF_A_HEAD)).collect();
    let refused = || {
        let mut stream = connect_from(attacker(0), port).unwrap();
        let answer = rest(&mut stream);
        if answer.is_empty() { Err("no response".to_owned()) } else { Ok(answer) }
    };
    let answer = refused().unwrap();
    assert!(answer.starts_with("HTTP/1.1 429 Too Many Requests\r\n"), "{answer}");
    assert!(
        answer.ends_with("\r\n\r\ntoo many open connections from this address: close some.\n"),
        "{answer}"
    );
    is_answered(port).unwrap();
    subject.assert_answers_others();
    seated.pop();
    // The slot is released once the agent notices the close.
    let served = poll::until(PATIENCE, || {
        let mut stream = connect_from(attacker(0), port).map_err(|e| e.to_string())?;
        stream
            .write_all(b"GET /v1/status/leader HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n")
            .map_err(|e| e.to_string())?;
        let answer = rest(&mut stream);
        if answer.starts_with("HTTP/1.1 200 ") { Ok(()) } else { Err(answer) }
    });
    assert_eq!(served, Ok(()));
    subject.assert_untouched();
}

/// The log must identify the client so that the operator can find it.
#[test]
fn logs_client_at_connection_limit_and_serves_local_cli() {
    const ASKED: &[u8] =
        b"GET /v1/catalog/services HTTP/1.1\r\nHost: x\r\nUser-Agent: billing-cron/1.0\r\n\r\n";
    let subject = Subject::start("crowd");
    let (agent, port) = (&subject.agent, subject.agent.plan.http);
    let seated = || {
        let mut stream = half(Ipv4Addr::LOCALHOST, port, ASKED);
        let mut first = [0];
        stream.read_exact(&mut first).map(|()| stream)
    };
    // The last connection from the setup may take a moment to close.
    let mut crowd = Vec::new();
    poll::until(PATIENCE, || {
        while crowd.len() < PER_CLIENT {
            crowd.push(seated()?);
        }
        let last = b"GET /v1/status/leader HTTP/1.1\r\nConnection: close\r\n\r\n";
        let refused = rest(&mut half(Ipv4Addr::LOCALHOST, port, last));
        if refused.contains(" 429 ") { Ok(()) } else { Err(std::io::Error::other(refused)) }
    })
    .unwrap();
    let members = agent.cli(&["members"]).unwrap();
    assert!(members.status.success(), "{members:?}");
    // A long-lived command is still rejected, and reports why.
    let monitor = agent.cli(&["monitor"]).unwrap();
    let said = String::from_utf8_lossy(&monitor.stderr).into_owned();
    assert!(said.contains("429 (too many open connections from this address"), "{monitor:?}");
    let log = agent.process.log();
    let expected = "127.0.0.1 holds 200 HTTP connections (limit 200), most of them GET /v1/catalog/services by billing-cron/1.0";
    assert_eq!(log.matches(expected).count(), 1, "{log}");
    drop(crowd);
    poll::until(PATIENCE, || is_answered(port)).unwrap();
    subject.assert_untouched();
}

/// Uses fifty source addresses so that the per-client limit does not apply. The agent starts with
/// the usual soft limit of 1024 files.
#[test]
fn ten_thousand_partial_heads_use_bounded_memory() {
    let mine = allow_many_open_files();
    let attackers = usize::try_from(mine.saturating_sub(500)).unwrap_or(usize::MAX) / PER_CLIENT;
    let attackers = attackers.min(50);
    if attackers < 50 {
        skipped(&format!("all but {attackers} attackers: this machine allows {mine} open files"));
    }
    let subject = limited("idle", "ulimit -S -n 1024");
    let port = subject.agent.plan.http;
    let before = open_files(&subject);
    let mut halves = Vec::new();
    for attacker in (0..attackers).map(attacker) {
        halves.extend((0..PER_CLIENT).map(|_| half(attacker, port, HALF_A_HEAD)));
        is_answered(port).unwrap();
    }
    // Every connection is accepted; none is rejected or left in the backlog.
    let seated = poll::until(PATIENCE, || match open_files(&subject) {
        files if files > halves.len() => Ok(()),
        files => Err(files),
    });
    assert_eq!(seated, Ok(()), "expected {} open connections", halves.len());
    subject.assert_answers_others();
    subject.assert_memory(300);
    drop(halves);
    let closed = poll::until(PATIENCE, || match open_files(&subject) {
        files if files <= before + 2 => Ok(()),
        files => Err(files),
    });
    assert_eq!(closed, Ok(()), "{before} files were open before");
    subject.assert_untouched();
}

/// With no free descriptors, existing connections are served, acknowledged writes persist, and the
/// agent recovers.
#[test]
fn serves_existing_connections_when_out_of_descriptors() {
    allow_many_open_files();
    let subject = limited("descriptors", "ulimit -n 128");
    let port = subject.agent.plan.http;
    let mut connected = connect(port);
    let mut ask = |request: &str| {
        connected.write_all(request.as_bytes()).unwrap();
        let mut answer = [0; 12];
        connected.read_exact(&mut answer).unwrap();
        let mut rest = [0; 4_096];
        let _ = connected.read(&mut rest).unwrap();
        String::from_utf8_lossy(&answer).into_owned()
    };
    let put = |n: usize| {
        format!("PUT /v1/kv/taken/{n} HTTP/1.1\r\nHost: x\r\nContent-Length: 4\r\n\r\nkept")
    };
    assert_eq!(ask(&put(0)), "HTTP/1.1 200");
    let idle: Vec<TcpStream> = (0..150)
        .map(|n| half(attacker(0), port, if n % 2 == 0 { b"" } else { HALF_A_HEAD }))
        .collect();
    let full =
        poll::until(PATIENCE, || if open_files(&subject) >= 128 { Ok(()) } else { Err("room") });
    assert_eq!(full, Ok(()));
    for n in 1..20 {
        assert_eq!(ask(&put(n)), "HTTP/1.1 200");
    }
    drop(idle);
    let served = poll::until(PATIENCE, || is_answered(port));
    assert_eq!(served, Ok(()));
    let subject = subject.kill_and_restart();
    let keys = subject.agent.ask("GET", "/v1/kv/taken?keys", "").unwrap();
    assert_eq!(keys.as_array().map(Vec::len), Some(20));
    subject.agent.ask("DELETE", "/v1/kv/taken?recurse", "").unwrap();
    subject.assert_answers_others();
}

/// Other clients are still served, and buffered responses are bounded.
#[test]
fn non_reading_clients_do_not_block_others() {
    let subject = Subject::start("unread");
    let port = subject.agent.plan.http;
    for n in 0..8 {
        let value = "x".repeat(500_000);
        subject.agent.ask("PUT", &format!("/v1/kv/large/{n}"), &value).unwrap();
    }
    let many = "GET /v1/kv/large/?recurse HTTP/1.1\r\nHost: x\r\n\r\n".repeat(50);
    let unread: Vec<TcpStream> =
        (0..20).map(|_| half(attacker(0), port, many.as_bytes())).collect();
    for _ in 0..20 {
        is_answered(port).unwrap();
    }
    drop(unread);
    subject.agent.ask("DELETE", "/v1/kv/large?recurse", "").unwrap();
    subject.assert_untouched();
    subject.assert_memory(256);
}

#[test]
fn closes_idle_grpc_connections() {
    allow_many_open_files();
    let plain = ports::one();
    let subject = Subject::with("grpc", &format!("ports {{ grpc = {plain} }}"));
    let tls = subject.agent.plan.grpc_tls;
    let before = open_files(&subject);
    let hello = b"\x16\x03\x01\x02\x00\x01\x00\x01";
    let silent: Vec<TcpStream> = (0..1_000)
        .map(|n| {
            half(
                attacker(n % 20),
                if n % 2 == 0 { tls } else { plain },
                if n % 4 < 2 { b"" } else { hello },
            )
        })
        .collect();
    is_answered(subject.agent.plan.http).unwrap();
    subject.assert_answers_others();
    // The handshake timeout is ten seconds.
    let closed = poll::until(PATIENCE, || match open_files(&subject) {
        files if files <= before + 2 => Ok(()),
        files => Err(files),
    });
    assert_eq!(closed, Ok(()), "{before} before");
    drop(silent);
    subject.assert_untouched();
    subject.assert_memory(64);
}

#[test]
fn closes_idle_dns_connections() {
    allow_many_open_files();
    let port = ports::one();
    let subject = Subject::with("dns-idle", &format!("ports {{ dns = {port} }}"));
    // Send either nothing or the start of a 64 KiB message.
    let silent: Vec<TcpStream> = (0..1_500)
        .map(|n| half(attacker(0), port, if n % 2 == 0 { b"" } else { b"\xff\xff\x07" }))
        .collect();
    let question = [
        &[7, 7, 1, 0, 0, 1, 0, 0, 0, 0, 0, 0][..],
        b"\x06consul\x07service\x06consul\0\0\x01\0\x01",
    ]
    .concat();
    let framed = [&[0, u8::try_from(question.len()).unwrap()][..], &question].concat();
    // UDP is unaffected.
    let socket = std::net::UdpSocket::bind("127.0.0.1:0").unwrap();
    socket.set_read_timeout(Some(PATIENCE)).unwrap();
    socket.send_to(&question, ("127.0.0.1", port)).unwrap();
    let mut reply = [0; 512];
    assert!(socket.recv(&mut reply).unwrap() > question.len());
    // TCP works again once the idle connections time out, after eight seconds.
    let mut stream = connect(port);
    stream.write_all(&framed).unwrap();
    let mut length = [0; 2];
    stream.read_exact(&mut length).unwrap();
    assert!(usize::from(u16::from_be_bytes(length)) > question.len());
    drop(silent);
    subject.assert_untouched();
    subject.assert_memory(64);
}

/// An HTTP request to a non-HTTP port is dropped without side effects.
#[test]
fn closes_http_requests_to_non_http_ports() {
    let dns = ports::one();
    let subject = Subject::with("other-ports", &format!("ports {{ dns = {dns} }}"));
    for port in [subject.agent.plan.grpc_tls, dns] {
        exchange(port, b"GET /v1/status/leader HTTP/1.1\r\nHost: x\r\n\r\n");
    }
    subject.assert_untouched();
}
