//! JSON parsing that records the position of each key.

use std::{borrow::Cow, fmt};

use serde::de::{DeserializeSeed, Deserializer, MapAccess, SeqAccess, Visitor};
use serde_json::{Map, Value};

use super::{HclError, HclErrorKind, Places, Position, cursor::Cursor};

/// Parses JSON without HCL's block wrapping. Errors carry the JSON parser's line and column.
pub fn parse(text: &str) -> Result<(Value, Places), HclError> {
    let text = &*crate::json_escapes::without_lone_surrogates(text);
    let mut places = Places::default();
    let mut json = serde_json::Deserializer::from_str(text);
    let placed = Placed { cursor: &mut Cursor::new(text), places: &mut places };
    let value = placed.deserialize(&mut json).and_then(|value| json.end().map(|()| value));
    value.map(|value| (value, places)).map_err(|error| {
        let (line, column) = (error.line(), error.column());
        let message = error.to_string();
        let place = format!(" at line {line} column {column}");
        let message = message.strip_suffix(&place).unwrap_or(&message).to_owned();
        HclError { line, column: column.max(1), message, kind: HclErrorKind::Other }
    })
}

/// Wraps each object under a key in a single-element list, as HCL does. The root and list elements
/// are not wrapped.
pub(super) fn in_the_shape_of_hcl(value: Value) -> Value {
    match value {
        Value::Object(object) => Value::Object(members(object)),
        Value::Array(list) => Value::Array(list.into_iter().map(in_the_shape_of_hcl).collect()),
        other => other,
    }
}

fn members(object: Map<String, Value>) -> Map<String, Value> {
    let wrap = |value: Value| match value {
        Value::Object(_) => Value::Array(vec![in_the_shape_of_hcl(value)]),
        other => in_the_shape_of_hcl(other),
    };
    object.into_iter().map(|(key, value)| (key, wrap(value))).collect()
}

/// Deserializes one value while recording the positions of its keys.
struct Placed<'t, 'p> {
    /// Advanced to each key as the parser reaches it.
    cursor: &'p mut Cursor<'t>,
    places: &'p mut Places,
}

/// An object key. It is owned if it contains escapes, in which case its position is unknown.
#[derive(serde::Deserialize)]
struct Key<'t>(#[serde(borrow)] Cow<'t, str>);

impl<'t> DeserializeSeed<'t> for Placed<'t, '_> {
    type Value = Value;

    fn deserialize<D: Deserializer<'t>>(self, json: D) -> Result<Value, D::Error> {
        json.deserialize_any(self)
    }
}

impl<'t> Visitor<'t> for Placed<'t, '_> {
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
        let Self { cursor, places } = self;
        while let Some(value) = list.next_element_seed(Placed { cursor, places })? {
            values.push(value);
        }
        Ok(Value::Array(values))
    }

    fn visit_map<A: MapAccess<'t>>(self, mut object: A) -> Result<Value, A::Error> {
        let mut members = Map::new();
        let Self { cursor, places } = self;
        while let Some(Key(key)) = object.next_key()? {
            let position = match &key {
                Cow::Borrowed(text) => Some(quote_before(text, cursor)),
                Cow::Owned(_) => None,
            };
            let places = places.note(&key, position);
            let value = object.next_value_seed(Placed { cursor, places })?;
            members.insert(key.into_owned(), value);
        }
        Ok(Value::Object(members))
    }
}

/// Returns the position of a key's opening quote.
fn quote_before(key: &str, cursor: &mut Cursor<'_>) -> Position {
    cursor.advance_to(key);
    let Position { line, column } = cursor.position();
    Position { line, column: column.saturating_sub(1) }
}
