//! JSON parsing that records the position of each key.

use std::{borrow::Cow, fmt};

use serde::de::{DeserializeSeed, Deserializer, MapAccess, SeqAccess, Visitor};
use serde_json::{Map, Value};

use super::{HclError, HclErrorKind, KeyPositions, Position, cursor::Cursor};

/// Parses plain JSON and records the position of each key. Unlike in HCL, nested objects are not
/// wrapped in lists. Errors carry the line and column that `serde_json` reports.
pub fn parse(text: &str) -> Result<(Value, KeyPositions), HclError> {
    let text = &*crate::json_escapes::without_lone_surrogates(text);
    let mut positions = KeyPositions::default();
    let mut json = serde_json::Deserializer::from_str(text);
    let seed = PositionSeed { cursor: &mut Cursor::new(text), positions: &mut positions };
    let value = seed.deserialize(&mut json).and_then(|value| json.end().map(|()| value));
    value.map(|value| (value, positions)).map_err(|error| {
        let line = error.line();
        let column = error.column();
        let message = error.to_string();
        let suffix = format!(" at line {line} column {column}");
        let message = message.strip_suffix(&suffix).unwrap_or(&message).to_owned();
        HclError { line, column: column.max(1), message, kind: HclErrorKind::Other }
    })
}

/// Wraps each object under a key in a single-element list, as HCL does. The root and list elements
/// are not wrapped.
pub(super) fn to_hcl_shape(value: Value) -> Value {
    match value {
        Value::Object(object) => Value::Object(wrap_members(object)),
        Value::Array(list) => Value::Array(list.into_iter().map(to_hcl_shape).collect()),
        other => other,
    }
}

fn wrap_members(object: Map<String, Value>) -> Map<String, Value> {
    let wrap = |value: Value| match value {
        Value::Object(_) => Value::Array(vec![to_hcl_shape(value)]),
        other => to_hcl_shape(other),
    };
    object.into_iter().map(|(key, value)| (key, wrap(value))).collect()
}

/// Deserializes one value while recording the positions of its keys.
struct PositionSeed<'t, 'p> {
    /// Cursor over the source text. It is advanced to each key in turn to compute the key's line
    /// and column.
    cursor: &'p mut Cursor<'t>,
    positions: &'p mut KeyPositions,
}

/// An object key. A key without escapes borrows from the source text, so its position can be
/// derived from the slice. A key with escapes is owned, and its position is unknown.
#[derive(serde::Deserialize)]
struct Key<'t>(#[serde(borrow)] Cow<'t, str>);

impl<'t> DeserializeSeed<'t> for PositionSeed<'t, '_> {
    type Value = Value;

    fn deserialize<D: Deserializer<'t>>(self, json: D) -> Result<Value, D::Error> {
        json.deserialize_any(self)
    }
}

impl<'t> Visitor<'t> for PositionSeed<'t, '_> {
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
        let Self { cursor, positions } = self;
        while let Some(value) = list.next_element_seed(PositionSeed { cursor, positions })? {
            values.push(value);
        }
        Ok(Value::Array(values))
    }

    fn visit_map<A: MapAccess<'t>>(self, mut object: A) -> Result<Value, A::Error> {
        let mut members = Map::new();
        let Self { cursor, positions } = self;
        while let Some(Key(key)) = object.next_key()? {
            let position = match &key {
                Cow::Borrowed(text) => Some(opening_quote_position(text, cursor)),
                Cow::Owned(_) => None,
            };
            let positions = positions.record(&key, position);
            let value = object.next_value_seed(PositionSeed { cursor, positions })?;
            members.insert(key.into_owned(), value);
        }
        Ok(Value::Object(members))
    }
}

/// Returns the position of a key's opening quote.
fn opening_quote_position(key: &str, cursor: &mut Cursor<'_>) -> Position {
    cursor.advance_to(key);
    let Position { line, column } = cursor.position();
    Position { line, column: column.saturating_sub(1) }
}
