//! A patch in the form in which it is written: the rows, their keys and their charges.
//!
//! The form is a function of the patch and its [`PatchNames`] alone. It can therefore be computed
//! long before the patch is applied, or again, with the same result.

use std::sync::Arc;

use model::{
    HealthCheck, Node, NodeName, NodeService, PeerName, ServiceName, Str, import_quota::ImportUsage,
};

use crate::{Key, keys::IndexKeys};

/// The local names that a patch's rows receive, in their original case.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct PatchNames {
    pub(crate) partition: Str,
    pub(crate) peer: PeerName,
    pub(crate) namespace: Str,
    pub(crate) service: ServiceName,
}

pub(crate) struct PreparedPatch {
    pub(crate) names: PatchNames,
    pub(crate) upserts: Vec<PreparedInstance>,
    pub(crate) removed: Vec<(NodeName, Str)>,
    pub(crate) removed_node_checks: Vec<(NodeName, Str)>,
}

/// The rows of one instance, without Raft indexes and the virtual IP. Their `Arc`s are unshared, so
/// the store can complete and keep them without a copy. Only `node` may be shared, with an equal
/// node of the store or of the preceding instance.
pub(crate) struct PreparedInstance {
    pub(crate) node_key: Key,
    pub(crate) node_id_key: Option<Key>,
    pub(crate) node: Arc<Node>,
    pub(crate) service_key: Key,
    pub(crate) service: Arc<NodeService>,
    pub(crate) index_keys: IndexKeys,
    pub(crate) checks: Vec<PreparedCheck>,
    /// Charge of all rows.
    pub(crate) charge: ImportUsage,
    /// The part of `charge` that is the node's.
    pub(crate) node_charge: ImportUsage,
    /// `true` if the rows are stored as they are, and no check belongs to the node or to another
    /// instance.
    pub(crate) is_self_contained: bool,
}

pub(crate) struct PreparedCheck {
    pub(crate) key: Key,
    pub(crate) row: Arc<HealthCheck>,
    pub(crate) by_instance: Key,
    pub(crate) by_status: Key,
}
