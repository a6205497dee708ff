//! Server startup options.

use std::{
    collections::BTreeMap,
    net::{IpAddr, SocketAddr},
    path::PathBuf,
    sync::Arc,
    time::Duration,
};

use metrics::Metrics;
use model::{AutopilotConfig, Str, acl::AclSettings, connect::CaSettings, peering::PeeringEnabled};

use crate::{client_settings::AutoConfigOptions, links::ClusterLinks};

/// The way in which a server without a Raft log becomes part of a cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Bootstrap {
    /// The server forms a cluster of one, without looking for other servers.
    Alone,
    /// The server forms a cluster once this many servers without a log know each other.
    Expect(u32),
    /// The server waits for the leader of an existing cluster to add it.
    Join,
}

/// Options of one server, derived from the agent's configuration.
#[derive(Clone, Debug)]
pub struct ServerOptions {
    pub node_name: Str,
    /// The node's UUID.
    pub node_id: Str,
    /// Operator-defined node metadata.
    pub node_meta: BTreeMap<Str, Str>,
    pub locality: Option<model::catalog::Locality>,
    /// Lower-case name of the datacenter.
    pub datacenter: Str,
    /// The agent's partition. The server itself is always in the default partition; its node is
    /// additionally registered in the agent's partition.
    pub partition: Str,
    /// IP address at which other machines reach this server.
    pub advertise: IpAddr,
    /// The node's addresses in the catalog, by network and family: `lan`, `wan`, `lan_ipv4`, …
    pub tagged_addresses: BTreeMap<Str, Str>,
    /// `ports.server`: the port reported by `status/leader`.
    pub server_port: u16,
    /// `ports.grpc`, if enabled.
    pub grpc_port: Option<u16>,
    /// `ports.grpc_tls`, if enabled.
    pub grpc_tls_port: Option<u16>,
    /// Bound addresses of the plaintext and TLS gRPC listeners that accept peers.
    pub peering_listeners: Vec<SocketAddr>,
    /// This server's addresses on container networks, which other machines rarely reach.
    pub container_addresses: Vec<IpAddr>,
    /// Directory for the Raft log and snapshots; `None` keeps them in memory.
    pub data_dir: Option<PathBuf>,
    /// Larger of the size limits for KV values and transactions, in bytes.
    pub max_value_bytes: usize,
    /// `limits.kv_max_value_size`, in bytes. Applies to writes from other agents.
    pub kv_max_value_size: usize,
    /// `limits.max_write_cost`, in bytes. `None` admits every write.
    pub max_write_cost: Option<usize>,
    /// `session_ttl_min`: the minimum TTL of a session.
    pub session_ttl_min: Duration,
    /// Cluster UUID, if configured by the operator.
    pub cluster_id: Option<String>,
    /// Initial CA settings of a new cluster.
    pub ca: CaSettings,
    /// `true` if calls that match no intention are denied, also at the proxies of client agents.
    pub denies_calls_by_default: bool,
    pub acl: AclSettings,
    /// Initial autopilot configuration of a new cluster.
    pub autopilot: AutopilotConfig,
    pub peering: PeeringEnabled,
    /// Enables the service mesh CA, which peering requires.
    pub connect: bool,
    /// `performance.rpc_hold_timeout`: how long a read, an operation or a command waits for a
    /// leader.
    pub rpc_hold_timeout: Duration,
    /// Consul version with which this server is compatible, such as `1.22.0`. Clients parse it.
    pub version: &'static str,
    /// The agent's metrics registry, which the server also records to.
    pub metrics: Arc<Metrics>,
    pub links: ClusterLinks,
    pub bootstrap: Bootstrap,
    /// `performance.raft_multiplier`: the factor for Raft's heartbeat and election timers.
    pub raft_multiplier: u32,
    /// The rules for log compaction. A reload sends new ones.
    pub snapshot_schedule: raft::rt::channel::watch::Sender<raft::SnapshotSchedule>,
    /// Set by `auto_config.authorization.enabled`.
    pub auto_config: Option<Arc<AutoConfigOptions>>,
    /// Keeps this server from becoming a voter.
    pub read_replica: bool,
    /// Time after which a failed server, or the node of an absent agent, is removed.
    pub reconnect_timeout: Duration,
    /// `raft_max_apply_version`: a limit on the apply version that this server agrees to.
    pub max_apply_version: Option<u32>,
}

impl ServerOptions {
    /// Returns the WAN address, at which peers reach this machine.
    pub(crate) fn advertise_wan(&self) -> IpAddr {
        let tagged = self.tagged_addresses.get("wan");
        tagged.and_then(|wan| wan.parse().ok()).unwrap_or(self.advertise)
    }

    /// Returns this server's `ip:port` as reported by `status/leader`. An IPv6 address is enclosed
    /// in brackets.
    pub fn server_address(&self) -> String {
        SocketAddr::new(self.advertise, self.server_port).to_string()
    }
}
