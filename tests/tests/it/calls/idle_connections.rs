//! Tests that 10,000 connections from one address that never start a handshake do not block other
//! callers.

use std::net::{Ipv4Addr, TcpStream};

use product_tests::poll::{self, WAIT_TIMEOUT};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use super::{MeshFixture, call_upstream};

const IDLE_CONNECTIONS: usize = 10_000;
/// Maximum anonymous memory of the proxy with all idle connections open, in kB. Total resident
/// memory would mostly measure the debug executable's pages, which vary with the page cache.
const MAX_ANONYMOUS_KB: u64 = 50_000;

/// Opens `IDLE_CONNECTIONS` connections, or as many as the open file limit allows.
fn open_idle_connections(port: u16) -> Vec<TcpStream> {
    let Rlimit { maximum, .. } = getrlimit(Resource::Nofile);
    setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum }).unwrap();
    let reserved = 500;
    let file_limit = maximum.and_then(|max| usize::try_from(max).ok()).unwrap_or(usize::MAX);
    (0..IDLE_CONNECTIONS.min(file_limit.saturating_sub(reserved)))
        .map(|_| TcpStream::connect((Ipv4Addr::LOCALHOST, port)).unwrap())
        .collect()
}

fn anonymous_kb(pid: u32) -> u64 {
    let status = std::fs::read_to_string(format!("/proc/{pid}/status")).unwrap();
    let line = status.lines().find_map(|line| line.strip_prefix("RssAnon:")).unwrap();
    line.trim().trim_end_matches(" kB").parse().unwrap()
}

#[test]
fn idle_connections_do_not_lock_out_callers() {
    let mesh = MeshFixture::start("crowd");
    mesh.create_allow_intention();
    let mut established = mesh.wait_for_successful_call();
    let idle = open_idle_connections(mesh.public_port);
    assert!(idle.len() >= 1_000, "this system allows too few open files for the test");
    poll::until(WAIT_TIMEOUT, || call_upstream(mesh.upstream_port))
        .unwrap_or_else(|error| panic!("{error}"));
    super::check_echo(&mut established, b"still there?").unwrap();
    let memory = anonymous_kb(mesh.proxies[0].id());
    assert!(memory < MAX_ANONYMOUS_KB, "{memory} kB for {} connections", idle.len());
}
