//! Faults that send no error to the caller, and that a health check on the host does not see.

use std::fmt;

use product_tests::hosts::Host;

/// Matches the packets of a host's proxies. The agent's RPC and gossip continue, and so do its
/// checks, which use the loopback interface.
const PROXY_PACKETS: &str = "-p tcp -m multiport ! --ports 8300,8301";

/// Returns the start of a rule for each direction of the proxies' packets.
pub(super) fn proxy_rules() -> [String; 2] {
    ["INPUT -i", "OUTPUT -o"].map(|chain| format!("-A {chain} eth0 {PROXY_PACKETS}"))
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Silence {
    DroppedPackets,
    /// The kernel still accepts connections and acknowledges data.
    FrozenProcess,
}

impl Silence {
    pub(super) fn inject(self, host: &Host) {
        match self {
            Self::DroppedPackets => {
                host.replace_filter(&proxy_rules().map(|rule| format!("{rule} -j DROP")));
            }
            Self::FrozenProcess => host.signal_proxies("STOP"),
        }
    }

    pub(super) fn repair(self, host: &Host) {
        match self {
            Self::DroppedPackets => host.unblock_all(),
            Self::FrozenProcess => host.signal_proxies("CONT"),
        }
    }
}

impl fmt::Display for Silence {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::DroppedPackets => "dropped packets",
            Self::FrozenProcess => "frozen process",
        })
    }
}

/// Drops the packets of the connections that are now open between `host` and `others`.
pub(super) fn forget_connections<'a>(host: &Host, others: impl Iterator<Item = &'a Host>) {
    let [input, output] = proxy_rules();
    let mut rules = Vec::new();
    for Host { address, .. } in others {
        for rule in [format!("{input} -s {address}"), format!("{output} -d {address}")] {
            rules.push(format!("{rule} -m tcp --syn -j CONNMARK --set-mark 1"));
            rules.push(format!("{rule} -m connmark ! --mark 1 -j DROP"));
        }
    }
    host.replace_filter(&rules);
}

/// Returns `true` if a rule that contains `text` has matched a packet. `rules` is the output of
/// `iptables -L -n -v -x`.
pub(super) fn has_matched(rules: &str, text: &str) -> bool {
    rules.lines().any(|rule| rule.contains(text) && !rule.trim_start().starts_with("0 "))
}
