//! The options with which a server is started.

use std::{
    collections::BTreeMap,
    net::{IpAddr, SocketAddr},
    path::PathBuf,
    sync::Arc,
    time::Duration,
};

use metrics::Metrics;
use model::{AutopilotConfig, Str, acl::AclSettings, connect::CaSettings, peering::PeeringSwitch};

/// The options of one server. The agent makes them from its configuration.
#[derive(Clone, Debug)]
pub struct ServerOptions {
    /// The node's name.
    pub node_name: Str,
    /// The node's UUID.
    pub node_id: Str,
    /// The operator's metadata for the node.
    pub node_meta: BTreeMap<Str, Str>,
    /// Lower-case name of the datacenter.
    pub datacenter: Str,
    /// The agent's partition. The server itself is always in the default one; if the agent's is
    /// another, its node is there too.
    pub partition: Str,
    /// The address at which other machines reach this one.
    pub advertise: IpAddr,
    /// The node's addresses in the catalog, by network and family: `lan`, `wan`, `lan_ipv4`, …
    pub tagged_addresses: BTreeMap<Str, Str>,
    /// `ports.server`: the port in `status/leader`.
    pub server_port: u16,
    /// `ports.grpc`, when it is on.
    pub grpc_port: Option<u16>,
    /// `ports.grpc_tls`, when it is on.
    pub grpc_tls_port: Option<u16>,
    /// The sockets on which peers are accepted, on either port for gRPC.
    pub peering_listeners: Vec<SocketAddr>,
    /// Where the log and the snapshots live; `None` keeps them in memory.
    pub data_dir: Option<PathBuf>,
    /// Length of the longest value of a key, or of the longest transaction if that is longer, in
    /// bytes.
    pub max_value_bytes: usize,
    /// `session_ttl_min`: the shortest time to live that a session may have.
    pub session_ttl_min: Duration,
    /// The cluster's UUID, if the operator has chosen it.
    pub cluster_id: Option<String>,
    /// The CA's settings for a new cluster.
    pub ca: CaSettings,
    /// Access control.
    pub acl: AclSettings,
    /// The settings of autopilot for a new cluster.
    pub autopilot: AutopilotConfig,
    /// Whether peering is on.
    pub peering: PeeringSwitch,
    /// Whether there is a CA for the service mesh. Peering needs it.
    pub connect: bool,
    /// `performance.rpc_hold_timeout`: how long a read, an operation or a command waits for a
    /// leader.
    pub hold: Duration,
    /// The official release with which we are compatible, such as `1.22.0`, because clients parse
    /// it.
    pub version: &'static str,
    /// The agent's registry, in which the server records its own series.
    pub metrics: Arc<Metrics>,
}

impl ServerOptions {
    /// The address at which other networks, and with them peers, reach this machine.
    pub(crate) fn advertise_wan(&self) -> IpAddr {
        let tagged = self.tagged_addresses.get("wan");
        tagged.and_then(|wan| wan.parse().ok()).unwrap_or(self.advertise)
    }

    /// This server's `ip:port` as in `status/leader`, with brackets around IPv6.
    pub fn server_address(&self) -> String {
        SocketAddr::new(self.advertise, self.server_port).to_string()
    }
}
