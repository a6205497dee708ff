//! The facts about a Consul cluster, in the forms of its HTTP API.

use std::collections::{BTreeMap, BTreeSet};

use config::{AgentConfig, Warning};
use consul_format::export::ConsulVersion;
use model::{Timestamp, catalog::SERF_HEALTH};
use serde::Deserialize;
use state::{Restored, table_view::Tables};

use super::vault::VaultTrial;
use crate::report::Finding;

/// Everything that the check has read. An error is the reason why a part could not be read.
#[derive(Debug)]
pub struct Facts {
    pub now: Timestamp,
    /// Datacenters that the servers can reach, their own first.
    pub datacenters: Vec<String>,
    pub servers: Vec<ConsulServer>,
    /// Autopilot's verdict on each server, by name.
    pub health: Result<BTreeMap<String, bool>, String>,
    /// Gossip members that the token may read.
    pub members: Vec<ConsulMember>,
    /// Settings of each agent that was asked.
    pub settings: Vec<Result<RuntimeSettings, String>>,
    /// One server's configuration files as this release reads them, if any were given.
    pub files: Option<Result<(AgentConfig, Vec<Warning>), String>>,
    /// Defects of the certificates and keys that `files` names.
    pub certificate_problems: Result<Vec<String>, String>,
    /// `true` if the `raft` directory of the server that `files` describes was seen on another
    /// mount than its parent directory.
    pub is_raft_mounted: bool,
    pub restored: Restored,
    /// The catalog's nodes as the API returns them, with the `Locality` that a snapshot lacks.
    pub nodes: Vec<model::Node>,
    pub state_bytes: u64,
    /// `false` if the restored CA has a key with which this release cannot sign.
    pub is_ca_usable: bool,
    pub vault: VaultTrial,
}

/// A server of `/v1/operator/raft/configuration`.
#[derive(Clone, Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct ConsulServer {
    pub node: String,
    pub voter: bool,
}

/// A member of `/v1/agent/members`.
#[derive(Clone, Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct ConsulMember {
    pub name: String,
    pub status: u8,
    pub tags: BTreeMap<String, String>,
}

/// The `DebugConfig` of `/v1/agent/self`. Only fields that some release lacks have defaults, so
/// that a missing setting is never taken for a harmless one.
#[derive(Clone, Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct RuntimeSettings {
    pub(super) node_name: String,
    pub(super) datacenter: String,
    pub(super) primary_datacenter: String,
    pub(super) dev_mode: bool,
    pub(super) leave_on_term: bool,
    pub(super) peering_enabled: bool,
    #[serde(rename = "ACLsEnabled")]
    pub(super) acls_enabled: bool,
    #[serde(rename = "ACLResolverSettings")]
    acl: AclSettings,
    #[serde(default)]
    pub(super) default_intention_policy: String,
    #[serde(rename = "KVMaxValueSize")]
    pub(super) kv_max_value_size: Option<u64>,
}

#[derive(Clone, Debug, Deserialize)]
struct AclSettings {
    #[serde(rename = "ACLDefaultPolicy")]
    default_policy: String,
}

impl RuntimeSettings {
    /// Returns `true` if Consul admits the calls that match no intention.
    pub(super) fn allows_by_default(&self) -> bool {
        match &*self.default_intention_policy {
            "" => !self.acls_enabled || self.acl.default_policy != "deny",
            policy => policy != "deny",
        }
    }
}

impl ConsulMember {
    pub(super) const fn has_left(&self) -> bool {
        self.status == 3
    }

    pub(super) fn build(&self) -> &str {
        self.tags.get("build").map_or("", |build| build)
    }

    pub(super) fn version(&self) -> Option<ConsulVersion> {
        ConsulVersion::parse_any(self.build())
    }
}

impl Facts {
    pub(super) const fn tables(&self) -> Tables<'_> {
        Tables::of(&self.restored.store)
    }

    pub(super) fn is_server(&self, node: &str) -> bool {
        self.servers.iter().any(|server| server.node.eq_ignore_ascii_case(node))
    }

    pub(super) fn server_settings(&self) -> impl Iterator<Item = &RuntimeSettings> {
        self.settings.iter().flatten().filter(|settings| self.is_server(&settings.node_name))
    }

    pub(super) fn oldest_server_version(&self) -> Option<ConsulVersion> {
        let servers = self.members.iter().filter(|member| self.is_server(&member.name));
        servers.filter_map(ConsulMember::version).min()
    }

    /// Returns the lowercase names of the catalog's nodes that have an agent.
    pub(super) fn agent_nodes(&self) -> BTreeSet<String> {
        let checks = self.tables().checks.rows();
        let checks =
            checks.filter(|check| &*check.check_id == SERF_HEALTH && check.peer_name.is_local());
        checks.map(|check| check.node.key().into_owned()).collect()
    }
}

/// Adds each of `names` to `finding` once. Returns `None` if there are none.
pub(super) fn listing(
    finding: impl Into<Finding>,
    names: impl IntoIterator<Item = impl ToString>,
) -> Option<Finding> {
    let names: BTreeSet<String> = names.into_iter().map(|name| name.to_string()).collect();
    (!names.is_empty()).then(|| names.into_iter().fold(finding.into(), Finding::evidence))
}
