//! The difference between two versions of an imported service, as written to the Raft log.

use model::{CheckServiceNode, NodeName, ServiceName, Str};
use serde::{Deserialize, Serialize};

/// Upper bound on the encoded field names and headers of a patch, in bytes.
const PATCH_OVERHEAD_BYTES: usize = 96;
/// Upper bound on the encoded headers of a removed key, in bytes.
const KEY_OVERHEAD_BYTES: usize = 16;

/// Changes to one imported service. Removals apply before upserts, and unknown keys are ignored.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ServicePatch {
    pub namespace: Str,
    pub name: ServiceName,
    /// New and changed instances, each with all of its own checks.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub upserts: Vec<CheckServiceNode>,
    /// Node and ID of each removed instance.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub removed: Vec<(NodeName, Str)>,
    /// Node and ID of each removed node-level check. They are listed explicitly, because a check
    /// that one upsert lacks may have been sent with another instance on the same node.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub removed_node_checks: Vec<(NodeName, Str)>,
}

impl ServicePatch {
    pub(crate) fn empty(namespace: &Str, name: &ServiceName) -> Self {
        Self {
            namespace: namespace.clone(),
            name: name.clone(),
            upserts: Vec::new(),
            removed: Vec::new(),
            removed_node_checks: Vec::new(),
        }
    }

    pub fn is_empty(&self) -> bool {
        self.upserts.is_empty() && self.removed.is_empty() && self.removed_node_checks.is_empty()
    }

    /// Estimates the size of the patch in the Raft log, in bytes.
    pub fn approximate_bytes(&self) -> usize {
        PATCH_OVERHEAD_BYTES
            + self.namespace.len()
            + self.name.len()
            + self.upserts.iter().map(CheckServiceNode::approximate_bytes).sum::<usize>()
            + self.removed.iter().chain(&self.removed_node_checks).map(key_bytes).sum::<usize>()
    }

    /// Splits the patch into one or more parts of at most `max_bytes`. An instance that is larger
    /// gets a part of its own.
    pub fn split(self, max_bytes: usize) -> Vec<Self> {
        let current = Self::empty(&self.namespace, &self.name);
        let capacity = max_bytes.saturating_sub(current.approximate_bytes());
        let mut parts = Parts { full: Vec::new(), current, used: 0, capacity };
        for key in self.removed {
            parts.reserve(key_bytes(&key)).removed.push(key);
        }
        for key in self.removed_node_checks {
            parts.reserve(key_bytes(&key)).removed_node_checks.push(key);
        }
        for instance in self.upserts {
            parts.reserve(instance.approximate_bytes()).upserts.push(instance);
        }
        parts.full.push(parts.current);
        parts.full
    }

    pub(crate) fn is_for(&self, namespace: &str, name: &str) -> bool {
        *self.namespace == *namespace && self.name.matches(name)
    }
}

/// The parts of a patch that is being split.
struct Parts {
    full: Vec<ServicePatch>,
    current: ServicePatch,
    used: usize,
    capacity: usize,
}

impl Parts {
    /// Returns the part that takes the next item, of `bytes` bytes.
    fn reserve(&mut self, bytes: usize) -> &mut ServicePatch {
        if self.used > 0 && self.used + bytes > self.capacity {
            let next = ServicePatch::empty(&self.current.namespace, &self.current.name);
            self.full.push(std::mem::replace(&mut self.current, next));
            self.used = 0;
        }
        self.used += bytes;
        &mut self.current
    }
}

fn key_bytes((node, id): &(NodeName, Str)) -> usize {
    KEY_OVERHEAD_BYTES + node.len() + id.len()
}
