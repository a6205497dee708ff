//! Tests that 10,000 connections from one address that never start a handshake do not block other
//! callers.

use std::net::{Ipv4Addr, TcpStream};

use product_tests::poll::{self, WAIT_TIMEOUT};
use product_tests::prerequisite;

use super::{MeshFixture, call_upstream};

const IDLE_CONNECTIONS: u64 = 10_000;
/// Maximum anonymous memory of the proxy with all idle connections open, in kB. Total resident
/// memory would mostly measure the debug executable's pages, which vary with the page cache.
const MAX_ANONYMOUS_KB: u64 = 50_000;

fn open_idle_connections(port: u16) -> Vec<TcpStream> {
    (0..IDLE_CONNECTIONS)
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
    prerequisite::open_files(IDLE_CONNECTIONS + 500);
    let idle = open_idle_connections(mesh.public_port);
    poll::until(WAIT_TIMEOUT, || call_upstream(mesh.upstream_port))
        .unwrap_or_else(|error| panic!("{error}"));
    super::check_echo(&mut established, b"still there?").unwrap();
    let memory = anonymous_kb(mesh.proxies[0].id());
    assert!(memory < MAX_ANONYMOUS_KB, "{memory} kB for {} connections", idle.len());
}
