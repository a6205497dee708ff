//! Coercion of parsed values to the type of their key.

use serde_json::{Map, Number, Value};
use syntax::hcl::{as_list, as_object};
use syntax::strconv::parse_bool;

use crate::blocks;
use crate::key::Kind;

/// Error for a value whose type does not match its key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct TypeMismatch {
    /// Expected type, with its indefinite article ("a string").
    pub(crate) expected: &'static str,
    /// Actual type, with its indefinite article ("a number").
    pub(crate) found: &'static str,
    /// Path of the offending element within the value, such as `.a` or `[1]`; empty for all of it.
    pub(crate) element: String,
}

/// Coerces a value to `kind`.
///
/// A string is accepted for a boolean or a number. A list that holds a single object, as HCL
/// produces for a block, is accepted for an object. If `unwrap` is `true`, such lists are also
/// unwrapped inside the blocks of a `Kind::Blocks` value.
pub(crate) fn decode(kind: Kind, value: &Value, unwrap: bool) -> Result<Value, TypeMismatch> {
    let mismatch = || find_mismatch(kind, value);
    match kind {
        Kind::Bool => to_bool(value).map(Value::Bool).ok_or_else(mismatch),
        Kind::Int | Kind::Port => to_int(value).map(Value::from).ok_or_else(mismatch),
        Kind::Float => to_float(value).map(Value::Number).ok_or_else(mismatch),
        Kind::String | Kind::Secret | Kind::Duration => match value {
            Value::String(_) => Ok(value.clone()),
            _ => Err(mismatch()),
        },
        Kind::StringList => to_string_list(as_list(value)).ok_or_else(mismatch),
        Kind::StringMap => to_string_map(value).ok_or_else(mismatch),
        Kind::Any => Ok(value.clone()),
        Kind::Blocks => to_object_list(value, unwrap).ok_or_else(mismatch),
    }
}

/// Converts a scalar that only Consul's weakly typed decoder accepts for `kind`.
pub(crate) fn convert_weakly(kind: Kind, value: &Value) -> Option<Value> {
    Some(match (kind, value) {
        (Kind::Duration, Value::Number(nanos)) => format!("{nanos}ns").into(),
        (Kind::String | Kind::Secret, Value::Number(number)) => number.to_string().into(),
        (Kind::Bool, Value::Number(number)) => (number.as_f64()? != 0.0).into(),
        (Kind::Int, Value::Number(number)) if number.is_f64() => (number.as_f64()? as i64).into(),
        (Kind::Bool | Kind::Int | Kind::Float, Value::String(text)) if text.is_empty() => {
            "0".into()
        }
        _ => return None,
    })
}

/// Describes the first element of `value` that has the wrong type, or else `value` itself.
fn find_mismatch(kind: Kind, value: &Value) -> TypeMismatch {
    let require_string = |element: String, item: &Value| {
        let found = describe_type(item);
        (!item.is_string()).then_some(TypeMismatch { expected: "a string", found, element })
    };
    let in_element = match (kind, value) {
        (Kind::StringMap, _) => as_object(value).and_then(|object| {
            object.iter().find_map(|(name, item)| require_string(format!(".{name}"), item))
        }),
        (Kind::StringList, Value::Array(items)) => {
            items.iter().enumerate().find_map(|(i, item)| require_string(format!("[{i}]"), item))
        }
        _ => None,
    };
    in_element.unwrap_or_else(|| TypeMismatch {
        expected: describe_kind(kind),
        found: describe_type(value),
        element: String::new(),
    })
}

/// Coerces a flag value or a default from the key table to `kind`.
pub(crate) fn from_text(kind: Kind, text: &str) -> Result<Value, TypeMismatch> {
    let text = Value::from(text);
    match kind {
        Kind::StringList => Ok(Value::Array(vec![text])),
        _ => decode(kind, &text, false),
    }
}

/// Converts a boolean, or a string that Go's `ParseBool` accepts.
fn to_bool(value: &Value) -> Option<bool> {
    match value {
        Value::Bool(b) => Some(*b),
        Value::String(text) => parse_bool(text),
        _ => None,
    }
}

/// Converts an integer, an integral float or a numeric string.
fn to_int(value: &Value) -> Option<i64> {
    match value {
        Value::Number(number) => number.as_i64().or_else(|| exact_int(number.as_f64()?)),
        Value::String(text) => text.parse().ok(),
        _ => None,
    }
}

