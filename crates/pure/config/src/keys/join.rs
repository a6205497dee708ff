//! Keys for joining a cluster.

use crate::key::Kind::{Bool, Duration, Int, StringList};
use crate::key::{Key, key};

const WAN_FEATURE: &str = "WAN gossip; connect datacenters with cluster peering";

pub(super) const KEYS: &[Key] = &[
    key(
        "retry_join",
        StringList,
        "Agents in this datacenter to join, retrying until successful and again whenever no \
         server is known: IP addresses, DNS names, `provider=aws ...` or `provider=k8s ...`.",
    )
    .templated()
    .flags(&["retry-join"]),
    key(
        "retry_join_wan",
        StringList,
        "Addresses of servers in other datacenters to join, retrying until successful.",
    )
    .flags(&["retry-join-wan"])
    .unimplemented(WAN_FEATURE),
    key("retry_interval", Duration, "Interval between join attempts.")
        .default("30s")
        .flags(&["retry-interval"]),
    key("retry_interval_wan", Duration, "Interval between WAN join attempts.")
        .default("30s")
        .flags(&["retry-interval-wan"])
        .unimplemented(WAN_FEATURE),
    key("retry_max", Int, "Retries of the first join before the agent exits; 0 means unlimited.")
        .default("0")
        .flags(&["retry-max"]),
    key("retry_max_wan", Int, "Maximum number of WAN join attempts; 0 means unlimited.")
        .default("0")
        .flags(&["retry-max-wan"])
        .unimplemented(WAN_FEATURE),
    key("rejoin_after_leave", Bool, "Rejoins the cluster on startup even after a graceful leave.")
        .default("false")
        .flags(&["rejoin"]),
    key("reconnect_timeout", Duration, "Time until a failed member is removed from the cluster.")
        .default("72h"),
    key("reconnect_timeout_wan", Duration, "Time until a failed WAN member is removed.")
        .unimplemented(WAN_FEATURE),
    key(
        "advertise_reconnect_timeout",
        Duration,
        "Time that other agents wait before removing this client after it fails. Overrides their \
         `reconnect_timeout`.",
    ),
];
