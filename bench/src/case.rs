//! The list of benchmark cases, in execution order.

/// A benchmark case. Each case starts servers of one binary, applies load, verifies the results and
/// stops the servers.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Case {
    /// Time from process start to the first acknowledged write.
    Start,
    /// Memory and CPU usage of an idle server.
    Idle,
    /// KV writes and reads.
    Kv,
    /// A single sequential writer.
    SingleWriter,
    /// Write latency during Raft snapshots.
    Snapshots,
    /// KV transactions.
    Txn,
    /// Session creation and destruction.
    Session,
    /// Lock handover between two sessions.
    Lock,
    /// Write latency while many sessions expire.
    Expiry,
    /// Catalog registrations.
    Register,
    /// Service health reads.
    Health,
    /// Service health reads with many ACL tokens and policies.
    Tokens,
    /// DNS A and SRV queries.
    Dns,
    /// Blocking queries for one service.
    BlockingQueries,
    /// Establishing and syncing a peering.
    Peering,
    /// Requests between services, through their sidecars.
    SidecarCalls,
    /// Requests through a mesh gateway, and through a sidecar that checks HTTP intentions.
    Gateways,
    /// Requests through the tunnel of an outbound-only cluster, and the memory of idle sites.
    Tunnels,
    /// Calls through a tunnel beside downloads on a slow link, and its speed on a fast one.
    Links,
    /// Memory and update time with many xDS streams.
    Xds,
    /// Memory, idle CPU and start time with many proxies that have no agent.
    Dataplanes,
    /// Cost of reporting calls to a proxy, and the time until a failing path shows.
    Reporting,
    /// Cost of the reports of 5,000 proxies to their server.
    Reports,
    /// Cost of 3,000 removed hosts to a new connection and to a peering.
    Removals,
    /// Cost of single queries and writes with many instances.
    Growth,
    /// Cost of single queries and a restart with many keys.
    Keys,
    /// Cost of single queries and writes with many config entries.
    ConfigEntries,
    /// Cost of single writes and queries with many exported services.
    Exports,
    /// Fan-out of one change to many peers.
    Hub,
    /// Cost of one change of a large exported service.
    Deltas,
    /// Replacing every instance of a large exported service.
    Deploy,
    /// First sync of a service of 100,000 instances.
    Sync,
    /// The same sync at 1 Mbit/s.
    SlowSync,
    /// Fan-out of one change to 1,000 peers, for which partitions stand in.
    Peers,
    /// Memory and idle CPU of a hub with 1,000 peers in one group, and the cost of one more.
    Group,
    /// Cost of one change of a large service to a client agent, DNS and a proxy.
    Subscribers,
    /// Cost of one change on a client agent with many services.
    Local,
    /// Writes and reads on three servers and a client agent.
    Cluster,
    /// Time from killing the leader to the next acknowledged write.
    Failover,
    /// Write latency while three servers compare their state.
    Compare,
    /// Growth of the cost of small writes with the catalog.
    SmallWrites,
    /// Memory after many names have come and gone.
    Churn,
    /// Only the part of `Churn` that has Consul's client agent.
    ConsulChurn,
    /// Duration of `consul doctor` with many client agents.
    Doctor,
    /// Cost of `consul doctor` and `consul peering doctor` with many peers.
    DoctorPeers,
    /// Duration of previews with many peers, and the latency of config writes beside them.
    Preview,
    /// Duration of the quick start on six hosts.
    Setup,
    /// Cost of many idle client agents to a server.
    Connections,
    /// CPU time of three servers that serve Consul's client agents.
    ConsulClients,
    /// Memory of a server that holds the blocking queries of many synthetic Consul agents.
    ConsulQueries,
}

