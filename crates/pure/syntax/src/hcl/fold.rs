//! Folding of parsed items into an object: blocks become lists of objects, and labels become nested
//! keys.

use serde_json::{Map, Value, map::Entry};

use super::{HclError, Position};

/// A parsed assignment (`key = value`) or block (`key label … { … }`). The value of a block is an
/// object.
pub(super) struct Item {
    pub(super) key: String,
    pub(super) labels: Vec<String>,
    pub(super) value: Value,
    /// Position of the token after the key and its labels.
    pub(super) position: Position,
}

/// Adds an item to an object, merging it with any existing value for the key.
pub(super) fn insert_item(object: &mut Map<String, Value>, item: Item) -> Result<(), HclError> {
    let value = match item.value {
        Value::Object(_) => Value::Array(vec![nest_labels(item.labels, item.value)]),
        other => other,
    };
    match object.entry(item.key) {
        Entry::Vacant(entry) => {
            entry.insert(value);
            Ok(())
        }
        Entry::Occupied(mut entry) => {
            if entry.get().is_array() == value.is_array() {
                merge_repeated_value(entry.get_mut(), value);
                return Ok(());
            }
            let key = entry.key();
            Err(item.position.error(format!(
                "key '{key}' is set both as a single value and as a list or block: remove one"
            )))
        }
    }
}

/// Merges the `later` value of a repeated key into the `earlier` value. Two lists are concatenated.
/// In any other case, the later value replaces the earlier value.
pub(super) fn merge_repeated_value(earlier: &mut Value, later: Value) {
    match (earlier, later) {
        (Value::Array(list), Value::Array(more)) => list.extend(more),
        (earlier, later) => *earlier = later,
    }
}

/// Nests a block under its labels: `"a" "b" {…}` becomes `{"a": [{"b": [{…}]}]}`.
fn nest_labels(labels: Vec<String>, value: Value) -> Value {
    labels.into_iter().rev().fold(value, |inner, label| {
        Value::Object(Map::from_iter([(label, Value::Array(vec![inner]))]))
    })
}
