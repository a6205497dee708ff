//! Ten thousand connections from one address that never start a handshake must not lock out other
//! callers.

use std::net::{Ipv4Addr, TcpStream};

use product_tests::poll::{self, PATIENCE};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use super::{Calls, call};

const CROWD: usize = 10_000;
/// Maximum resident memory of the proxy with all idle connections open, in kB.
const MOST_MEMORY: u64 = 100_000;

/// Opens `CROWD` connections, or as many as the open file limit allows.
fn crowd(port: u16) -> Vec<TcpStream> {
    let Rlimit { maximum, .. } = getrlimit(Resource::Nofile);
    setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum }).unwrap();
    let others = 500;
    let room = maximum.and_then(|most| usize::try_from(most).ok()).unwrap_or(usize::MAX);
    (0..CROWD.min(room.saturating_sub(others)))
        .map(|_| TcpStream::connect((Ipv4Addr::LOCALHOST, port)).unwrap())
        .collect()
}

fn resident(process: u32) -> u64 {
    let status = std::fs::read_to_string(format!("/proc/{process}/status")).unwrap();
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:")).unwrap();
    line.trim().trim_end_matches(" kB").parse().unwrap()
}

#[test]
fn idle_connections_do_not_lock_out_callers() {
    let calls = Calls::start("crowd");
    calls.allow();
    let mut before = calls.first_answer();
    let crowd = crowd(calls.public);
    assert!(crowd.len() >= 1_000, "this system allows too few open files for the test");
    poll::until(PATIENCE, || call(calls.local)).unwrap_or_else(|error| panic!("{error}"));
    super::echo(&mut before, b"still there?").unwrap();
    let memory = resident(calls.proxies[0].id());
    assert!(memory < MOST_MEMORY, "{memory} kB for {} connections", crowd.len());
}
