//! The record of a removed host, and the denial of its certificates.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::workloads::split_service;
use crate::{NodeName, Str, Timestamp, host_id::HostId};

/// Maximum number of records of removed hosts.
pub const MAX_REMOVALS: usize = 10_000;
/// Minimum time for which proxies and peers are told to end a host's connections: one hour.
const MIN_DRAIN_NANOS: i64 = 3_600 * 1_000_000_000;

/// The way in which a host was removed. A repeated removal can only raise it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum RemovalKind {
    /// A restore left the host out, because it belongs to a lost cluster. Its certificates stay
    /// valid, so that its proxies keep serving, until an operator removes it.
    Omitted,
    /// The host removed itself.
    Left,
    /// An operator removed the host, and spared the connections of other hosts.
    KeepConnections,
    /// An operator removed the host, and proxies end the connections that it may have.
    #[default]
    Removed,
}

impl RemovalKind {
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Omitted => "omitted",
            Self::Left => "left",
            Self::KeepConnections => "keep-connections",
            Self::Removed => "removed",
        }
    }
}

/// The services for which a host may have certificates.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct CertifiedServices {
    /// Services in the host's partition, each as `NAME` or `NAMESPACE/NAME`.
    pub names: BTreeSet<Str>,
    /// `true` if the host may have a certificate of any service, or of a mesh gateway.
    pub any: bool,
}

impl CertifiedServices {
    pub fn is_empty(&self) -> bool {
        !self.any && self.names.is_empty()
    }

    pub fn covers(&self, namespace: &str, name: &str) -> bool {
        self.any || self.iter().any(|service| service == (namespace, name))
    }

    /// Returns the namespace and the name of each listed service.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &str)> {
        self.names.iter().map(|service| split_service(service))
    }
}

/// A row of the table of removed hosts.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Removal {
    /// The host's ID. A node that never joined gets one here, which no certificate has.
    #[serde(rename = "HostID")]
    pub host: HostId,
    pub node: NodeName,
    pub partition: Str,
    /// Lowercase ID of the host's node. Empty if unknown.
    #[serde(rename = "NodeID")]
    pub node_id: Str,
    /// The node's last address. Empty if unknown.
    #[serde(default)]
    pub address: Str,
    /// ID of the join token that admitted the host. Empty if it used none.
    #[serde(rename = "JoinTokenID")]
    pub join_token: Str,
    /// IDs of the other join tokens that the host has presented.
    #[serde(rename = "LaterJoinTokenIDs", default)]
    pub later_join_tokens: Vec<Str>,
    pub kind: RemovalKind,
    pub services: CertifiedServices,
    /// Some of the services with a proxy on the host's node for which it had no token of its own.
    /// Their tokens were made by hand, so no denial covers their certificates.
    #[serde(default)]
    pub other_services: BTreeSet<Str>,
    pub server: Option<RemovedServer>,
    /// Time of the first removal.
    pub removed_at: Timestamp,
    /// Time by which every certificate of the host has expired.
    pub denied_until: Timestamp,
    /// `true` while the host's certificates must be refused. The leader clears it after
    /// `denied_until`, because queries have no clock. Never set for a node without a host ID.
    pub is_denied: bool,
    /// Time by which the certificates that the host got before it had an ID have expired. No
    /// denial covers those. `None` if the host has always had its ID.
    pub unmarked_until: Option<Timestamp>,
    /// Raft index of the command that created the record or raised its kind.
    pub index: u64,
    /// Log time of that command, in milliseconds.
    pub log_time: u64,
    /// `true` if only the proxies of the host's partition, and of its peers, end connections.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_confined: bool,
}

/// The part of a [`Removal`] that only a server has.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct RemovedServer {
    /// Empty if the server had already left the Raft configuration.
    #[serde(rename = "RaftIDs")]
    pub raft_ids: BTreeSet<u64>,
    /// Generation of the last agent CA whose key the server has; 0 without an agent CA.
    #[serde(rename = "CAGeneration")]
    pub ca_generation: u64,
}

/// The instruction to refuse the certificates of a removed host.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Denial {
    #[serde(rename = "HostID")]
    pub host: HostId,
    pub partition: Str,
    pub services: CertifiedServices,
    /// `true` if open connections must end, even if those of other hosts end with them.
    pub drains: bool,
    pub until: Timestamp,
    /// See [`Removal::index`].
    pub index: u64,
}

impl Removal {
    pub fn join_tokens(&self) -> impl Iterator<Item = &Str> {
        [&self.join_token].into_iter().filter(|id| !id.is_empty()).chain(&self.later_join_tokens)
    }

    /// Returns `true` if the record describes the agent with this name and node ID. The ID alone is
    /// not enough, because a host chooses its own, and may have taken that of another agent.
    pub fn is_agent(&self, name: &str, node_id: &str) -> bool {
        if self.node_id.is_empty() {
            self.kind != RemovalKind::Omitted && self.node.matches(name)
        } else {
            self.node_id.eq_ignore_ascii_case(node_id) && self.node.matches(name)
        }
    }

    /// Returns the record after a repeated removal.
    #[must_use]
    pub fn raised_to(&self, kind: RemovalKind, now: Timestamp) -> Self {
        let begins =
            self.kind == RemovalKind::Omitted && kind > self.kind && self.denied_until > now;
        let is_denied = self.is_denied || begins;
        let mut raised = Self { kind: kind.max(self.kind), is_denied, ..self.clone() };
        // A connection outlasts its certificate, and only a denial makes proxies end it.
        let has_connections = self.kind < kind || self.is_confined;
        if kind == RemovalKind::Removed && has_connections && !self.services.is_empty() {
            raised.is_denied = true;
            raised.denied_until =
                self.denied_until.max(Timestamp(now.0.saturating_add(MIN_DRAIN_NANOS)));
        }
        raised
    }

    pub fn denial(&self) -> Option<Denial> {
        self.is_denied.then(|| Denial {
            host: self.host,
            partition: self.partition.clone(),
            services: self.services.clone(),
            drains: self.kind == RemovalKind::Removed,
            until: self.denied_until,
            index: self.index,
        })
    }
}

/// The leader's instruction to remove a host.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RemovalOrder {
    pub partition: Str,
    pub node: NodeName,
    pub kind: RemovalKind,
    /// The node ID that Raft or gossip has for the name, for use if the store has none.
    pub node_id: Str,
    /// The entries of the Raft configuration that have the name.
    pub raft_ids: BTreeSet<u64>,
    /// `true` if the sender's authority ends at the partition. The removal then displaces no record
    /// of another partition, drains none of its proxies, and shares the hourly key rotation.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_confined: bool,
}

/// A write of the records of hosts.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RemovalChange {
    /// Deletes a host's ACL tokens, node and instances, and records the removal. Replies
    /// `Bool(false)` if the name is unknown.
    Remove(RemovalOrder),
    /// Ends the denials, and deletes the records, whose time has passed.
    Expire,
    /// Records that a host gets a certificate beyond those of its own services. Replies
    /// `Bool(false)` if the host was removed, in which case nothing may be signed.
    CertifyAny(HostId),
}
