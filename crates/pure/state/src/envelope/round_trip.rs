//! Identifies the commands that encoding and decoding leave unchanged. A leader may apply a copy of
//! such a command, and still reach the same state as the followers that decode its log entry.
//!
//! Within the kinds of command that are listed here, these values do change:
//!
//! - A row's empty partition or namespace is omitted, and decodes as `default`.
//! - A [`model::Nullable`] that was explicitly empty and then filled decodes without that mark.
//! - Deeply nested JSON does not decode.
//! - `serde_json` interprets an object that starts with one of its reserved keys.
//!
//! To list another kind, first add it to the generator in the tests.

use model::{CheckServiceNode, HealthCheck, Node, NodeService, free_form};

use crate::{Command, service_patch::ServicePatch};

impl Command {
    /// Returns `true` if this command's log entry is known to decode to an identical command.
    pub fn round_trips(&self) -> bool {
        match self {
            Self::KvPut { entry, .. } | Self::KvAcquire { entry } | Self::KvRelease { entry } => {
                !entry.partition.is_empty() && !entry.namespace.is_empty()
            }
            Self::KvDelete { .. } | Self::Deregister(_) => true,
            Self::Register(rows) => {
                node_round_trips(&rows.node)
                    && rows.service.as_ref().is_none_or(service_round_trips)
                    && rows.checks.iter().all(check_round_trips)
            }
            Self::StageImported { patch, .. } => patch_round_trips(patch),
            Self::PatchImported { services, .. } => services.iter().all(patch_round_trips),
            _ => false,
        }
    }
}

fn patch_round_trips(patch: &ServicePatch) -> bool {
    patch.upserts.iter().all(|CheckServiceNode { node, service, checks }| {
        node_round_trips(node)
            && service_round_trips(service)
            && checks.iter().all(|check| check_round_trips(check))
    })
}

fn node_round_trips(node: &Node) -> bool {
    !node.partition.is_empty() && node.tagged_addresses.round_trips() && node.meta.round_trips()
}

fn service_round_trips(service: &NodeService) -> bool {
    !service.partition.is_empty()
        && !service.namespace.is_empty()
        && service.meta.round_trips()
        && free_form::check_service(service).is_ok()
}

fn check_round_trips(check: &HealthCheck) -> bool {
    !check.partition.is_empty()
        && !check.namespace.is_empty()
        && free_form::check_health_check(check).is_ok()
}

#[cfg(test)]
mod tests;
