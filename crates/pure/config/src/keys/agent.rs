//! Keys about the agent itself: role, identity, storage, signals.

use crate::key::Kind::{Any, Bool, Duration, Float, Int, String, StringList, StringMap};
use crate::key::{Key, key};

/// Why keys about update checks are idle.
const NO_UPDATES: &str = "nothing ever looks for new versions";

pub(super) const KEYS: &[Key] = &[
    key("server", Bool, "Run as a server: keep the state and take part in elections.")
        .default("false")
        .dev("true")
        .flags(&["server"]),
    key("bootstrap", Bool, "Let this server elect itself alone.")
        .default("false")
        .flags(&["bootstrap"]),
    key(
        "bootstrap_expect",
        Int,
        "1 is the same as `bootstrap`. Above that a warning says that this server waits for no others.",
    )
    .default("0")
    .flags(&["bootstrap-expect"]),
    key(
        "data_dir",
        String,
        "Directory of the agent's data. Required, except in dev mode, which never has the cluster's state there.",
    )
    .flags(&["data-dir"]),
    key("datacenter", String, "Name of the datacenter: lower case letters, digits, `-` and `_`.")
        .default("dc1")
        .flags(&["datacenter"]),
    key(
        "primary_datacenter",
        String,
        "The datacenter that leads the others; the own one when not set. Shown by the API.",
    ),
    key(
        "node_name",
        String,
        "Name of this node, unique in the cluster; the host name when not set.",
    )
    .flags(&["node"]),
    key(
        "node_id",
        String,
        "UUID of this node; chosen at random and kept in `data_dir` when not set.",
    )
    .flags(&["node-id"]),
    key(
        "node_meta",
        StringMap,
        "Metadata of this node, at most 64 pairs. As a flag `key:value`, repeatable.",
    )
    .flags(&["node-meta"]),
    key(
        "partition",
        String,
        "Partition of this agent: its services are registered there. A DNS label in lower case.",
    )
    .default("default")
    .flags(&["partition"]),
    key("pid_file", String, "File to write the process id to.").flags(&["pid-file"]),
    key(
        "leave_on_terminate",
        Bool,
        "Leave the cluster on SIGTERM. True on clients, false on servers.",
    ),
    key(
        "skip_leave_on_interrupt",
        Bool,
        "Stop on SIGINT without leaving. False on clients, true on servers.",
    ),
    key("default_query_time", Duration, "How long a blocking query waits when it does not say.")
        .default("300s")
        .flags(&["default-query-time"]),
    key("max_query_time", Duration, "The longest a blocking query may wait.")
        .default("600s")
        .flags(&["max-query-time"]),
    key("translate_wan_addrs", Bool, "Answer with WAN addresses for nodes of other datacenters.")
        .default("false"),
    key("disable_update_check", Bool, "Do not look for new versions.")
        .default("false")
        .idle(NO_UPDATES),
    key("disable_anonymous_signature", Bool, "No signature in update checks.")
        .default("false")
        .dev("true")
        .idle(NO_UPDATES),
    key("version", String, "Version for which the file was written.")
        .idle("the official test harness writes it"),
    key("tagged_addresses", StringMap, "More tagged addresses of this node for the catalog.")
        .later("tagged addresses"),
    key("locality.region", String, "Region of this node.").later("locality"),
    key("locality.zone", String, "Zone within the region.").later("locality"),
    key(
        "disable_host_node_id",
        Bool,
        "Choose the node id at random instead of deriving it from the host.",
    )
    .default("true")
    .flags(&["disable-host-node-id"])
    .later("node ids from the host"),
    key("auto_reload_config", Bool, "Reload when a configuration file or a TLS file changes.")
        .default("false")
        .flags(&["auto-reload-config"]),
    key("enable_debug", Bool, "Serve profiles under `/debug/pprof`: see docs/operations/profiling.md.")
        .default("false")
        .dev("true")
        .reloadable(),
    key("disable_remote_exec", Bool, "Refuse `consul exec`.").default("true"),
    key("disable_coordinates", Bool, "Do without network coordinates: their endpoints refuse.")
        .default("false"),
    key("session_ttl_min", Duration, "Shortest TTL that a session may have; without one, 10s."),
    key("discovery_max_stale", Duration, "Oldest answer that discovery reads may give.")
        .later("stale reads"),
    key("use_streaming_backend", Bool, "Clients follow changes as a stream.")
        .default("true")
        .later("client agents"),
    key("rpc.enable_streaming", Bool, "Servers offer changes as a stream. True on servers.")
        .later("client agents"),
    key("cache.entry_fetch_rate", Float, "Fetches per second and cache entry.")
        .reloadable()
        .later("client agents"),
    key("cache.entry_fetch_max_burst", Int, "Burst of fetches per cache entry.")
        .default("2")
        .reloadable()
        .later("client agents"),
    key("protocol", Int, "Version of the protocol between agents.")
        .default("2")
        .flags(&["protocol"])
        .later("other protocol versions"),
    key("server_name", String, "Server name in TLS between agents.").later("TLS between agents"),
    key("server_rejoin_age_max", Duration, "How old the data of a returning server may be.")
        .default("168h")
        .later("membership"),
    key("experiments", StringList, "Experimental features to switch on.").later("experiments"),
    key("snapshot_agent.*", Any, "Settings of the Enterprise snapshot agent.")
        .later("the snapshot agent"),
    key("cloud.resource_id", String, "HashiCorp Cloud Platform: resource.").later("HCP"),
    key("cloud.client_id", String, "HashiCorp Cloud Platform: client.").later("HCP"),
    key("cloud.client_secret", crate::key::Kind::Secret, "HashiCorp Cloud Platform: secret.")
        .later("HCP"),
    key("cloud.hostname", String, "HashiCorp Cloud Platform: host name.").later("HCP"),
    key("cloud.auth_url", String, "HashiCorp Cloud Platform: address of the login.").later("HCP"),
    key("cloud.scada_address", String, "HashiCorp Cloud Platform: address of the broker.")
        .later("HCP"),
    key("license_path", String, "File with an Enterprise licence.").enterprise("license_path"),
    key("reporting.license.enabled", Bool, "Report the use of a licence.")
        .enterprise("reporting.license.enabled"),
    key("read_replica", Bool, "A server without a vote.")
        .flags(&["read-replica", "non-voting-server"])
        .enterprise("read_replica (or the deprecated non_voting_server)"),
    key("non_voting_server", Bool, "Old name of `read_replica`.")
        .enterprise("read_replica (or the deprecated non_voting_server)"),
    key("segment", String, "Network segment of this agent.")
        .flags(&["segment"])
        .enterprise("segment"),
    key("segments", crate::key::Kind::Blocks, "Network segments; `null` is the same as none.")
        .enterprise("segments"),
    key("audit.enabled", Bool, "Write down who asks for what: see docs/operations/audit.md.").default("false"),
    key("audit.rpc_enabled", Bool, "Write down requests between agents too.")
        .later("several servers"),
    key("audit.sink", Any, "Where the audit log goes: a block for each file."),
];
