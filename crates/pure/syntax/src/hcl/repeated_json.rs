//! JSON parsing that collects the objects and lists under a repeated key into one list, like
//! repeated blocks in HCL.

use std::fmt;

use serde::de::{Deserialize, Deserializer, MapAccess, SeqAccess, Visitor};
use serde_json::{Map, Value};

use super::{HclError, HclErrorKind, KeyPositions, json};

/// Like [`json::parse`], but joins objects and lists under a repeated key into one list. For
/// repeated scalars, the last one wins.
pub fn parse(text: &str) -> Result<(Value, KeyPositions), HclError> {
    let (_, positions) = json::parse(text)?;
    let MergedValue(value) = serde_json::from_str(text).map_err(|error| HclError {
        line: error.line(),
        column: error.column().max(1),
        message: error.to_string(),
        kind: HclErrorKind::Other,
    })?;
    Ok((value, positions))
}

struct MergedValue(Value);

impl<'t> Deserialize<'t> for MergedValue {
    fn deserialize<D: Deserializer<'t>>(json: D) -> Result<Self, D::Error> {
        json.deserialize_any(MergeVisitor).map(Self)
    }
}

struct MergeVisitor;

impl<'t> Visitor<'t> for MergeVisitor {
    type Value = Value;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("any JSON value")
    }

    fn visit_unit<E>(self) -> Result<Value, E> {
        Ok(Value::Null)
    }

    fn visit_bool<E>(self, value: bool) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_i64<E>(self, value: i64) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_u64<E>(self, value: u64) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_f64<E>(self, value: f64) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_str<E>(self, value: &str) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_seq<A: SeqAccess<'t>>(self, mut list: A) -> Result<Value, A::Error> {
        let mut values = Vec::new();
        while let Some(MergedValue(value)) = list.next_element()? {
            values.push(value);
        }
        Ok(Value::Array(values))
    }

    fn visit_map<A: MapAccess<'t>>(self, mut object: A) -> Result<Value, A::Error> {
        let mut members = Map::new();
        while let Some((key, MergedValue(later))) = object.next_entry::<String, _>()? {
            let slot = members.entry(key).or_insert(Value::Null);
            *slot = merge_repeated(slot.take(), later);
        }
        Ok(Value::Object(members))
    }
}

fn merge_repeated(earlier: Value, later: Value) -> Value {
    let mut list = match earlier {
        Value::Array(list) => list,
        Value::Object(_) if later.is_null() => return earlier,
        Value::Object(_) => vec![earlier],
        _ => return later,
    };
    match later {
        Value::Array(more) => list.extend(more),
        Value::Null => {}
        other => list.push(other),
    }
    Value::Array(list)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use serde_json::json;

    use super::*;

    #[test]
    fn repeated_keys_accumulate_except_scalars() {
        let text =
            r#"{"a": {"x": 1}, "a": {"x": 2, "l": [1], "l": [2]}, "a": null, "n": 1, "n": 2}"#;
        let expected = json!({"a": [{"x": 1}, {"x": 2, "l": [1, 2]}], "n": 2});
        assert_eq!(parse(text).unwrap().0, expected);
    }

    proptest! {
        #[test]
        fn accepts_same_inputs_as_plain_json(text in r#"\{("[ab]":(1|null|\[\]|\{\}|\[),?){0,5}\}"#) {
            prop_assert_eq!(parse(&text).is_ok(), json::parse(&text).is_ok());
        }
    }
}
