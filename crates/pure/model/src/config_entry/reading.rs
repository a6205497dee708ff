//! Decoding of values that the [`syntax::decoder`] cursor does not support: maps with user-defined
//! keys, opaque objects and optional numbers.

use std::{collections::BTreeMap, str::FromStr};

use serde_json::{Map, Value};
use syntax::decoder::{Fields, Problem, read_object};

use crate::{Str, Timestamp};

/// Reads a map from user-defined keys to objects. Errors inside the map are appended to `problems`,
/// because `fields` tracks only predefined keys.
pub(super) fn read_object_map<T>(
    fields: &mut Fields<'_, '_>,
    name: &'static str,
    problems: &mut Vec<Problem>,
    mut read: impl FnMut(&mut Fields<'_, '_>) -> T,
) -> BTreeMap<Str, T> {
    let mut members = BTreeMap::new();
    let Some((path, value)) = fields.take(name) else { return members };
    for object in iter_objects(&path, value, problems) {
        for (key, value) in object {
            let member = read_object(&format!("{path}.{key}"), value, problems, &mut read);
            members.insert(Str::from(key.as_str()), member);
        }
    }
    members
}

/// Reads an opaque object, or returns `None` if it is absent.
///
/// The HCL parser represents each block as a one-element list. As in Consul, this function replaces
/// a one-element list in the object with its element, and does the same recursively inside that
/// element.
pub(super) fn read_opaque_object(
    fields: &mut Fields<'_, '_>,
    name: &'static str,
    problems: &mut Vec<Problem>,
) -> Option<Map<String, Value>> {
    let (path, value) = fields.take(name)?;
    let mut object = Map::new();
    for map in iter_objects(&path, value, problems) {
        for (key, value) in map {
            let value = match value {
                Value::Array(items) if items.len() == 1 => unwrap_hcl_blocks(&items[0]),
                other => other.clone(),
            };
            object.insert(key.clone(), value);
        }
    }
    Some(object)
}

fn unwrap_hcl_blocks(value: &Value) -> Value {
    match value {
        Value::Object(map) => {
            let member = |value: &Value| match value {
                Value::Array(items) if items.len() == 1 => unwrap_hcl_blocks(&items[0]),
                other => unwrap_hcl_blocks(other),
            };
            map.iter().map(|(key, value)| (key.clone(), member(value))).collect()
        }
        Value::Array(items) => items.iter().map(unwrap_hcl_blocks).collect(),
        single => single.clone(),
    }
}

/// Iterates over `value` if it is an object, or over its elements if it is a list of objects.
fn iter_objects<'a>(
    path: &str,
    value: &'a Value,
    problems: &mut Vec<Problem>,
) -> impl Iterator<Item = &'a Map<String, Value>> + use<'a> {
    let list = match value {
        Value::Array(items) => items.as_slice(),
        single => std::slice::from_ref(single),
    };
    if let Some(other) = list.iter().find(|item| !item.is_object()) {
        problems.push(Problem::type_mismatch(path, "an object", other));
    }
    list.iter().filter_map(Value::as_object)
}

/// Reads an optional RFC 3339 timestamp.
pub(super) fn read_timestamp(
    fields: &mut Fields<'_, '_>,
    name: &'static str,
    problems: &mut Vec<Problem>,
) -> Option<Timestamp> {
    let (path, value) = fields.take(name)?;
    let time = value.as_str().and_then(|text| syntax::gotime::parse_rfc3339(text).ok());
    if time.is_none() {
        problems.push(Problem::type_mismatch(&path, "an RFC 3339 timestamp", value));
    }
    time.map(Timestamp)
}

/// Reads a boolean, defaulting to `false`.
pub(super) fn read_bool(fields: &mut Fields<'_, '_>, name: &'static str) -> bool {
    fields.flag(name).unwrap_or_default()
}

/// Reads an optional number.
pub(super) fn read_optional_number<N: FromStr>(
    fields: &mut Fields<'_, '_>,
    name: &'static str,
) -> Option<N> {
    fields.number::<OptionalNumber<N>>(name).0
}

struct OptionalNumber<N>(Option<N>);

impl<N> Default for OptionalNumber<N> {
    fn default() -> Self {
        Self(None)
    }
}

impl<N: FromStr> FromStr for OptionalNumber<N> {
    type Err = N::Err;

    fn from_str(text: &str) -> Result<Self, N::Err> {
        text.parse().map(|number| Self(Some(number)))
    }
}
