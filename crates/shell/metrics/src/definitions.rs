//! Definitions of the metrics that an agent emits, from which `docs/reference/metrics.md` is
//! generated.
//!
//! Code that emits a metric uses a literal name instead of this list. An HTTP API test checks that
//! the list matches the metrics of running agents.

/// The type of a metric, which determines how its values are aggregated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MetricType {
    /// A count of events.
    Counter,
    /// A distribution of durations, in milliseconds.
    Timer,
    /// A value computed when the metrics are read.
    Gauge,
}

/// Documentation of one metric.
#[derive(Clone, Copy, Debug)]
pub struct Definition {
    /// Metric name, without the configured prefix or the host name.
    pub name: &'static str,
    pub kind: MetricType,
    /// Names of all labels that the metric's series can have.
    pub labels: &'static [&'static str],
    /// Description of the metric, as one line of Markdown.
    pub description: &'static str,
}

/// A group of related metrics, rendered as one section of the reference page.
#[derive(Clone, Copy, Debug)]
pub struct Group {
    /// Heading of the section.
    pub title: &'static str,
    /// Markdown note about the whole group; may be empty.
    pub note: &'static str,
    /// Metrics listed in this section.
    pub metrics: &'static [Definition],
}

impl Definition {
    const fn with_labels(self, labels: &'static [&'static str]) -> Self {
        Self { labels, ..self }
    }
}

const fn counter(name: &'static str, description: &'static str) -> Definition {
    Definition { name, kind: MetricType::Counter, labels: &[], description }
}

const fn timer(name: &'static str, description: &'static str) -> Definition {
    Definition { kind: MetricType::Timer, ..counter(name, description) }
}

const fn gauge(name: &'static str, description: &'static str) -> Definition {
    Definition { kind: MetricType::Gauge, ..counter(name, description) }
}

const OP_LABELS: &[&str] = &["op"];
const DC_LABELS: &[&str] = &["datacenter"];
const DC_KIND_LABELS: &[&str] = &["datacenter", "kind"];
const USAGE_LABELS: &[&str] = &["peer_name", "service", "partition", "namespace"];
const PEER_LABELS: &[&str] = &["peer_name", "peer_id", "partition"];

