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
const PEER_LABELS: &[&str] = &["peer_name", "peer_id", "partition"];

/// Definitions of all metrics, grouped by section. Excludes the Prometheus-only `process_*`
/// metrics.
pub const GROUPS: &[Group] = &[
    Group {
        title: "Requests",
        note: "DNS timers exclude the time spent waiting for recursors.",
        metrics: &[
            timer("api.http", "HTTP requests").with_labels(&["method", "path"]),
            counter("rpc.query", "Queries"),
            gauge("rpc.queries_blocking", "Blocking queries that are waiting"),
            counter("rpc.rate_limit.exceeded", "Requests over `limits.request_limits`")
                .with_labels(&["limit_type", "op", "mode"]),
            timer("dns.domain_query", "DNS queries in the agent's domains"),
            timer("dns.ptr_query", "Reverse DNS queries"),
        ],
    },
    Group {
        title: "Service lookups",
        note: "These count HTTP requests. Unlike in Consul, they have no `service` label.",
        metrics: &[
            counter("health.service.query", "Lookups at `/v1/health/service/`"),
            counter("health.service.not-found", "Service health lookups without a result"),
            counter("health.connect.query", "Lookups at `/v1/health/connect/`"),
            counter("health.connect.not-found", "Mesh health lookups without a result"),
            counter("health.ingress.query", "Lookups at `/v1/health/ingress/`"),
            counter("health.ingress.not-found", "Ingress lookups without a result"),
            counter("catalog.service.query", "Lookups at `/v1/catalog/service/`"),
            counter("catalog.service.not-found", "Service catalog lookups without a result"),
            counter("catalog.connect.query", "Lookups at `/v1/catalog/connect/`"),
            counter("catalog.connect.not-found", "Mesh catalog lookups without a result"),
        ],
    },
    Group {
        title: "Writes",
        note: "Each timer runs from the proposal of a command until it is applied.",
        metrics: &[
            timer("kvs.apply", "KV writes, deletions and lock operations"),
            timer("txn.apply", "Transactions that write"),
            timer("catalog.register", "Catalog registrations"),
            timer("catalog.deregister", "Catalog deregistrations"),
            timer("session.apply", "Creating or destroying a session"),
            timer("session_ttl.invalidate", "Expiring sessions"),
            timer("config_entry.apply", "Writing a config entry"),
            timer("config_entry.delete", "Deleting a config entry"),
            timer("leader.reapTombstones", "Removing the tombstones of deleted rows"),
            timer("acl.token.upsert", "Writing a token"),
            timer("acl.token.delete", "Deleting a token"),
            timer("acl.policy.upsert", "Writing a policy"),
            timer("acl.policy.delete", "Deleting a policy"),
            timer("acl.role.upsert", "Writing a role"),
            timer("acl.role.delete", "Deleting a role"),
            timer("acl.authmethod.upsert", "Writing an auth method"),
            timer("acl.authmethod.delete", "Deleting an auth method"),
            timer("acl.bindingrule.upsert", "Writing a binding rule"),
            timer("acl.bindingrule.delete", "Deleting a binding rule"),
            timer("acl.logout", "Logouts"),
        ],
    },
    Group {
        title: "Raft",
        note: "",
        metrics: &[
            counter("raft.apply", "Committed commands"),
            timer("raft.commitTime", "Time from proposing a command until it is applied"),
            timer("raft.leader.dispatchLog", "One append to the log, including its sync"),
            gauge("raft.applied_index", "Index of the last applied entry"),
            gauge("raft.last_index", "Same value as `raft.applied_index`"),
            gauge("raft.peers", "Servers in the Raft configuration"),
            counter("raft.state.candidate", "Incremented together with `raft.state.leader`"),
            counter("raft.state.leader", "Times that this server became the leader"),
            gauge("server.isLeader", "1 if this server is the leader, otherwise 0"),
            gauge("autopilot.healthy", "1 if this server is the leader, otherwise 0"),
            gauge("autopilot.failure_tolerance", "Voters that can fail without losing quorum"),
            gauge("members.servers", "Servers").with_labels(DC_LABELS),
            gauge("members.clients", "Client agents; always 0").with_labels(DC_LABELS),
        ],
    },
    Group {
        title: "State machine",
        note: "Each timer measures applying one command to the state store.",
        metrics: &[
            timer("raft.fsm.apply", "All commands"),
            timer("fsm.register", "Catalog registrations"),
            timer("fsm.deregister", "Catalog deregistrations"),
            timer("fsm.kvs", "KV commands").with_labels(OP_LABELS),
            timer("fsm.session", "Session commands").with_labels(OP_LABELS),
            timer("fsm.txn", "Transactions"),
            timer("fsm.coordinate.batch-update", "Coordinate updates"),
            timer("fsm.autopilot", "Autopilot configuration changes"),
            timer("fsm.tombstone", "Tombstone removal").with_labels(OP_LABELS),
            timer("fsm.acl.token", "Token commands").with_labels(OP_LABELS),
            timer("fsm.acl.policy", "Policy commands").with_labels(OP_LABELS),
            timer("fsm.acl.role", "Role commands").with_labels(OP_LABELS),
        ],
    },
    Group {
        title: "ACLs and sessions",
        note: "",
        metrics: &[
            timer("acl.ResolveToken", "Resolving a token that is not cached"),
            counter("acl.token.cache_hit", "Tokens found in the cache"),
            counter("acl.token.cache_miss", "Tokens not found in the cache"),
            timer("session.renew", "Session renewals"),
            gauge("session_ttl.active", "Sessions with a TTL"),
        ],
    },
    Group {
        title: "Stored objects",
        note: "Data imported from peers is not counted.",
        metrics: &[
            gauge("state.nodes", "Nodes").with_labels(DC_LABELS),
            gauge("state.services", "Distinct services").with_labels(DC_LABELS),
            gauge("state.service_instances", "Service instances").with_labels(DC_LABELS),
            gauge(
                "state.billable_service_instances",
                "Service instances that are billable in Consul",
            )
            .with_labels(DC_LABELS),
            gauge("state.connect_instances", "Mesh service instances").with_labels(DC_KIND_LABELS),
            gauge("state.checks", "Health checks").with_labels(DC_LABELS),
            gauge("state.kv_entries", "KV entries").with_labels(DC_LABELS),
            gauge("state.config_entries", "Config entries").with_labels(DC_KIND_LABELS),
            gauge("state.peerings", "Peerings").with_labels(DC_LABELS),
        ],
    },
    Group {
        title: "Peering",
        note: "The `partition` label is present only outside the default partition.",
        metrics: &[
            gauge("peering.healthy", "1 if the peering is `ACTIVE`, otherwise 0")
                .with_labels(PEER_LABELS),
            gauge("peering.exported_services", "Services exported to the peer")
                .with_labels(PEER_LABELS),
            gauge("peering.imported_services", "Services imported from the peer")
                .with_labels(PEER_LABELS),
            gauge("peering.reconnects", "Reconnections of the peering stream")
                .with_labels(PEER_LABELS),
            gauge("peering.seconds_since_proof", "Seconds since the last freshness proof, if any")
                .with_labels(PEER_LABELS),
        ],
    },
    Group {
        title: "Agent",
        note: "",
        metrics: &[
            gauge("version", "Always 1; the label is the compatible Consul version")
                .with_labels(&["version", "pre_release"]),
            gauge("runtime.alloc_bytes", "Resident memory"),
            gauge("runtime.sys_bytes", "Resident memory"),
            gauge("runtime.num_goroutines", "Live async tasks"),
            gauge("mesh.active-root-ca.expiry", "Seconds until the active CA root expires"),
            gauge(
                "mesh.active-signing-ca.expiry",
                "Same value as `mesh.active-root-ca.expiry`, because the root signs leaves \
                     directly",
            ),
            gauge("agent.tls.cert.expiry", "Seconds until the first TLS certificate expires"),
        ],
    },
];