/// Converts a float to an integer if it has no fractional part and its magnitude is at most 2^53.
fn exact_int(number: f64) -> Option<i64> {
    const MAX_EXACT: f64 = 9_007_199_254_740_992.0;
    (number.fract() == 0.0 && number.abs() <= MAX_EXACT).then_some(number as i64)
}

fn to_float(value: &Value) -> Option<Number> {
    match value {
        Value::Number(number) => Some(number.clone()),
        Value::String(text) => Number::from_f64(text.parse().ok()?),
        _ => None,
    }
}

fn to_string_list(items: Vec<&Value>) -> Option<Value> {
    let texts: Option<Vec<Value>> =
        items.into_iter().map(|item| item.is_string().then(|| item.clone())).collect();
    texts.map(Value::Array)
}

fn to_string_map(value: &Value) -> Option<Value> {
    if value.as_array().is_some_and(Vec::is_empty) {
        return Some(Value::Object(Map::new()));
    }
    let object = as_object(value)?;
    object.values().all(Value::is_string).then(|| Value::Object(object.into_owned()))
}

fn to_object_list(value: &Value, unwrap: bool) -> Option<Value> {
    let items: Option<Vec<Value>> = as_list(value)
        .into_iter()
        .map(|item| {
            let object = as_object(item)?.into_owned();
            Some(Value::Object(if unwrap { blocks::unwrap_blocks(object) } else { object }))
        })
        .collect();
    items.map(Value::Array)
}

/// Describes the type that `kind` expects, such as "a string", for error messages.
fn describe_kind(kind: Kind) -> &'static str {
    match kind {
        Kind::Bool => "true or false",
        Kind::Int | Kind::Port => "a whole number",
        Kind::Float => "a number",
        Kind::String | Kind::Secret => "a string",
        Kind::Duration => "a duration like \"10s\"",
        Kind::StringList => "a list of strings",
        Kind::StringMap => "an object of strings",
        Kind::Any => "any value",
        Kind::Blocks => "an object or a list of objects",
    }
}

/// Describes a value's type, such as "a list", for error messages.
pub(crate) fn describe_type(value: &Value) -> &'static str {
    match value {
        Value::Null => "null",
        Value::Bool(_) => "a boolean",
        Value::Number(number) if number.is_f64() => "a number with a fraction",
        Value::Number(_) => "a number",
        Value::String(_) => "a string",
        Value::Array(_) => "a list",
        Value::Object(_) => "an object",
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn decode_ok(kind: Kind, value: Value) -> Value {
        decode(kind, &value, false).unwrap()
    }

    fn assert_rejected(kind: Kind, value: Value) {
        assert!(decode(kind, &value, false).is_err(), "{kind:?} accepted {value}");
    }

    #[test]
    fn scalars_may_be_strings() {
        assert_eq!(decode_ok(Kind::Bool, json!("true")), json!(true));
        assert_eq!(decode_ok(Kind::Int, json!("-5")), json!(-5));
        assert_eq!(decode_ok(Kind::Int, json!(8500.0)), json!(8500));
        assert_eq!(decode_ok(Kind::Float, json!("0.5")), json!(0.5));
    }

    #[test]
    fn rejects_mismatched_types() {
        assert_rejected(Kind::Bool, json!(1));
        assert_rejected(Kind::Bool, json!("yes"));
        assert_rejected(Kind::Int, json!(1.5));
        assert_rejected(Kind::Int, json!(1e300));
        assert_rejected(Kind::Int, json!(u64::MAX));
        assert_rejected(Kind::Float, json!("NaN"));
        assert_rejected(Kind::String, json!(1));
        assert_rejected(Kind::Duration, json!(10));
        assert_rejected(Kind::StringList, json!(["a", 1]));
        assert_rejected(Kind::StringMap, json!({"a": 1}));
        assert_rejected(Kind::StringMap, json!("a"));
        assert_rejected(Kind::Blocks, json!(["a"]));
    }

    #[test]
    fn single_values_and_blocks_become_lists_and_objects() {
        assert_eq!(decode_ok(Kind::StringList, json!("a")), json!(["a"]));
        assert_eq!(
            decode_ok(Kind::StringMap, json!([{"a": "1"}, {"b": "2"}])),
            json!({"a": "1", "b": "2"})
        );
        assert_eq!(decode_ok(Kind::StringMap, json!([])), json!({}));
        assert_eq!(decode_ok(Kind::Blocks, json!({"a": 1})), json!([{"a": 1}]));
        assert_eq!(decode_ok(Kind::Blocks, json!([[{"a": 1}]])), json!([{"a": 1}]));
    }
}