/// Definitions of all metrics, grouped by section. Excludes the Prometheus-only `process_*`
/// metrics.
pub const GROUPS: &[Group] = &[
    Group {
        title: "Requests",
        note: "The DNS timers exclude the time spent waiting for upstream DNS servers \
               (`recursors`).",
        metrics: &[
            timer("api.http", "Time to handle an HTTP request").with_labels(&["method", "path"]),
            counter("rpc.query", "Number of read requests that the server has received"),
            counter("rpc.request", "Number of RPC requests from other agents, excluding Raft"),
            counter("rpc.request_error", "Number of RPC requests that the server could not accept"),
            counter("rpc.unknown_method", "Number of calls from Consul's agents to a method that is not served"),
            timer("rpc.consistentRead", "Time to confirm the leader for a consistent read"),
            counter("client.rpc.failed", "Number of RPC requests that a server did not answer"),
            counter("client.rpc", "Number of requests for which a client agent needed a server"),
            counter("client.rpc.exceeded", "Number of requests that exceeded `limits.rpc_rate`"),
            counter("client.rpc.delta", "Number of deltas that a client agent applied to a result"),
            counter("client.rpc.delta_mismatch", "Number of deltas that failed verification, so that the whole result was read"),
            gauge("rpc.queries_blocking", "Number of blocking queries in progress"),
            counter(
                "rpc.rate_limit.exceeded",
                "Number of requests that exceeded a rate limit in `limits.request_limits`",
            )
            .with_labels(&["limit_type", "op", "mode"]),
            timer(
                "dns.domain_query",
                "Time to handle a DNS query for a name in `domain` or `alt_domain`",
            ),
            timer("dns.ptr_query", "Time to handle a reverse DNS query"),
        ],
    },
    Group {
        title: "Envoy",
        note: "Every agent reports the xDS streams that it serves itself.",
        metrics: &[
            gauge("xds.server.streams", "Number of open xDS streams").with_labels(&["version"]),
            gauge(
                "xds.server.streamsUnauthenticated",
                "Number of open xDS streams without an ACL token; all of them if ACLs are disabled",
            ),
            gauge(
                "xds.server.idealStreamsMax",
                "Number of proxies without an agent above which a server moves some to others; 0 if balancing is disabled",
            ),
            counter("xds.server.streamDrained", "xDS streams that a server ended to balance load"),
            timer(
                "xds.server.streamStart",
                "Time from the opening of an xDS stream until its configuration is complete",
            ),
        ],
    },
    Group {
        title: "Service lookups",
        note: "These metrics count service lookups made through the HTTP API. Unlike in Consul, \
               they have no `service` label.",
        metrics: &[
            counter("health.service.query", "Number of requests to `/v1/health/service/`"),
            counter(
                "health.service.not-found",
                "Number of requests to `/v1/health/service/` that returned no results",
            ),
            counter("health.connect.query", "Number of requests to `/v1/health/connect/`"),
            counter(
                "health.connect.not-found",
                "Number of requests to `/v1/health/connect/` that returned no results",
            ),
            counter("health.ingress.query", "Number of requests to `/v1/health/ingress/`"),
            counter(
                "health.ingress.not-found",
                "Number of requests to `/v1/health/ingress/` that returned no results",
            ),
            counter("catalog.service.query", "Number of requests to `/v1/catalog/service/`"),
            counter(
                "catalog.service.not-found",
                "Number of requests to `/v1/catalog/service/` that returned no results",
            ),
            counter("catalog.connect.query", "Number of requests to `/v1/catalog/connect/`"),
            counter(
                "catalog.connect.not-found",
                "Number of requests to `/v1/catalog/connect/` that returned no results",
            ),
        ],
    },
    Group {
        title: "Writes",
        note: "Each timer measures the time from submitting a write to Raft until the write is \
               applied to the state store.",
        metrics: &[
            timer("kvs.apply", "Time to complete a KV write, delete or lock operation"),
            timer("txn.apply", "Time to complete a transaction that contains writes"),
            timer("catalog.register", "Time to complete a catalog registration"),
            timer("catalog.deregister", "Time to complete a catalog deregistration"),
            timer("session.apply", "Time to create or destroy a session"),
            timer("session_ttl.invalidate", "Time to invalidate sessions whose TTL has expired"),
            timer("config_entry.apply", "Time to create or update a configuration entry"),
            timer("config_entry.delete", "Time to delete a configuration entry"),
            timer(
                "leader.reapTombstones",
                "Time to garbage-collect tombstones, the markers that deleted entries leave in \
                 the state store",
            ),
            timer("acl.token.upsert", "Time to create or update an ACL token"),
            timer("acl.token.delete", "Time to delete an ACL token"),
            timer("acl.policy.upsert", "Time to create or update an ACL policy"),
            timer("acl.policy.delete", "Time to delete an ACL policy"),
            timer("acl.role.upsert", "Time to create or update an ACL role"),
            timer("acl.role.delete", "Time to delete an ACL role"),
            timer("acl.authmethod.upsert", "Time to create or update an ACL auth method"),
            timer("acl.authmethod.delete", "Time to delete an ACL auth method"),
            timer("acl.bindingrule.upsert", "Time to create or update an ACL binding rule"),
            timer("acl.bindingrule.delete", "Time to delete an ACL binding rule"),
            timer("acl.logout", "Time to complete an ACL logout"),
        ],
    },
    Group {
        title: "Raft",
        note: "",
        metrics: &[
            counter("raft.apply", "Number of commands committed to the Raft log"),
            timer("raft.commitTime", "Time from submitting a command to Raft until it is applied"),
            timer(
                "raft.leader.dispatchLog",
                "Time to append entries to the Raft log and sync them to disk",
            ),
            gauge("raft.applied_index", "Index of the last applied Raft log entry"),
            gauge("raft.last_index", "Index of the last entry in the Raft log"),
            gauge("raft.peers", "Number of servers in the Raft configuration"),
            counter("raft.state.candidate", "Incremented together with `raft.state.leader`"),
            counter("raft.state.leader", "Number of times that this server has become the leader"),
            counter("raft.state.follower", "Number of times that this server has lost leadership"),
            timer(
                "raft.leader.lastContact",
                "Age of each voter's state, sampled by the leader twice a second",
            ),
            gauge("server.isLeader", "1 if this server is the leader, otherwise 0"),
            gauge(
                "autopilot.healthy",
                "1 if all servers are healthy, otherwise 0; a follower reports it only while there is no leader",
            ),
            gauge(
                "autopilot.failure_tolerance",
                "Number of voting servers that can fail without loss of quorum",
            ),
            gauge("members.servers", "Number of server agents").with_labels(DC_LABELS),
            gauge("members.clients", "Number of client agents").with_labels(DC_LABELS),
        ],
    },
    Group {
        title: "Gossip",
        note: "",
        metrics: &[
            counter("memberlist.udp.sent", "Bytes of gossip sent over UDP"),
            counter("memberlist.udp.received", "Bytes of gossip received over UDP"),
            counter("memberlist.tcp.sent", "Bytes of gossip sent over TCP"),
            counter("memberlist.tcp.accept", "Number of accepted gossip connections"),
            counter("memberlist.tcp.connect", "Number of opened gossip connections"),
            counter("memberlist.msg.alive", "Number of announcements that were news"),
            counter("memberlist.msg.suspect", "Number of times that a member became suspect"),
            counter("memberlist.msg.dead", "Number of times that a member failed or left"),
            counter(
                "memberlist.degraded.probe",
                "Number of probes made while this agent considered itself slow",
            ),
            counter(
                "memberlist.degraded.timeout",
                "Number of members declared failed without enough confirmations",
            ),
            counter("serf.member.join", "Number of members that joined or returned"),
            counter("serf.member.update", "Number of changes to a member's tags or address"),
            counter("serf.member.failed", "Number of members that failed"),
            counter("serf.member.left", "Number of members that left"),
            counter(
                "serf.member.flap",
                "Number of members that returned within a minute of failing",
            ),
            counter("serf.events", "Number of user events received"),
            counter("serf.queries", "Number of gossip queries received"),
            counter("serf.coordinate.rejected", "Number of invalid network coordinates received"),
            timer("memberlist.pushPullNode", "Time to exchange state with another member"),
            gauge(
                "memberlist.health.score",
                "Slowness of this agent's gossip, from 0 (healthy) to 7",
            ),
            gauge("serf.queue.Intent", "Number of join and leave intents that await broadcasting"),
            gauge("serf.queue.Event", "Number of user events that await broadcasting"),
            gauge("serf.queue.Query", "Number of gossip queries that await broadcasting"),
        ],
    },
    Group {
        title: "State machine",
        note: "Each timer measures the time to apply one committed Raft command to the state \
               store.",
        metrics: &[
            timer("raft.fsm.apply", "Time to apply a command of any type"),
            timer("fsm.register", "Time to apply a catalog registration"),
            timer("fsm.deregister", "Time to apply a catalog deregistration"),
            timer("fsm.kvs", "Time to apply a KV operation").with_labels(OP_LABELS),
            timer("fsm.session", "Time to apply a session operation").with_labels(OP_LABELS),
            timer("fsm.txn", "Time to apply a transaction"),
            timer(
                "fsm.coordinate.batch-update",
                "Time to apply a batch of network coordinate updates",
            ),
            timer("fsm.autopilot", "Time to apply an Autopilot configuration change"),
            timer("fsm.tombstone", "Time to apply a tombstone garbage collection")
                .with_labels(OP_LABELS),
            timer("fsm.acl.token", "Time to apply an ACL token operation").with_labels(OP_LABELS),
            timer("fsm.acl.policy", "Time to apply an ACL policy operation").with_labels(OP_LABELS),
            timer("fsm.acl.role", "Time to apply an ACL role operation").with_labels(OP_LABELS),
        ],
    },
    Group {
        title: "ACLs and sessions",
        note: "",
        metrics: &[
            timer("acl.ResolveToken", "Time to resolve an ACL token that is not cached"),
            counter("acl.token.cache_hit", "Number of ACL token cache hits"),
            counter("acl.token.cache_miss", "Number of ACL token cache misses"),
            timer("session.renew", "Time to renew a session"),
            gauge("session_ttl.active", "Number of active sessions that have a TTL"),
        ],
    },
    Group {
        title: "Stored objects",
        note: "These gauges exclude data imported from peer clusters.",
        metrics: &[
            gauge("state.nodes", "Number of registered nodes").with_labels(DC_LABELS),
            gauge("state.services", "Number of unique services").with_labels(DC_LABELS),
            gauge("state.service_instances", "Number of service instances").with_labels(DC_LABELS),
            gauge(
                "state.billable_service_instances",
                "Number of service instances, excluding proxies, gateways and the `consul` \
                 service",
            )
            .with_labels(DC_LABELS),
            gauge("state.connect_instances", "Number of service mesh instances of each kind")
                .with_labels(DC_KIND_LABELS),
            gauge("state.checks", "Number of health checks").with_labels(DC_LABELS),
            gauge("state.kv_entries", "Number of KV entries").with_labels(DC_LABELS),
            gauge("state.config_entries", "Number of configuration entries of each kind")
                .with_labels(DC_KIND_LABELS),
            gauge("state.peerings", "Number of cluster peerings").with_labels(DC_LABELS),
        ],
    },
    Group {
        title: "Peering",
        note: "The `partition` label is omitted for peerings in the default admin partition.",
        metrics: &[
            gauge("peering.healthy", "1 if the peering is `ACTIVE`, otherwise 0")
                .with_labels(PEER_LABELS),
            gauge("peering.exported_services", "Number of services exported to the peer")
                .with_labels(PEER_LABELS),
            gauge("peering.imported_services", "Number of services imported from the peer")
                .with_labels(PEER_LABELS),
            gauge("peering.imported_instances", "Number of instances imported from the peer").with_labels(PEER_LABELS),
            gauge("peering.imported_bytes", "Size of the data imported from the peer").with_labels(PEER_LABELS),
            gauge("peering.quota.max_instances", "The peering's instance limit, if it has one").with_labels(PEER_LABELS),
            gauge("peering.quota.max_bytes", "The peering's size limit").with_labels(PEER_LABELS),
            gauge("peering.quota.used_percent", "Usage of the fuller of those two limits").with_labels(PEER_LABELS),
            gauge("peering.quota.rejected_services", "Number of services that exceed a quota").with_labels(PEER_LABELS),
            gauge("peering.quota.throttled", "1 while the rate limit delays imports, otherwise 0").with_labels(PEER_LABELS),
            gauge("peering.quota.total_used_percent", "Usage of the fuller total import limit, or 0 if none is set"),
            gauge("peering.pending", "1 if the peering is `PENDING` because the peer has not used its token, otherwise 0").with_labels(PEER_LABELS),
            gauge("peering.tunnel_up", "1 if a healthy mesh gateway holds a tunnel, otherwise 0. Reported only for a peering with tunnels.").with_labels(PEER_LABELS),
            gauge("peering.suspended", "1 if either side has [suspended](../peering/terms.md) the peering, otherwise 0. Reported only while a side has a suspension or an end date.").with_labels(PEER_LABELS),
            gauge("peering.seconds_until_end", "Seconds until the earlier of both sides' end dates, if there is one").with_labels(PEER_LABELS),
            counter("peering.deltas_received", "Number of deltas received from all peers"),
            counter("peering.repairs", "Number of times that an imported service differed from the peer's digest and had to be repaired"),
            gauge("peering.reconnects", "Number of times that the peering stream has reconnected")
                .with_labels(PEER_LABELS),
            gauge(
                "peering.seconds_since_proof",
                "Seconds since the peer last confirmed that the imported data is current by \
                 sending a [proof](../diagnosis/peering.md#freshness). A leader that has received \
                 none reports how long it has waited. Not reported for a connected Consul peer.",
            )
            .with_labels(PEER_LABELS),
        ],
    },
    Group {
        title: "Usage by peers",
        note: "The agent of the destination's proxy reports these \
               [running totals](../peering/limits.md#measure-usage). The labels `partition` and \
               `namespace` are omitted for `default`.",
        metrics: &[
            gauge("peering.usage.calls", "Number of the peer's HTTP requests or TCP connections")
                .with_labels(USAGE_LABELS),
            gauge("peering.usage.received_bytes", "Bytes of bodies or TCP data from the peer")
                .with_labels(USAGE_LABELS),
            gauge("peering.usage.sent_bytes", "Bytes of bodies or TCP data to the peer")
                .with_labels(USAGE_LABELS),
        ],
    },
    Group {
        title: "Diagnosis",
        note: "These gauges cover the conditions that \
               [`consul doctor`](../diagnosis/cluster.md) reports.",
        metrics: &[
            gauge(
                "doctor.findings",
                "Number of findings with this code that the agent has about itself. The leader \
                 also counts those about the mesh CA and the stored tokens.",
            )
            .with_labels(&["code"]),
            gauge(
                "raft.replication.lag",
                "Age of each server's state in milliseconds; reported only by the leader",
            )
            .with_labels(&["server"]),
            gauge(
                "raft.comparison.different",
                "1 for each table in which a server's state differs from the other servers; 0, \
                 without labels, if there is none",
            )
            .with_labels(&["server", "table"]),
            gauge(
                "raft.comparison.repaired",
                "1 for each table in which this server's state differed before its repair, until \
                 the copy of that state is deleted; 0, without labels, if there is none",
            )
            .with_labels(&["server", "table"]),
            gauge(
                "raft.comparison.age",
                "Seconds since a comparison of the state last covered every server, or since this \
                 server started; not reported by a single server",
            ),
            gauge(
                "agent.sync.blocked",
                "1 for each service or check that the agent cannot write to the catalog; 0, without \
                 labels, if there is none",
            )
            .with_labels(&["kind", "id"]),
            gauge("agent.disk.available_bytes", "Free space on the file system of `data_dir`"),
            gauge("agent.disk.total_bytes", "Size of the file system of `data_dir`"),
            gauge("backup.age", "Seconds since this server's newest verified scheduled backup"),
            gauge("agent.clock", "The agent's system clock, in seconds since the Unix epoch"),
            gauge("agent.gossip_keys", "Number of installed gossip keys"),
            gauge("agent.release", "Always 1. The label holds Proconsul's version and commit.")
                .with_labels(&["release"]),
        ],
    },
    Group {
        title: "Agent",
        note: "",
        metrics: &[
            gauge(
                "version",
                "Always 1. The `version` label holds the Consul version that this agent is \
                 compatible with.",
            )
            .with_labels(&["version", "pre_release"]),
            gauge("runtime.alloc_bytes", "Resident memory of the agent process, in bytes"),
            gauge("runtime.sys_bytes", "Same value as `runtime.alloc_bytes`"),
            gauge("cache.entries", "Number of entries in each [cache](../operations/sizing.md#caches)")
                .with_labels(&["cache"]),
            gauge("cache.bytes", "Estimated memory of each cache, in bytes").with_labels(&["cache"]),
            gauge(
                "runtime.num_goroutines",
                "Number of active asynchronous tasks, the equivalent of goroutines in Consul",
            ),
            gauge(
                "mesh.active-root-ca.expiry",
                "Seconds until the active root CA certificate expires",
            ),
            gauge(
                "mesh.active-signing-ca.expiry",
                "Seconds until the certificate that signs leaf certificates expires: the \
                 intermediate with Vault, and otherwise the root",
            ),
            gauge(
                "agent.tls.cert.expiry",
                "Seconds until the agent's TLS certificate expires. If several certificates are \
                 configured, the gauge reports the earliest expiry.",
            ),
        ],
    },
Group {
title: "Host",
note: "Requires `telemetry.enable_host_metrics`. Percentages are whole numbers.",
metrics: &[
gauge("host.cpu.total", "Percentage of time not idle").with_labels(&["cpu"]),
gauge("host.cpu.user", "Percentage of time in user mode").with_labels(&["cpu"]),
gauge("host.cpu.system", "Percentage of time in the kernel").with_labels(&["cpu"]),
gauge("host.cpu.idle", "Percentage of time idle").with_labels(&["cpu"]),
gauge("host.cpu.iowait", "Percentage of time waiting for I/O").with_labels(&["cpu"]),
gauge("host.memory.total", "Physical memory, in bytes"),
gauge("host.memory.available", "Memory that programs can still use, in bytes"),
gauge("host.memory.free", "Unused memory, in bytes"),
gauge("host.memory.used", "Used memory without caches, in bytes"),
gauge("host.memory.used_percent", "Percentage of memory used"),
gauge("host.disk.size", "Size of the volume of `data_dir`, in bytes").with_labels(&["path"]),
gauge("host.disk.used", "Used space, in bytes").with_labels(&["path"]),
gauge("host.disk.available", "Available space, in bytes").with_labels(&["path"]),
gauge("host.disk.used_percent", "Percentage of space used").with_labels(&["path"]),
gauge("host.disk.inodes_percent", "Percentage of inodes used").with_labels(&["path"]),
gauge("host.uptime", "Seconds since the host started"),
],
},
];
