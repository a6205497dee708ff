//! Ports of the loopback address that nobody listens on.

use std::collections::BTreeSet;
use std::net::{Ipv4Addr, TcpListener, UdpSocket};
use std::ops::Range;
use std::sync::Mutex;

use crate::random::Random;

/// The ports to choose from. Most systems give outgoing connections local ports above this range,
/// so that none of those takes a port between its choice here and its use.
const RANGE: Range<u16> = 12_000..31_000;

/// Where the range may end earlier and still leaves enough ports.
const ENOUGH: Range<u16> = 14_000..RANGE.end;

/// Ports that are never given to others: the data of earlier releases (`tests/data/released`) are
/// at home there.
pub const RELEASED: Range<u16> = 23_100..23_300;

/// Ports that are never given to others either: the sample archives of official servers dial them.
pub const ARCHIVED: [u16; 2] = [30_405, 24_505];

/// Ports that agents in tests name as the recorded ones did, without listening there.
const RECORDED: [Range<u16>; 2] = [18_300..18_303, 28_300..28_303];

/// Where Linux says from which port on outgoing connections have theirs.
const OUTGOING: &str = "/proc/sys/net/ipv4/ip_local_port_range";

static GIVEN: Mutex<BTreeSet<u16>> = Mutex::new(BTreeSet::new());

/// `count` ports that are free for TCP and UDP, and that this process has not been given before.
pub fn free(count: usize) -> Vec<u16> {
    let mut random = Random::seeded(Random::fresh_seed() ^ (u64::from(std::process::id()) << 32));
    let mut given = GIVEN.lock().unwrap_or_else(std::sync::PoisonError::into_inner);
    let outgoing = std::fs::read_to_string(OUTGOING).unwrap_or_default();
    let range = below(&outgoing);
    let mut ports = Vec::new();
    while ports.len() < count {
        let port = range.start + random.below(u64::from(range.end - range.start)) as u16;
        if !given.contains(&port) && is_free(port) {
            given.insert(port);
            ports.push(port);
        }
    }
    ports
}

/// One such port.
pub fn one() -> u16 {
    free(1)[0]
}

/// The ports to choose from. Where outgoing connections leave too few, they are shared with them.
fn below(outgoing: &str) -> Range<u16> {
    let first = outgoing.split_whitespace().next().and_then(|first| first.parse().ok());
    RANGE.start..first.filter(|first| ENOUGH.contains(first)).unwrap_or(RANGE.end)
}

fn is_free(port: u16) -> bool {
    let address = (Ipv4Addr::LOCALHOST, port);
    !RELEASED.contains(&port)
        && !RECORDED.iter().any(|ports| ports.contains(&port))
        && !ARCHIVED.contains(&port)
        && TcpListener::bind(address).is_ok()
        && UdpSocket::bind(address).is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ports_are_below_those_of_outgoing_connections() {
        for (outgoing, range) in [
            ("32768\t60999\n", RANGE),
            ("", RANGE),
            ("16000\t65535\n", 12_000..16_000),
            ("1024 65535", RANGE),
        ] {
            assert_eq!(below(outgoing), range, "{outgoing}");
        }
    }

    #[test]
    fn a_port_in_use_or_at_home_in_released_data_is_not_free_and_none_is_given_twice() {
        assert!(!is_free(RELEASED.start));
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, one())).unwrap();
        assert!(!is_free(listener.local_addr().unwrap().port()));
        let ports: BTreeSet<u16> = free(50).into_iter().collect();
        assert_eq!(ports.len(), 50);
    }
}
