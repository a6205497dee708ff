//! Accessors that undo HCL's representation of blocks as lists of objects.

use std::borrow::Cow;

use serde_json::{Map, Value};

use super::fold;

/// Interprets a value as a single object.
///
/// Accepts an object or a non-empty list of objects, and returns `None` otherwise. Multiple objects
/// are merged in order as if they were one block: the last scalar wins, and lists and nested blocks
/// are concatenated.
///
/// ```
/// use serde_json::json;
/// use syntax::hcl::{as_list, as_object, parse};
/// let value = parse(r#"
///     telemetry { disable_hostname = true }
///     telemetry { prefix = "west" }
///     retry_join = "10.0.0.1"
/// "#)?;
/// let telemetry = as_object(&value["telemetry"]).expect("a block");
/// assert_eq!(telemetry["disable_hostname"], json!(true));
/// assert_eq!(telemetry["prefix"], json!("west"));
/// assert_eq!(as_list(&value["retry_join"]), [&json!("10.0.0.1")]);
/// assert!(as_object(&value["retry_join"]).is_none());
/// # Ok::<(), syntax::hcl::HclError>(())
/// ```
pub fn as_object(value: &Value) -> Option<Cow<'_, Map<String, Value>>> {
    match value {
        Value::Object(object) => Some(Cow::Borrowed(object)),
        Value::Array(list) => merge_objects(list),
        _ => None,
    }
}

/// Interprets a value as a list.
///
/// A single value is a one-element list (`retry_join = "10.0.0.1"`) and `null` is empty. Blocks are
/// already lists of objects.
pub fn as_list(value: &Value) -> Vec<&Value> {
    match value {
        Value::Array(list) => list.iter().collect(),
        Value::Null => Vec::new(),
        single => vec![single],
    }
}

fn merge_objects(list: &[Value]) -> Option<Cow<'_, Map<String, Value>>> {
    let mut objects = list.iter().map(Value::as_object);
    let first = objects.next()??;
    let mut result = Cow::Borrowed(first);
    for object in objects {
        let target = result.to_mut();
        for (key, value) in object? {
            match target.get_mut(key) {
                Some(earlier) => fold::merge_repeated_value(earlier, value.clone()),
                None => {
                    target.insert(key.clone(), value.clone());
                }
            }
        }
    }
    Some(result)
}
