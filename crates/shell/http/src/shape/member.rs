//! JSON representation of a cluster member in `/v1/agent/members`.

use std::collections::BTreeMap;

use agent::Agent;
use model::{Node, release::COMPATIBLE_VERSION, tenancy::DEFAULT};
use serde::Serialize;

/// Serf status code for `alive`.
const ALIVE: u8 = 1;
/// Serf status code for `failed`.
const FAILED: u8 = 4;

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct Member {
    name: String,
    addr: String,
    port: u16,
    tags: BTreeMap<&'static str, String>,
    status: u8,
    protocol_min: u8,
    protocol_max: u8,
    protocol_cur: u8,
    delegate_min: u8,
    delegate_max: u8,
    delegate_cur: u8,
}

impl Member {
    /// Returns this agent as a member of the WAN pool, or `None` if WAN gossip is disabled.
    pub(crate) fn local_wan(agent: &Agent) -> Option<Self> {
        let config = agent.config();
        config.ports.serf_wan?;
        let address = config.cluster.serf_wan_advertise?;
        let lan = Self::local(agent);
        let mut tags = lan.tags;
        tags.remove("wan_join_port");
        let name = format!("{}.{}", lan.name, config.node.datacenter);
        Some(Self { name, addr: address.ip().to_string(), port: address.port(), tags, ..lan })
    }

    /// Returns this agent as a LAN member, always `alive`.
    pub(crate) fn local(agent: &Agent) -> Self {
        let config = agent.config();
        let address = config.cluster.serf_lan_advertise;
        Self {
            name: config.node.name.clone(),
            addr: address.ip().to_string(),
            port: address.port(),
            tags: member_tags(agent),
            status: ALIVE,
            ..Self::with_protocol_versions()
        }
    }

    /// Returns a `failed` member for an unreachable node. Its gossip port is unknown and reported
    /// as 0.
    pub(crate) fn failed(node: &Node) -> Self {
        let version = node.meta.get("consul-version").map(|version| format!("{version}:"));
        let mut tags: BTreeMap<&'static str, String> = [
            ("build", version.unwrap_or_default()),
            ("dc", node.datacenter.to_string()),
            ("id", node.id.to_string()),
            ("role", "node".to_owned()),
            ("segment", String::new()),
        ]
        .into_iter()
        .collect();
        if &*node.partition != DEFAULT {
            tags.insert("ap", node.partition.to_string());
        }
        let (name, addr) = (node.node.to_string(), node.address.to_string());
        Self { name, addr, tags, ..Self::with_protocol_versions() }
    }

    /// Returns a template member with the protocol versions set, status `failed`, and all other
    /// fields empty.
    fn with_protocol_versions() -> Self {
        Self {
            name: String::new(),
            addr: String::new(),
            port: 0,
            tags: BTreeMap::new(),
            status: FAILED,
            protocol_min: 1,
            protocol_max: 5,
            protocol_cur: 2,
            delegate_min: 2,
            delegate_max: 5,
            delegate_cur: 4,
        }
    }
}

fn member_tags(agent: &Agent) -> BTreeMap<&'static str, String> {
    let (config, node) = (agent.config(), agent.local().node());
    let ports = &agent.startup_config().ports;
    let mut tags: BTreeMap<&'static str, String> = [
        ("acls", "0".to_owned()),
        ("build", format!("{COMPATIBLE_VERSION}:")),
        ("dc", node.datacenter.to_string()),
        ("ft_fs", "1".to_owned()),
        ("ft_si", "1".to_owned()),
        ("id", node.id.to_string()),
        ("port", ports.server.to_string()),
        ("raft_vsn", "3".to_owned()),
        ("role", "consul".to_owned()),
        ("segment", String::new()),
        ("vsn", "2".to_owned()),
        ("vsn_max", "3".to_owned()),
        ("vsn_min", "2".to_owned()),
    ]
    .into_iter()
    .collect();
    let ports = [
        ("grpc_port", ports.grpc),
        ("grpc_tls_port", ports.grpc_tls),
        ("wan_join_port", config.ports.serf_wan),
    ];
    for (tag, port) in ports {
        if let Some(port) = port {
            tags.insert(tag, port.to_string());
        }
    }
    if config.node.partition != DEFAULT {
        tags.insert("ap", config.node.partition.clone());
    }
    if config.can_self_elect() {
        tags.insert("bootstrap", "1".to_owned());
    }
    tags
}
