//! Keys for joining a cluster.

use crate::key::Kind::{Bool, Duration, Int, StringList};
use crate::key::{Key, key};

/// Name of the unimplemented feature that the cluster join keys depend on.
const MISSING_FEATURE: &str = "membership";

pub(super) const KEYS: &[Key] = &[
    key(
        "retry_join",
        StringList,
        "Addresses of agents in this datacenter to join, retrying until successful.",
    )
    .flags(&["retry-join"])
    .unimplemented(MISSING_FEATURE),
    key(
        "retry_join_wan",
        StringList,
        "Addresses of servers in other datacenters to join, retrying until successful.",
    )
    .flags(&["retry-join-wan"])
    .unimplemented(MISSING_FEATURE),
    key("retry_interval", Duration, "Interval between join attempts.")
        .default("30s")
        .flags(&["retry-interval"])
        .unimplemented(MISSING_FEATURE),
    key("retry_interval_wan", Duration, "Interval between WAN join attempts.")
        .default("30s")
        .flags(&["retry-interval-wan"])
        .unimplemented(MISSING_FEATURE),
    key("retry_max", Int, "Maximum number of join attempts; 0 means unlimited.")
        .default("0")
        .flags(&["retry-max"])
        .unimplemented(MISSING_FEATURE),
    key("retry_max_wan", Int, "Maximum number of WAN join attempts; 0 means unlimited.")
        .default("0")
        .flags(&["retry-max-wan"])
        .unimplemented(MISSING_FEATURE),
    key("rejoin_after_leave", Bool, "Rejoins the cluster on startup even after a graceful leave.")
        .default("false")
        .flags(&["rejoin"])
        .unimplemented(MISSING_FEATURE),
    key("reconnect_timeout", Duration, "Time until a failed member is removed from the cluster.")
        .unimplemented(MISSING_FEATURE),
    key("reconnect_timeout_wan", Duration, "Time until a failed WAN member is removed.")
        .unimplemented(MISSING_FEATURE),
    key(
        "advertise_reconnect_timeout",
        Duration,
        "Overrides `reconnect_timeout` on other agents for this client.",
    )
    .unimplemented(MISSING_FEATURE),
];
