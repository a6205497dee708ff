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

use model::{CheckServiceNode, HealthCheck, Node, NodeService};
use serde_json::{Map, Value};

use crate::{Command, service_patch::ServicePatch};

/// Maximum nesting depth of free-form JSON, far below the limit of the decoder.
const MAX_JSON_DEPTH: usize = 32;

const RESERVED_KEY_PREFIX: &str = "$serde_json::";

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
    let proxy = &service.proxy;
    let mut objects = std::iter::once(&proxy.config)
        .chain(proxy.upstreams.iter().map(|upstream| &upstream.config))
        .chain(proxy.envoy_extensions.iter().filter_map(|it| it.arguments.as_ref()));
    !service.partition.is_empty()
        && !service.namespace.is_empty()
        && service.meta.round_trips()
        && objects.all(|object| object_round_trips(object, 0))
}

fn check_round_trips(check: &HealthCheck) -> bool {
    !check.partition.is_empty()
        && !check.namespace.is_empty()
        && object_round_trips(&check.definition, 0)
}

fn object_round_trips(object: &Map<String, Value>, depth: usize) -> bool {
    object.iter().all(|(key, value)| {
        !key.starts_with(RESERVED_KEY_PREFIX) && value_round_trips(value, depth + 1)
    })
}

fn value_round_trips(value: &Value, depth: usize) -> bool {
    match value {
        _ if depth > MAX_JSON_DEPTH => false,
        Value::Array(items) => items.iter().all(|item| value_round_trips(item, depth + 1)),
        Value::Object(object) => object_round_trips(object, depth),
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => true,
    }
}

#[cfg(test)]
mod tests;
