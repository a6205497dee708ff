//! Limits on maps whose keys or structure the user chooses, such as a proxy's `Config`. Data within
//! these limits can be read back from the log, snapshots, RPC messages and JSON files.

use std::collections::BTreeMap;

use serde_json::{Map, Value};

use crate::{HealthCheck, Node, NodeService, Str};

/// `serde_json` replaces an object that starts with this key by the JSON text in its value, or
/// fails. Sorting or merging can move any key to the start, so it is rejected in every position.
pub const RESERVED_KEY: &str = "$serde_json::private::RawValue";

/// Maximum nesting of lists and objects. It leaves room for the enclosing record or response within
/// the 127 levels that `serde_json` reads.
pub const MAX_DEPTH: usize = 118;

/// The reason why a value might not be read back.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Unstorable {
    #[error("the key \"{RESERVED_KEY}\" is reserved; rename it")]
    ReservedKey,
    #[error("a value is nested deeper than {MAX_DEPTH} levels; flatten it")]
    TooDeep,
}

/// Checks the keys and the depth of a document.
pub fn check(value: &Value) -> Result<(), Unstorable> {
    check_value(value, MAX_DEPTH)
}

/// Checks only the keys, for a document whose decoder has limited its depth.
pub fn check_keys(value: &Value) -> Result<(), Unstorable> {
    check_value(value, usize::MAX)
}

pub fn check_node(node: &Node) -> Result<(), Unstorable> {
    check_flat::<Str>(&node.meta)?;
    check_flat::<Str>(&node.tagged_addresses)
}

pub fn check_service(service: &NodeService) -> Result<(), Unstorable> {
    check_flat::<Str>(&service.meta)?;
    check_flat(&service.tagged_addresses)?;
    let proxy = &service.proxy;
    std::iter::once(&proxy.config)
        .chain(proxy.upstreams.iter().map(|upstream| &upstream.config))
        .chain(proxy.envoy_extensions.iter().filter_map(|it| it.arguments.as_ref()))
        .try_for_each(|object| check_object(object, MAX_DEPTH))
}

pub fn check_health_check(row: &HealthCheck) -> Result<(), Unstorable> {
    check_object(&row.definition, MAX_DEPTH)
}

fn check_flat<V>(map: &BTreeMap<Str, V>) -> Result<(), Unstorable> {
    map.keys().try_for_each(|key| check_key(key))
}

fn check_key(key: &str) -> Result<(), Unstorable> {
    if key == RESERVED_KEY { Err(Unstorable::ReservedKey) } else { Ok(()) }
}

fn check_object(object: &Map<String, Value>, levels: usize) -> Result<(), Unstorable> {
    object.iter().try_for_each(|(key, value)| {
        check_key(key)?;
        check_value(value, levels - 1)
    })
}

fn check_value(value: &Value, levels: usize) -> Result<(), Unstorable> {
    match value {
        Value::Array(_) | Value::Object(_) if levels == 0 => Err(Unstorable::TooDeep),
        Value::Array(items) => items.iter().try_for_each(|item| check_value(item, levels - 1)),
        Value::Object(object) => check_object(object, levels),
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => Ok(()),
    }
}
