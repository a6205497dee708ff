//! JSON representation of a cluster member in `/v1/agent/members`.

use std::collections::BTreeMap;

use agent::Agent;
use model::{
    Node, Str,
    member::{self, MemberStatus},
    tenancy::DEFAULT,
};
use serde::Serialize;

/// Minimum, maximum and current version of the memberlist protocol, then of Serf's.
const PROTOCOL_VERSIONS: [u8; 6] = [1, 5, 2, 2, 5, 4];

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct Member {
    name: String,
    addr: String,
    port: u16,
    tags: BTreeMap<Str, Str>,
    status: u8,
    protocol_min: u8,
    protocol_max: u8,
    protocol_cur: u8,
    delegate_min: u8,
    delegate_max: u8,
    delegate_cur: u8,
}

impl From<&member::Member> for Member {
    fn from(member: &member::Member) -> Self {
        Self {
            name: member.name.to_string(),
            addr: member.address.ip().to_string(),
            port: member.address.port(),
            tags: member.tags.clone(),
            ..Self::new(member.status, member.versions)
        }
    }
}

impl Member {
    /// Returns this agent as a member of the WAN pool, or `None` on a client agent or if the WAN
    /// port is disabled.
    pub(crate) fn local_wan(agent: &Agent) -> Option<Self> {
        let config = agent.startup_config();
        let address = config.cluster.serf_wan_advertise.filter(|_| config.server)?;
        let lan = Self::local(agent)?;
        let mut tags = lan.tags;
        tags.remove("wan_join_port");
        let name = format!("{}.{}", lan.name, config.node.datacenter);
        Some(Self { name, addr: address.ip().to_string(), port: address.port(), tags, ..lan })
    }

    pub(crate) fn local(agent: &Agent) -> Option<Self> {
        agent.pool().local_member().map(|member| Self::from(&*member))
    }

    /// Returns a `failed` member for a node that gossip does not know. Its port is reported as 0.
    pub(crate) fn failed(node: &Node) -> Self {
        let version = node.meta.get("consul-version").map(|version| format!("{version}:"));
        let tags = [
            ("build", version.as_deref().unwrap_or_default()),
            ("dc", &node.datacenter),
            ("id", &node.id),
            ("role", member::CLIENT_ROLE),
            ("segment", ""),
        ];
        let partition = Some(("ap", &*node.partition)).filter(|(_, name)| *name != DEFAULT);
        let tags = tags.into_iter().chain(partition);
        Self {
            name: node.node.to_string(),
            addr: node.address.to_string(),
            tags: tags.map(|(name, value)| (name.into(), value.into())).collect(),
            ..Self::new(MemberStatus::Failed, PROTOCOL_VERSIONS)
        }
    }

    /// Returns a member without name, address and tags.
    fn new(status: MemberStatus, versions: [u8; 6]) -> Self {
        let [protocol_min, protocol_max, protocol_cur, delegate_min, delegate_max, delegate_cur] =
            versions;
        Self {
            name: String::new(),
            addr: String::new(),
            port: 0,
            tags: BTreeMap::new(),
            status: status as u8,
            protocol_min,
            protocol_max,
            protocol_cur,
            delegate_min,
            delegate_max,
            delegate_cur,
        }
    }
}