impl Case {
    pub const ALL: [Self; 50] = [
        Self::Start,
        Self::Idle,
        Self::Kv,
        Self::SingleWriter,
        Self::Snapshots,
        Self::Txn,
        Self::Session,
        Self::Lock,
        Self::Expiry,
        Self::Register,
        Self::Health,
        Self::Tokens,
        Self::Dns,
        Self::BlockingQueries,
        Self::Peering,
        Self::SidecarCalls,
        Self::Gateways,
        Self::Tunnels,
        Self::Links,
        Self::Xds,
        Self::Dataplanes,
        Self::Reporting,
        Self::Reports,
        Self::Removals,
        Self::Growth,
        Self::Keys,
        Self::ConfigEntries,
        Self::Exports,
        Self::Hub,
        Self::Deltas,
        Self::Deploy,
        Self::Sync,
        Self::SlowSync,
        Self::Peers,
        Self::Group,
        Self::Subscribers,
        Self::Local,
        Self::Cluster,
        Self::Failover,
        Self::Compare,
        Self::SmallWrites,
        Self::Churn,
        Self::ConsulChurn,
        Self::Doctor,
        Self::DoctorPeers,
        Self::Preview,
        Self::Setup,
        Self::Connections,
        Self::ConsulClients,
        Self::ConsulQueries,
    ];

    /// Returns `true` if the case runs a cluster of several agents.
    pub const fn needs_cluster(self) -> bool {
        matches!(
            self,
            Self::Cluster
                | Self::Reporting
                | Self::Removals
                | Self::Failover
                | Self::Compare
                | Self::SmallWrites
                | Self::Churn
                | Self::ConsulChurn
                | Self::Doctor
                | Self::Setup
                | Self::Links
                | Self::Connections
                | Self::Subscribers
                | Self::Local
                | Self::ConsulClients
        )
    }

    /// Returns `true` if the case replicates a large catalog, which the baseline server cannot do.
    pub const fn needs_large_import(self) -> bool {
        matches!(
            self,
            Self::Deltas
                | Self::Deploy
                | Self::Sync
                | Self::SlowSync
                | Self::Peers
                | Self::Group
                | Self::DoctorPeers
                | Self::Preview
        )
    }

    /// Returns the name used on the command line.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Start => "start",
            Self::Idle => "idle",
            Self::Kv => "kv",
            Self::SingleWriter => "lone",
            Self::Snapshots => "snapshots",
            Self::Txn => "txn",
            Self::Session => "session",
            Self::Lock => "lock",
            Self::Expiry => "expiry",
            Self::Register => "register",
            Self::Health => "health",
            Self::Tokens => "tokens",
            Self::Dns => "dns",
            Self::BlockingQueries => "readers",
            Self::Peering => "peering",
            Self::SidecarCalls => "calls",
            Self::Gateways => "gateways",
            Self::Tunnels => "tunnels",
            Self::Links => "links",
            Self::Xds => "xds",
            Self::Dataplanes => "dataplanes",
            Self::Reporting => "reporting",
            Self::Reports => "reports",
            Self::Removals => "removals",
            Self::Growth => "growth",
            Self::Keys => "keys",
            Self::ConfigEntries => "entries",
            Self::Exports => "exports",
            Self::Hub => "hub",
            Self::Deltas => "deltas",
            Self::Deploy => "deploy",
            Self::Sync => "sync",
            Self::SlowSync => "slow-sync",
            Self::Peers => "peers",
            Self::Group => "group",
            Self::Subscribers => "subscribers",
            Self::Local => "local",
            Self::Cluster => "cluster",
            Self::Failover => "failover",
            Self::Compare => "compare",
            Self::SmallWrites => "small-writes",
            Self::Churn => "churn",
            Self::ConsulChurn => "consul-churn",
            Self::Doctor => "doctor",
            Self::DoctorPeers => "doctor-peers",
            Self::Preview => "preview",
            Self::Setup => "setup",
            Self::Connections => "connections",
            Self::ConsulClients => "consul-clients",
            Self::ConsulQueries => "consul-queries",
        }
    }

    /// Looks up a case by name. The error lists the valid names.
    pub fn from_name(name: &str) -> Result<Self, String> {
        Self::ALL.into_iter().find(|case| case.name() == name).ok_or_else(|| {
            // Without `black_box`, the optimizer spends minutes trying to join this many constant
            // strings at compile time.
            let names = std::hint::black_box(&Self::ALL.map(Self::name)[..]).join(", ");
            format!("unknown case \"{name}\"; valid cases are {names}")
        })
    }
}
