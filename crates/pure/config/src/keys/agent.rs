//! General agent keys: role, identity, storage and signals.

use crate::key::Kind::{Any, Bool, Duration, Float, Int, String, StringList, StringMap};
use crate::key::{Key, key};

/// Reason why update check keys have no effect.
const NO_UPDATE_CHECK_REASON: &str = "the agent never checks for updates";

/// Reason why the streaming keys have no effect.
const SHARED_QUERIES_REASON: &str =
    "a client agent always shares one upstream query among identical blocking queries";

pub(super) const KEYS: &[Key] = &[
    key(
        "server",
        Bool,
        "Runs the agent as a server, which stores cluster state and takes part in leader \
         elections. Otherwise it is a client agent, which forwards requests to the servers.",
    )
    .default("false")
    .dev("true")
    .flags(&["server"]),
    key(
        "bootstrap",
        Bool,
        "Makes a server without data elect itself, even if `retry_join` is set.",
    )
    .default("false")
    .flags(&["bootstrap"]),
    key(
        "bootstrap_expect",
        Int,
        "Number of servers that must find each other before a new cluster elects its first \
         leader. A value of 1 is equivalent to `-bootstrap`.",
    )
    .default("0")
    .flags(&["bootstrap-expect"]),
    key(
        "data_dir",
        String,
        "Directory for persistent agent data. Required except in dev mode, which always keeps \
         cluster state in memory.",
    )
    .flags(&["data-dir"]),
    key(
        "datacenter",
        String,
        "Datacenter name. May contain lowercase letters, digits, `-` and `_`.",
    )
    .default("dc1")
    .flags(&["datacenter"]),
    key(
        "primary_datacenter",
        String,
        "Name of the primary datacenter, as reported by the API. Defaults to `datacenter`.",
    ),
    key(
        "node_name",
        String,
        "Node name, which must be unique in the cluster. Defaults to the hostname.",
    )
    .flags(&["node"]),
    key(
        "node_id",
        String,
        "Node ID, as a UUID. By default, the agent generates a random ID and stores it in the data \
         directory.",
    )
    .flags(&["node-id"]),
    key(
        "node_meta",
        StringMap,
        "Node metadata, up to 64 key/value pairs. The flag takes `key:value` and can be specified \
         multiple times.",
    )
    .flags(&["node-meta"]),
    key(
        "partition",
        String,
        "Admin partition in which this agent registers its services. Must be a lowercase DNS \
         label.",
    )
    .default("default")
    .flags(&["partition"]),
    key("pid_file", String, "File to write the process ID to.").flags(&["pid-file"]),
    key(
        "leave_on_terminate",
        Bool,
        "Makes the agent leave the cluster gracefully on SIGTERM. Defaults to false on \
         servers and true on client agents.",
    ),
    key(
        "skip_leave_on_interrupt",
        Bool,
        "Makes the agent stop on SIGINT without leaving the cluster. Defaults to true on \
         servers and false on client agents.",
    ),
    key("default_query_time", Duration, "Wait time for blocking queries that do not specify one.")
        .default("300s")
        .flags(&["default-query-time"]),
    key("max_query_time", Duration, "Maximum wait time for blocking queries.")
        .default("600s")
        .flags(&["max-query-time"]),
    key("translate_wan_addrs", Bool, "Returns WAN addresses for nodes in other datacenters.")
        .default("false"),
    key("disable_update_check", Bool, "Disables checking for updates.")
        .default("false")
        .no_op(NO_UPDATE_CHECK_REASON),
    key("disable_anonymous_signature", Bool, "Omits the anonymous signature from update checks.")
        .default("false")
        .dev("true")
        .no_op(NO_UPDATE_CHECK_REASON),
    key("version", String, "Consul version for which the configuration file was written.")
        .no_op("only Consul's test harness sets this key"),
    key("tagged_addresses", StringMap, "Additional tagged addresses to register for this node."),
    key(
        "locality.region",
        String,
        "Region of this node, and of its services that set no locality. A server also reports it to new peers.",
    ),
    key("locality.zone", String, "Availability zone of this node within its region."),
    key(
        "disable_host_node_id",
        Bool,
        "Generates a random node ID instead of deriving it from the host.",
    )
    .default("true")
    .flags(&["disable-host-node-id"]),
    key(
        "auto_reload_config",
        Bool,
        "Reloads the configuration when a configuration file or TLS file changes.",
    )
    .default("false")
    .flags(&["auto-reload-config"]),
    key(
        "enable_debug",
        Bool,
        "Enables the profiling endpoints under `/debug/pprof`. See \
         [Profiling](../operations/monitoring.md#profile-an-agent).",
    )
    .default("false")
    .dev("true")
    .reloadable(),
    key("disable_remote_exec", Bool, "Disables `consul exec` on this agent.").default("true"),
    key("disable_coordinates", Bool, "Disables network coordinates and their API endpoints.")
        .default("false"),
    key("session_ttl_min", Duration, "Minimum session TTL. Defaults to 10s."),
    key(
        "discovery_max_stale",
        Duration,
        "Makes catalog and health reads that name no consistency mode behave like `?max_stale` \
         with this value.",
    ),
    key(
        "use_streaming_backend",
        Bool,
        "Uses streaming instead of blocking queries on client agents.",
    )
    .default("true")
    .no_op(SHARED_QUERIES_REASON),
    key("rpc.enable_streaming", Bool, "Enables the streaming endpoint for client agents.")
        .no_op(SHARED_QUERIES_REASON),
    key("cache.entry_fetch_rate", Float, "Maximum fetches per second for each cache entry.")
        .reloadable()
        .unimplemented("a rate limit for each cache entry; use limits.rpc_rate"),
    key("cache.entry_fetch_max_burst", Int, "Maximum burst of fetches for each cache entry.")
        .default("2")
        .reloadable()
        .unimplemented("a rate limit for each cache entry; use limits.rpc_rate"),
    key("protocol", Int, "Agent protocol version.")
        .default("2")
        .flags(&["protocol"])
        .unimplemented("selecting the agent protocol version; remove the setting"),
    key(
        "server_name",
        String,
        "Name that health checks accept in a certificate besides their host name, if \
         `enable_agent_tls_for_checks` is set and the check has no `tls_server_name`.",
    ),
    key(
        "server_rejoin_age_max",
        Duration,
        "Maximum time a server may be offline and still rejoin the cluster. Does not apply to \
         the only server of a cluster, nor by default with `agent_ca.enabled`.",
    )
    .default("168h"),
    key("experiments", StringList, "Experimental features to enable.")
        .unimplemented("experimental features; remove the setting"),
    key("snapshot_agent.*", Any, "Settings of the Enterprise snapshot agent.")
        .unimplemented("the snapshot agent; set `backup.directory` for scheduled backups"),
    key("cloud.resource_id", String, "HashiCorp Cloud Platform resource ID.")
        .unimplemented("linking to HCP; use the built-in UI and metrics"),
    key("cloud.client_id", String, "HashiCorp Cloud Platform client ID.")
        .unimplemented("linking to HCP; use the built-in UI and metrics"),
    key("cloud.client_secret", crate::key::Kind::Secret, "HashiCorp Cloud Platform client secret.")
        .unimplemented("linking to HCP; use the built-in UI and metrics"),
    key("cloud.hostname", String, "HashiCorp Cloud Platform API hostname.")
        .unimplemented("linking to HCP; use the built-in UI and metrics"),
    key("cloud.auth_url", String, "HashiCorp Cloud Platform authentication URL.")
        .unimplemented("linking to HCP; use the built-in UI and metrics"),
    key("cloud.scada_address", String, "HashiCorp Cloud Platform SCADA broker address.")
        .unimplemented("linking to HCP; use the built-in UI and metrics"),
    key("license_path", String, "Path to an Enterprise license file.").enterprise("license_path"),
    key("reporting.license.enabled", Bool, "Enables license utilization reporting.")
        .enterprise("reporting.license.enabled"),
    key("read_replica", Bool, "Runs this server as a non-voting read replica.")
        .flags(&["read-replica", "non-voting-server"]),
    key("non_voting_server", Bool, "Deprecated alias of `read_replica`.")
        .deprecated("read_replica"),
    key("segment", String, "Network segment of this agent.")
        .flags(&["segment"])
        .enterprise("segment"),
    key(
        "segments",
        crate::key::Kind::Blocks,
        "Network segment definitions. A value of `null` is treated as an empty list.",
    )
    .enterprise("segments"),
    key(
        "audit.enabled",
        Bool,
        "Enables audit logging of API requests. See [Audit log](../operations/security.md#keep-an-audit-log).",
    )
    .default("false"),
    key("audit.rpc_enabled", Bool, "Includes RPCs between agents in the audit log.")
        .unimplemented("auditing of RPCs; enable the audit log on every agent"),
    key("audit.sink", Any, "Audit log destinations. Define one `sink` block for each log file."),
];
