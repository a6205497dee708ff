//! Settings of a pool member, and the timeouts that scale with the size of the pool.

use std::{
    collections::BTreeMap,
    net::{IpAddr, SocketAddr},
    time::Duration,
};

use ipnet::IpNet;
use model::Str;

pub type Tags = BTreeMap<Str, Str>;

/// Maximum number of members. It bounds the memory that forged messages can occupy.
pub const MAX_MEMBERS: usize = 50_000;

/// The tag that marks a member of a WAN pool. A WAN pool admits members of every datacenter, but
/// only with this tag, and a LAN pool rejects members that have it. The tag keeps out Consul's
/// servers, which would treat the other members as federated datacenters.
pub const WAN_TAG: &str = "wan_pool";

/// Settings of the local member.
#[derive(Clone, Debug)]
pub struct Config {
    pub name: Str,
    /// The advertised address, for both UDP and TCP.
    pub address: SocketAddr,
    /// At most 512 bytes when encoded. The `dc` and `id` tags determine the members that may join.
    pub tags: Tags,
    pub timing: Timing,
    /// Networks from which gossip is accepted. An empty list allows every address.
    pub allowed_networks: Vec<IpNet>,
    /// Time after which a failed member is forgotten, unless its `rc_tm` tag gives another.
    pub reconnect_timeout: Duration,
    /// Time after which a member that left is forgotten.
    pub tombstone_timeout: Duration,
    /// Stops gossip if most members know this member's name at another address. Consul disables
    /// this on servers.
    pub resolve_name_conflicts: bool,
    /// Measures round-trip times and maintains a network coordinate.
    pub coordinates: bool,
}

impl Config {
    /// Returns Consul's defaults for a LAN pool.
    pub fn new(name: Str, address: SocketAddr, tags: Tags) -> Self {
        Self {
            name,
            address,
            tags,
            timing: Timing::default(),
            allowed_networks: Vec::new(),
            reconnect_timeout: Duration::from_secs(72 * 3_600),
            tombstone_timeout: Duration::from_secs(24 * 3_600),
            resolve_name_conflicts: false,
            coordinates: true,
        }
    }

    pub fn is_wan(&self) -> bool {
        self.tags.contains_key(WAN_TAG)
    }

    pub fn allows(&self, ip: IpAddr) -> bool {
        let networks = &self.allowed_networks;
        networks.is_empty() || networks.iter().any(|it| it.contains(&ip.to_canonical()))
    }
}

/// Protocol timers. The first six are the settings of `gossip_lan`; the defaults are Consul's.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Timing {
    pub gossip_interval: Duration,
    pub gossip_nodes: usize,
    pub probe_interval: Duration,
    pub probe_timeout: Duration,
    pub suspicion_mult: u32,
    pub retransmit_mult: u32,
    /// Interval between full state exchanges in a pool of up to 32 members.
    pub push_pull_interval: Duration,
    /// Interval between attempts to contact a failed member.
    pub reconnect_interval: Duration,
    /// Interval between checks for members to forget.
    pub reap_interval: Duration,
}

impl Default for Timing {
    fn default() -> Self {
        Self {
            gossip_interval: Duration::from_millis(200),
            gossip_nodes: 3,
            probe_interval: Duration::from_secs(1),
            probe_timeout: Duration::from_millis(500),
            suspicion_mult: 4,
            retransmit_mult: 4,
            push_pull_interval: Duration::from_secs(30),
            reconnect_interval: Duration::from_secs(30),
            reap_interval: Duration::from_secs(15),
        }
    }
}

impl Timing {
    /// Returns the name of a setting whose value would stall the protocol or overflow a timer.
    pub(crate) fn invalid_setting(&self) -> Option<&'static str> {
        let intervals = [
            ("gossip_interval", self.gossip_interval),
            ("probe_interval", self.probe_interval),
            ("probe_timeout", self.probe_timeout),
            ("push_pull_interval", self.push_pull_interval),
            ("reconnect_interval", self.reconnect_interval),
            ("reap_interval", self.reap_interval),
        ];
        let counts = [
            ("gossip_nodes", self.gossip_nodes),
            ("suspicion_mult", self.suspicion_mult as usize),
            ("retransmit_mult", self.retransmit_mult as usize),
        ];
        let range = Duration::from_millis(1)..=Duration::from_secs(24 * 3_600);
        let interval = intervals.iter().find(|(_, value)| !range.contains(value)).map(|row| row.0);
        interval
            .or_else(|| counts.iter().find(|row| !(1..=1_000).contains(&row.1)).map(|row| row.0))
    }

    /// Returns the number of times that each member sends a broadcast.
    pub(crate) fn retransmit_limit(&self, members: usize) -> u32 {
        self.retransmit_mult * decimal_digits(members)
    }

    /// Returns the time that a suspect has to refute a fully confirmed suspicion.
    pub(crate) fn min_suspicion_timeout(&self, members: usize) -> Duration {
        (self.probe_interval * self.suspicion_mult).mul_f64((members as f64).log10().max(1.0))
    }

    /// Adds one interval for each doubling of the pool beyond 32 members.
    pub(crate) fn scaled_push_pull_interval(&self, members: usize) -> Duration {
        self.push_pull_interval * (members.max(32).next_power_of_two().ilog2() - 4)
    }

    pub(crate) fn query_timeout(&self, members: usize) -> Duration {
        self.gossip_interval * 16 * decimal_digits(members)
    }
}

/// Returns ⌈log10(n + 1)⌉ for a positive `n`.
fn decimal_digits(n: usize) -> u32 {
    n.max(1).ilog10() + 1
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timeouts_scale_as_in_consul() {
        let timing = Timing::default();
        assert_eq!([1, 9, 10, 5_000].map(|n| timing.retransmit_limit(n)), [4, 4, 8, 16]);
        let suspicion = [3, 10, 100, 5_000].map(|n| timing.min_suspicion_timeout(n).as_millis());
        assert_eq!(suspicion, [4_000, 4_000, 8_000, 14_795]);
        let push_pull = [2, 32, 33, 65, 5_000].map(|n| timing.scaled_push_pull_interval(n));
        assert_eq!(push_pull.map(|interval| interval.as_secs()), [30, 30, 60, 90, 270]);
        assert_eq!(timing.query_timeout(2), Duration::from_millis(3_200));
    }

    #[test]
    fn zero_interval_is_invalid() {
        assert_eq!(Timing::default().invalid_setting(), None);
        let timing = Timing { probe_interval: Duration::ZERO, ..Timing::default() };
        assert_eq!(timing.invalid_setting(), Some("probe_interval"));
    }

    #[test]
    fn network_matches_by_prefix_and_family() {
        let mut config = Config::new("a".into(), ([10, 1, 0, 1], 8301).into(), Tags::new());
        config.allowed_networks = vec!["10.1.0.0/16".parse().unwrap()];
        let addresses = ["10.1.255.1", "::ffff:10.1.0.9", "10.0.0.1", "::1"];
        let matches = addresses.map(|ip| config.allows(ip.parse().unwrap()));
        assert_eq!(matches, [true, true, false, false]);
    }
}
