//! A JSON tree that borrows its strings from the input and hashes no keys.

use std::{borrow::Cow, cell::OnceCell, fmt};

use serde::{
    Deserialize, Deserializer,
    de::{Error, MapAccess, SeqAccess, Visitor},
};
use serde_json::{Number, Value};

use super::key::Key;

/// Maximum size of the input, in bytes. Bounds the work that is lost if parsing gives up.
const MAX_BYTES: usize = 64 << 10;
/// Maximum number of keys in an object. Bounds the quadratic search for repeated keys.
const MAX_KEYS: usize = 32;
/// Initial capacity of an object.
const TYPICAL_KEYS: usize = 8;

/// Parsed JSON that decodes like the [`Value`] of the same text, and is cheaper to build.
#[derive(Debug)]
pub(super) struct Document<'t> {
    pub(super) content: Content<'t>,
    converted: OnceCell<Box<Value>>,
}

#[derive(Debug)]
pub(super) enum Content<'t> {
    Null,
    Bool(bool),
    Number(Number),
    String(Cow<'t, str>),
    List(Vec<Document<'t>>),
    Object(Vec<(Key<'t>, Document<'t>)>),
}

impl<'t> Document<'t> {
    /// Returns `None` if `json` is invalid, exceeds a limit, or has a key that is repeated in any
    /// spelling, contains an escape or starts with `$`.
    pub(super) fn parse(json: &'t [u8]) -> Option<Self> {
        if json.len() > MAX_BYTES {
            return None;
        }
        serde_json::from_str(str::from_utf8(json).ok()?).ok()
    }

    /// Returns the equivalent [`Value`], which is built on first use.
    pub(super) fn value(&self) -> &Value {
        self.converted.get_or_init(|| Box::new(self.to_value()))
    }

    pub(super) fn to_value(&self) -> Value {
        match &self.content {
            Content::Null => Value::Null,
            Content::Bool(flag) => Value::Bool(*flag),
            Content::Number(number) => Value::Number(number.clone()),
            Content::String(text) => Value::from(&**text),
            Content::List(items) => items.iter().map(Self::to_value).collect(),
            Content::Object(entries) => {
                entries.iter().map(|(key, value)| (key.text, value.to_value())).collect()
            }
        }
    }
}

impl<'t> Deserialize<'t> for Document<'t> {
    fn deserialize<D: Deserializer<'t>>(deserializer: D) -> Result<Self, D::Error> {
        let content = deserializer.deserialize_any(ContentVisitor)?;
        Ok(Self { content, converted: OnceCell::new() })
    }
}

struct ContentVisitor;

impl<'t> Visitor<'t> for ContentVisitor {
    type Value = Content<'t>;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("a JSON value")
    }

    fn visit_unit<E>(self) -> Result<Self::Value, E> {
        Ok(Content::Null)
    }

    fn visit_bool<E>(self, flag: bool) -> Result<Self::Value, E> {
        Ok(Content::Bool(flag))
    }

    fn visit_i64<E>(self, number: i64) -> Result<Self::Value, E> {
        Ok(Content::Number(number.into()))
    }

    fn visit_u64<E>(self, number: u64) -> Result<Self::Value, E> {
        Ok(Content::Number(number.into()))
    }

    fn visit_f64<E>(self, number: f64) -> Result<Self::Value, E> {
        Ok(Number::from_f64(number).map_or(Content::Null, Content::Number))
    }

    fn visit_borrowed_str<E>(self, text: &'t str) -> Result<Self::Value, E> {
        Ok(Content::String(text.into()))
    }

    fn visit_str<E>(self, text: &str) -> Result<Self::Value, E> {
        Ok(Content::String(text.to_owned().into()))
    }

    fn visit_seq<A: SeqAccess<'t>>(self, mut list: A) -> Result<Self::Value, A::Error> {
        let mut items = Vec::new();
        while let Some(item) = list.next_element()? {
            items.push(item);
        }
        Ok(Content::List(items))
    }

    fn visit_map<A: MapAccess<'t>>(self, mut object: A) -> Result<Self::Value, A::Error> {
        let mut entries: Vec<(Key<'t>, Document<'t>)> = Vec::new();
        while let Some(key) = object.next_key()?.map(Key::new) {
            // `Value` gives a special meaning to certain keys that start with `$`.
            if entries.len() == MAX_KEYS
                || key.text.starts_with('$')
                || entries.iter().any(|(earlier, _)| earlier.matches(&key))
            {
                return Err(A::Error::custom("unsupported key"));
            }
            if entries.is_empty() {
                entries = Vec::with_capacity(TYPICAL_KEYS);
            }
            entries.push((key, object.next_value()?));
        }
        Ok(Content::Object(entries))
    }
}
