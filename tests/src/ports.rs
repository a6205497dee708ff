//! Allocates unused loopback ports.

use std::net::{Ipv4Addr, Shutdown, SocketAddr, TcpListener, TcpStream, UdpSocket};
use std::ops::Range;
use std::os::fd::OwnedFd;
use std::sync::Mutex;

use crate::random::Random;

/// Candidate ports. They lie below the usual ephemeral range so that an outgoing connection cannot
/// take a port between allocation and use.
const CANDIDATE_PORTS: Range<u16> = 12_000..31_000;

/// Valid upper bounds for the port range. `CANDIDATE_PORTS` is truncated at the start of the
/// ephemeral range only if that start lies within these bounds, so that enough ports remain.
const USABLE_RANGE_ENDS: Range<u16> = 14_000..CANDIDATE_PORTS.end;

/// Ports reserved for the data directories of earlier releases (`tests/data/released`).
pub const RELEASE_DATA_PORTS: Range<u16> = 23_100..23_300;

/// Reserved ports that the peerings in the sample Consul snapshots dial.
pub const ARCHIVE_PORTS: [u16; 2] = [30_405, 24_505];

/// Ports that test agents advertise so that their responses match those recorded from Consul.
/// Nothing listens on these ports.
const RECORDED_PORTS: [Range<u16>; 2] = [18_300..18_303, 28_300..28_303];

/// Default ranges from which an agent assigns ports to sidecars and to exposed checks.
const AGENT_ASSIGNED_PORTS: [Range<u16>; 2] = [21_000..21_256, 21_500..21_756];

/// File in which Linux exposes the ephemeral port range.
const EPHEMERAL_RANGE_FILE: &str = "/proc/sys/net/ipv4/ip_local_port_range";

/// Number of consecutive ports that a process claims at a time.
const BLOCK_SIZE: u16 = 32;

/// The blocks of this process: a listener on each block's first port, which keeps other test
/// processes out of it, and the ports not yet allocated. A port is unbound until its agent starts
/// and while it restarts, so checking that it is free is not enough.
static BLOCKS: Mutex<Vec<(TcpListener, Range<u16>)>> = Mutex::new(Vec::new());

/// Returns `count` ports that are free for TCP and UDP and allocated by no running test process.
pub fn free_ports(count: usize) -> Vec<u16> {
    let mut blocks = BLOCKS.lock().unwrap_or_else(std::sync::PoisonError::into_inner);
    let mut ports = Vec::new();
    while ports.len() < count {
        match blocks.last_mut().and_then(|(_, unallocated)| unallocated.next()) {
            Some(port) => ports.extend(is_free(port).then_some(port)),
            None => blocks.extend(try_claim_block()),
        }
    }
    ports
}

fn try_claim_block() -> Option<(TcpListener, Range<u16>)> {
    let mut random = Random::seeded(Random::fresh_seed() ^ (u64::from(std::process::id()) << 32));
    let ephemeral = std::fs::read_to_string(EPHEMERAL_RANGE_FILE).unwrap_or_default();
    let range = range_below_ephemeral(&ephemeral);
    let block = random.below(u64::from((range.end - range.start) / BLOCK_SIZE)) as u16;
    let first = range.start + block * BLOCK_SIZE;
    let claim = is_free(first).then(|| TcpListener::bind((Ipv4Addr::LOCALHOST, first)).ok())??;
    Some((claim, first + 1..first + BLOCK_SIZE))
}

pub fn free_port() -> u16 {
    free_ports(1)[0]
}

/// Moves bind addresses to ports that the system chooses. In-process agents use this for their RPC
/// and gossip sockets, which no other agent dials, and keep advertising the configured ports.
pub fn use_ephemeral<const N: usize>(addresses: [&mut SocketAddr; N]) {
    for address in addresses {
        address.set_port(0);
    }
}

/// Returns the subrange of `CANDIDATE_PORTS` below the system's ephemeral port range, or all of
/// `CANDIDATE_PORTS` if that subrange is too small.
fn range_below_ephemeral(ephemeral: &str) -> Range<u16> {
    let first_ephemeral = ephemeral
        .split_whitespace()
        .next()
        .and_then(|first_ephemeral| first_ephemeral.parse().ok());
    CANDIDATE_PORTS.start
        ..first_ephemeral
            .filter(|first_ephemeral| USABLE_RANGE_ENDS.contains(first_ephemeral))
            .unwrap_or(CANDIDATE_PORTS.end)
}

fn is_free(port: u16) -> bool {
    let address = (Ipv4Addr::LOCALHOST, port);
    !RELEASE_DATA_PORTS.contains(&port)
        && !RECORDED_PORTS.iter().chain(&AGENT_ASSIGNED_PORTS).any(|ports| ports.contains(&port))
        && !ARCHIVE_PORTS.contains(&port)
        && TcpListener::bind(address).map(stop_listening).is_ok()
        && UdpSocket::bind(address).is_ok()
}

/// Releases the port at once. Closing is not enough, because a child that another thread is
/// spawning holds a copy of every descriptor until it executes its program.
fn stop_listening(listener: TcpListener) {
    drop(TcpStream::from(OwnedFd::from(listener)).shutdown(Shutdown::Both));
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn range_ends_below_ephemeral_ports() {
        for (ephemeral, range) in [
            ("32768\t60999\n", CANDIDATE_PORTS),
            ("", CANDIDATE_PORTS),
            ("16000\t65535\n", 12_000..16_000),
            ("1024 65535", CANDIDATE_PORTS),
        ] {
            assert_eq!(range_below_ephemeral(ephemeral), range, "{ephemeral}");
        }
    }

    #[test]
    fn skips_bound_reserved_and_already_allocated_ports() {
        assert!(!is_free(RELEASE_DATA_PORTS.start));
        assert!(AGENT_ASSIGNED_PORTS.iter().all(|ports| !is_free(ports.start)));
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, free_port())).unwrap();
        assert!(!is_free(listener.local_addr().unwrap().port()));
        let ports: BTreeSet<u16> = free_ports(50).into_iter().collect();
        assert_eq!(ports.len(), 50);
    }
}
