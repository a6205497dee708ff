//! Raft and Autopilot keys.

use crate::key::Kind::{Bool, Duration, Int, String};
use crate::key::{Key, key};

/// Name of the unimplemented feature that the Raft log keys depend on.
const LOG_TUNING_FEATURE: &str = "Consul's log stores; the built-in log needs no settings";

pub(super) const KEYS: &[Key] = &[
    key("raft_protocol", Int, "Raft protocol version. Has no effect; must be 3.")
        .default("3")
        .flags(&["raft-protocol"])
        .no_op("3 is the only valid value"),
    key(
        "raft_max_apply_version",
        Int,
        "Highest apply version that this server agrees to. Set it to the cluster's current \
         version during a rolling upgrade to keep a downgrade possible. By default, the highest \
         version that this release supports.",
    ),
    key(
        "disable_server_admission",
        Bool,
        "Lets any host that reaches the server ports join as a server and receive all data, \
         although ACLs are enabled. Set it on all servers or on none.",
    ),
    key(
        "raft_snapshot_threshold",
        Int,
        "Minimum number of log entries between snapshots. Unless this or the interval is set, \
         the size of the log triggers snapshots.",
    )
    .default("16384")
    .reloadable(),
    key(
        "raft_snapshot_interval",
        Duration,
        "Interval at which the server compares its log with `raft_snapshot_threshold`.",
    )
    .default("30s")
    .reloadable(),
    key(
        "raft_trailing_logs",
        Int,
        "Minimum number of log entries to keep after a snapshot. Unless it is set, a leader keeps \
         the entries that its followers need.",
    )
    .default("10240")
    .reloadable(),
    key("raft_prevote_disabled", Bool, "Disables the Raft pre-vote phase.")
        .default("false")
        .unimplemented("disabling pre-vote; tune elections with performance.raft_multiplier"),
    key("raft_logstore.backend", String, "Storage backend of Consul's Raft log.")
        .unimplemented(LOG_TUNING_FEATURE),
    key("raft_logstore.disable_log_cache", Bool, "Disables the in-memory Raft log cache.")
        .unimplemented(LOG_TUNING_FEATURE),
    key("raft_logstore.verification.enabled", Bool, "Enables online verification of the Raft log.")
        .unimplemented(LOG_TUNING_FEATURE),
    key(
        "raft_logstore.verification.interval",
        Duration,
        "Interval between Raft log verifications.",
    )
    .unimplemented(LOG_TUNING_FEATURE),
    key(
        "raft_logstore.boltdb.no_freelist_sync",
        Bool,
        "Disables freelist syncing in Consul's BoltDB backend.",
    )
    .unimplemented(LOG_TUNING_FEATURE),
    key("raft_logstore.wal.segment_size_mb", Int, "Segment size of Consul's WAL backend, in MB.")
        .default("64")
        .unimplemented(LOG_TUNING_FEATURE),
    key("autopilot.cleanup_dead_servers", Bool, "Removes dead servers when a replacement joins.")
        .default("true"),
    key(
        "autopilot.last_contact_threshold",
        Duration,
        "Maximum time without leader contact before a server is considered unhealthy.",
    )
    .default("200ms"),
    key(
        "autopilot.max_trailing_logs",
        Int,
        "Maximum number of log entries by which a server can trail the leader before it is \
         considered unhealthy.",
    )
    .default("250"),
    key(
        "autopilot.min_quorum",
        Int,
        "Minimum number of voters that Autopilot keeps when removing dead servers. Defaults to \
         `bootstrap_expect`.",
    ),
    key(
        "autopilot.server_stabilization_time",
        Duration,
        "Time that a new server must be healthy before it becomes a voter.",
    )
    .default("10s"),
    key(
        "autopilot.redundancy_zone_tag",
        String,
        "Node metadata key that identifies a server's redundancy zone.",
    )
    .enterprise("autopilot.redundancy_zone_tag"),
    key(
        "autopilot.upgrade_version_tag",
        String,
        "Node metadata key that overrides a server's version for upgrade migrations.",
    )
    .enterprise("autopilot.upgrade_version_tag"),
    key("autopilot.disable_upgrade_migration", Bool, "Disables automated upgrade migrations.")
        .no_op("autopilot never performs upgrade migrations"),
];
