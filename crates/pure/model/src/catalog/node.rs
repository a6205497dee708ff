//! Catalog nodes.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::Locality;
use crate::{NodeName, Nullable, PeerName, Str, shape};

/// A local or imported catalog node. It need not run an agent.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Node {
    /// UUID of the agent, empty for nodes registered without one.
    #[serde(rename = "ID", default)]
    pub id: Str,
    /// Name of the node, unique within its partition and peer.
    pub node: NodeName,
    /// IP address or host name.
    #[serde(default)]
    pub address: Str,
    /// Datacenter of the cluster that owns the node.
    #[serde(default)]
    pub datacenter: Str,
    /// Partition of the node. Omitted from JSON if it is `default`.
    #[serde(default = "shape::default_name", skip_serializing_if = "shape::is_default_name")]
    pub partition: Str,
    /// The peer that the node was imported from.
    #[serde(default, skip_serializing_if = "str::is_empty")]
    pub peer_name: PeerName,
    /// Additional addresses, keyed by a tag such as `lan`, `lan_ipv4`, `wan` or `wan_ipv4`.
    #[serde(default)]
    pub tagged_addresses: Nullable<BTreeMap<Str, Str>>,
    /// User-defined metadata, validated by [`super::validate_meta`].
    #[serde(default)]
    pub meta: Nullable<BTreeMap<Str, Str>>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub locality: Option<Locality>,
    /// Raft index at creation.
    #[serde(default)]
    pub create_index: u64,
    /// Raft index of the last modification.
    #[serde(default)]
    pub modify_index: u64,
}
