//! Decoder for user-written JSON and HCL values. It accepts keys in every spelling that Consul
//! accepts and reports each unknown key by its path. [`decode`] applies strict typing, and
//! [`read_object`] applies weak typing with coercion between strings, numbers and booleans.
//!
//! ```
//! use syntax::decoder::decode;
//! let body = serde_json::json!({"service_name": "web", "Port": 80});
//! let read = decode(&body, |fields| (fields.text("ServiceName"), fields.number::<u16>("Port")));
//! assert_eq!(read, Ok(("web".into(), 80)));
//! let body = serde_json::json!({"Port": "80"});
//! let rejected = decode(&body, |fields| fields.number::<u16>("Port"));
//! let text = r#""Port" expected a number from 0 to 65535, got a string"#;
//! assert_eq!(rejected.unwrap_err().to_string(), text);
//! ```

mod document;
mod key;
mod node;
mod path;
mod problem;
mod unsupported;

use std::{collections::BTreeMap, str::FromStr, sync::Arc};

use serde_json::{Map, Value};

pub use key::is_spelling_of;
pub use problem::{Problem, Problems};
pub use unsupported::is_zero_value;

use self::{
    document::Document,
    key::{Key, closest_key},
    node::{Kind, Node},
    path::Path,
};
use crate::{duration::GoDuration, strconv::parse_bool};

type Str = Arc<str>;

/// Type coercion mode. Both modes treat a `null` value as an absent key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Typing {
    /// Values must already have the expected type.
    Strict,
    /// Strings, numbers and booleans are converted to the expected scalar type. A one-element list
    /// is accepted in place of its element, as in HCL version 1.
    Weak,
}

/// A cursor over the keys of one object. Each accessor takes a field name in Consul's CamelCase
/// spelling and matches keys ignoring case and underscores.
#[derive(Debug)]
pub struct Fields<'a, 'p> {
    path: Path<'p>,
    typing: Typing,
    remaining: Vec<(Key<'a>, Node<'a>)>,
    /// Field names requested so far. They are the candidates for spelling suggestions on unknown
    /// keys.
    requested: Vec<&'static str>,
    problems: &'p mut Vec<Problem>,
}

/// Initial capacity of the list of requested field names, large enough for most objects.
const TYPICAL_KEY_COUNT: usize = 32;

/// Maximum number of errors that include a spelling suggestion. Bounds the work on untrusted input
/// with many unknown keys.
const MAX_SUGGESTIONS: usize = 20;

impl<'a, 'p> Fields<'a, 'p> {
    /// Creates a weakly typed cursor over `value`, which is located at `path` (`""` for the root).
    ///
    /// Records a type mismatch unless `value` is an object, `null`, or a one-element list of
    /// either.
    pub fn new(path: &'p str, value: &'a Value, problems: &'p mut Vec<Problem>) -> Self {
        Self::with_typing(Typing::Weak, Path::Root(path), Node::Value(value), problems)
    }

    fn with_typing(
        typing: Typing,
        path: Path<'p>,
        value: Node<'a>,
        problems: &'p mut Vec<Problem>,
    ) -> Self {
        let single = unwrap_single(typing, value);
        if !single.is_object() && !single.is_null() {
            problems.push(Problem::type_mismatch(&path.format(), "an object", value.value()));
        }
        Self { path, typing, remaining: single.entries(), requested: Vec::new(), problems }
    }

    /// Returns the full path of `key`.
    pub fn path_of(&self, key: &str) -> String {
        Path::Key(&self.path, key).format()
    }

    /// Returns `true` if the value of the key `name` is `[]` or `{}`.
    ///
    /// The list and map accessors do not distinguish an empty collection from an absent key. Call
    /// this method first, because reading a key consumes it.
    pub fn is_empty_collection(&self, name: &str) -> bool {
        self.remaining.iter().any(|(key, value)| {
            matches!(value.kind(), Kind::List(0) | Kind::Object(0))
                && is_spelling_of(key.text, name)
        })
    }

    /// Consumes the key `name` and returns its path and raw value. Returns `None` if the key is
    /// absent or `null`.
    pub fn take(&mut self, name: &'static str) -> Option<(String, &'a Value)> {
        let (key, value) = self.take_entry(name)?;
        Some((self.path_of(key), value.value()))
    }

    /// Like [`Self::take`], but returns the key as it was written instead of its path.
    fn take_entry(&mut self, name: &'static str) -> Option<(&'a str, Node<'a>)> {
        if self.remaining.is_empty() {
            return None;
        }
        if self.requested.is_empty() {
            self.requested = Vec::with_capacity(TYPICAL_KEY_COUNT);
        }
        self.requested.push(name);
        let name = Key::new(name);
        let position = self.remaining.iter().position(|(key, _)| key.matches(&name))?;
        let (mut key, mut value) = self.remaining.remove(position);
        // Use a single pass, because untrusted input may contain many spellings of the same key.
        let others = self.remaining.extract_if(position.., |(key, _)| key.matches(&name));
        for (other_key, other_value) in others {
            if value.value() == other_value.value() {
                (key, value) = (other_key, other_value);
            } else {
                self.problems.push(Problem::Conflict {
                    first: Path::Key(&self.path, key.text).format(),
                    second: Path::Key(&self.path, other_key.text).format(),
                });
            }
        }
        (!value.is_null()).then_some((key.text, value))
    }

    /// Consumes the key `name`, and converts its value unless it is absent or `null`.
    fn take_with<T>(
        &mut self,
        name: &'static str,
        convert: impl FnOnce(&mut Self, &Path<'_>, Node<'a>) -> T,
    ) -> Option<T> {
        let (key, value) = self.take_entry(name)?;
        let parent = self.path;
        Some(convert(self, &Path::Key(&parent, key), value))
    }

    /// Returns `true` if the value of the key `name` is an explicit `null`.
    ///
    /// The accessors do not distinguish `null` from an absent key. Call this method first, because
    /// reading a key consumes it.
    pub fn is_null(&self, name: &str) -> bool {
        self.remaining.iter().any(|(key, value)| value.is_null() && is_spelling_of(key.text, name))
    }

    /// Consumes a scalar value, unwrapping a one-element list under weak typing.
    fn take_scalar<T>(
        &mut self,
        name: &'static str,
        convert: impl FnOnce(&mut Self, &Path<'_>, Node<'a>) -> Option<T>,
    ) -> Option<T> {
        self.take_with(name, |fields, path, value| {
            let value = unwrap_single(fields.typing, value);
            if value.is_null() { None } else { convert(fields, path, value) }
        })?
    }

    /// Records a type mismatch at `path` if `converted` is `None`, and returns `converted`
    /// unchanged.
    fn record_if_mismatch<T>(
        &mut self,
        expected: &'static str,
        path: &Path<'_>,
        value: Node<'a>,
        converted: Option<T>,
    ) -> Option<T> {
        if converted.is_none() {
            self.problems.push(Problem::type_mismatch(&path.format(), expected, value.value()));
        }
        converted
    }

    /// Reads a string, defaulting to `""`.
    pub fn text(&mut self, name: &'static str) -> Str {
        self.take_with(name, Self::string_at).unwrap_or_default()
    }

    fn string_at(&mut self, path: &Path<'_>, value: Node<'a>) -> Str {
        let text = match (self.typing, unwrap_single(self.typing, value).kind()) {
            (_, Kind::Null) => Some(Arc::from("")),
            (_, Kind::String(text)) => Some(Arc::from(text)),
            (Typing::Weak, Kind::Number(number)) => Some(Arc::from(number.to_string())),
            (Typing::Weak, Kind::Bool(flag)) => Some(Arc::from(if flag { "1" } else { "0" })),
            _ => None,
        };
        self.record_if_mismatch("a string", path, value, text).unwrap_or_else(|| Arc::from(""))
    }

    /// Reads a number, defaulting to zero.
    pub fn number<N: FromStr + Default>(&mut self, name: &'static str) -> N {
        self.optional_number(name).unwrap_or_default()
    }

    /// Reads an optional number.
    pub fn optional_number<N: FromStr + Default>(&mut self, name: &'static str) -> Option<N> {
        self.take_scalar(name, |fields, path, value| Some(fields.number_at(path, value)))
    }

    /// Reads a list of numbers.
    pub fn numbers<N: FromStr + Default>(&mut self, name: &'static str) -> Vec<N> {
        self.take_with(name, |fields, path, value| fields.list_at(path, value, Self::number_at))
            .unwrap_or_default()
    }

    fn number_at<N: FromStr + Default>(&mut self, path: &Path<'_>, value: Node<'a>) -> N {
        let number = match (self.typing, value.kind()) {
            (Typing::Strict, Kind::Number(number)) => number.to_string().parse().ok(),
            (Typing::Weak, Kind::Number(number)) => {
                let truncated = || (number.as_f64()? as i64).to_string().parse().ok();
                number.to_string().parse().ok().or_else(truncated)
            }
            (Typing::Weak, Kind::String("")) => return N::default(),
            (Typing::Weak, Kind::String(text)) => text.parse().ok(),
            (Typing::Weak, Kind::Bool(flag)) => u8::from(flag).to_string().parse().ok(),
            _ => None,
        };
        if number.is_none() {
            self.problems.push(Problem::invalid_number::<N>(&path.format(), value.value()));
        }
        number.unwrap_or_default()
    }

    /// Reads an optional boolean.
    pub fn flag(&mut self, name: &'static str) -> Option<bool> {
        self.take_scalar(name, Self::flag_at)
    }

    fn flag_at(&mut self, path: &Path<'_>, value: Node<'a>) -> Option<bool> {
        let flag = match (self.typing, value.kind()) {
            (_, Kind::Bool(flag)) => Some(flag),
            (Typing::Weak, Kind::String("")) => Some(false),
            (Typing::Weak, Kind::String(text)) => parse_bool(text),
            (Typing::Weak, Kind::Number(number)) => number.as_f64().map(|number| number != 0.0),
            _ => None,
        };
        self.record_if_mismatch("a boolean", path, value, flag)
    }

    /// Reads an optional duration, given as a Go duration string or a number of nanoseconds.
    pub fn duration(&mut self, name: &'static str) -> Option<GoDuration> {
        self.take_scalar(name, Self::duration_at)
    }

    fn duration_at(&mut self, path: &Path<'_>, value: Node<'a>) -> Option<GoDuration> {
        let duration = match value.kind() {
            // Treat an empty string as unset. Go's parser rejects it, but clients in other
            // languages send it instead of omitting the key.
            Kind::String("") => return None,
            Kind::String(text) => match text.parse() {
                Ok(duration) => Some(duration),
                Err(cause) => {
                    self.problems.push(Problem::Duration { path: path.format(), cause });
                    return None;
                }
            },
            Kind::Number(number) => {
                let truncated = || number.as_f64().map(|float| float as i64);
                number.as_i64().or_else(truncated).map(GoDuration)
            }
            _ => None,
        };
        self.record_if_mismatch("a duration such as \"10s\"", path, value, duration)
    }

    /// Returns the items of the list at `path`.
    fn list_items(&mut self, path: &Path<'_>, value: Node<'a>) -> Vec<Node<'a>> {
        match (self.typing, value.kind()) {
            (_, Kind::List(_)) => value.items(),
            (_, Kind::Null) | (Typing::Weak, Kind::Object(0)) => Vec::new(),
            (Typing::Weak, _) => vec![value],
            (Typing::Strict, _) => {
                self.problems.push(Problem::type_mismatch(&path.format(), "a list", value.value()));
                Vec::new()
            }
        }
    }

    fn list_at<T>(
        &mut self,
        path: &Path<'_>,
        value: Node<'a>,
        mut convert: impl FnMut(&mut Self, &Path<'_>, Node<'a>) -> T,
    ) -> Vec<T> {
        let items = self.list_items(path, value);
        let items = items.iter().enumerate();
        items.map(|(index, item)| convert(self, &Path::Index(path, index), *item)).collect()
    }

    /// Reads a list of strings.
    pub fn strings(&mut self, name: &'static str) -> Vec<Str> {
        self.optional_strings(name).unwrap_or_default()
    }

    /// Reads an optional list of strings.
    pub fn optional_strings(&mut self, name: &'static str) -> Option<Vec<Str>> {
        self.take_with(name, Self::strings_at)
    }

    fn strings_at(&mut self, path: &Path<'_>, value: Node<'a>) -> Vec<Str> {
        self.list_at(path, value, Self::string_at)
    }

    /// Returns the entries of an object with user-defined keys. Repeated HCL blocks are merged.
    fn map_entries(&mut self, path: &Path<'_>, value: Node<'a>) -> Vec<(Key<'a>, Node<'a>)> {
        let maps = match (self.typing, value.kind()) {
            (_, Kind::Object(_)) => return value.entries(),
            (Typing::Weak, Kind::List(_)) => value.items(),
            _ => vec![value],
        };
        if let Some(other) = maps.iter().find(|map| !map.is_object()) {
            self.problems.push(Problem::type_mismatch(&path.format(), "an object", other.value()));
        }
        maps.into_iter().flat_map(Node::entries).collect()
    }

    fn take_map<K: From<&'a str>, T, M: FromIterator<(K, T)> + Default>(
        &mut self,
        name: &'static str,
        mut convert: impl FnMut(&mut Self, &Path<'_>, Node<'a>) -> T,
    ) -> M {
        let map = self.take_with(name, |fields, path, value| {
            let entries = fields.map_entries(path, value);
            let entries = entries.iter().map(|(key, value)| {
                (key.text.into(), convert(fields, &Path::Key(path, key.text), *value))
            });
            entries.collect()
        });
        map.unwrap_or_default()
    }

    /// Reads a map of strings.
    pub fn string_map(&mut self, name: &'static str) -> BTreeMap<Str, Str> {
        self.take_map(name, Self::string_at)
    }

    /// Reads a map of string lists.
    pub fn string_list_map(&mut self, name: &'static str) -> BTreeMap<String, Vec<String>> {
        self.take_map(name, |fields, path, value| {
            fields.strings_at(path, value).iter().map(ToString::to_string).collect()
        })
    }

    /// Reads a map of objects.
    pub fn object_map<T>(
        &mut self,
        name: &'static str,
        mut read: impl FnMut(&mut Fields<'a, '_>) -> T,
    ) -> BTreeMap<Str, T> {
        self.take_map(name, |fields, path, value| fields.read(path, value, &mut read))
    }

    /// Reads an object with arbitrary contents, without decoding its values.
    pub fn object(&mut self, name: &'static str) -> Map<String, Value> {
        self.take_map(name, |_, _, value| value.to_value())
    }

    /// Reads the object at `path` with a new cursor and reports its unknown keys.
    fn read<T>(
        &mut self,
        path: &Path<'_>,
        value: Node<'a>,
        read: impl FnOnce(&mut Fields<'a, '_>) -> T,
    ) -> T {
        Fields::with_typing(self.typing, *path, value, self.problems).read_and_finish(read)
    }

    fn read_and_finish<T>(mut self, read: impl FnOnce(&mut Self) -> T) -> T {
        let result = read(&mut self);
        self.finish();
        result
    }

    /// Reads an optional nested object.
    pub fn nested<T>(
        &mut self,
        name: &'static str,
        read: impl FnOnce(&mut Fields<'a, '_>) -> T,
    ) -> Option<T> {
        self.take_with(name, |fields, path, value| fields.read(path, value, read))
    }

    /// Reads a list of objects.
    pub fn objects<T>(
        &mut self,
        name: &'static str,
        mut read: impl FnMut(&mut Fields<'a, '_>) -> T,
    ) -> Vec<T> {
        let objects = self.take_with(name, |fields, path, value| {
            fields.list_at(path, value, |fields, path, item| fields.read(path, item, &mut read))
        });
        objects.unwrap_or_default()
    }

    /// Records an error if the value of the key `name` is `""`.
    ///
    /// Use this for limits, where an empty string would otherwise be decoded as "no limit". Call it
    /// before reading the key, because reading consumes the key.
    pub fn reject_empty(&mut self, name: &str) {
        for (key, value) in &self.remaining {
            if matches!(value.kind(), Kind::String("")) && is_spelling_of(key.text, name) {
                let expected = "a non-empty value, or null for no limit";
                let path = self.path_of(key.text);
                self.problems.push(Problem::type_mismatch(&path, expected, value.value()));
            }
        }
    }

    /// Records that two keys of this object conflict.
    pub fn report_conflict(&mut self, first: &str, second: &str) {
        let first = self.path_of(first);
        let second = self.path_of(second);
        self.problems.push(Problem::Conflict { first, second });
    }

    /// Consumes the given keys without reading them.
    pub fn ignore(&mut self, names: &[&'static str]) {
        for name in names {
            self.take_entry(name);
        }
    }

    /// Discards all remaining keys instead of reporting them as unknown.
    pub fn ignore_remaining(&mut self) {
        self.remaining.clear();
    }

    /// Reports every remaining key as unknown.
    pub fn finish(&mut self) {
        for (key, _) in std::mem::take(&mut self.remaining) {
            let path = self.path_of(key.text);
            let suggestion = match self.problems.len() {
                ..MAX_SUGGESTIONS => closest_key(key.text, &self.requested),
                _ => None,
            };
            self.problems.push(Problem::UnknownKey { path, suggestion });
        }
    }
}

/// Decodes an object with strict typing, like Go's JSON decoder. Used for request bodies and for
/// service and check definitions.
///
/// # Errors
/// Returns the first unknown key or type mismatch.
pub fn decode<'a, T>(
    value: &'a Value,
    read: impl FnOnce(&mut Fields<'a, '_>) -> T,
) -> Result<T, Problem> {
    decode_node(Node::Value(value), read)
}

/// Like [`decode`], for JSON text. Ordinary input is decoded without building a [`Value`]. `parse`
/// handles all other input, such as invalid JSON, repeated keys and very large objects.
///
/// # Errors
/// Returns the error of `parse`, or the first unknown key or type mismatch.
pub fn decode_json<T, E: From<Problem>>(
    json: &[u8],
    parse: impl FnOnce(&[u8]) -> Result<Value, E>,
    read: impl FnOnce(&mut Fields<'_, '_>) -> T,
) -> Result<T, E> {
    let document = Document::parse(json);
    let value;
    let root = if let Some(document) = &document {
        Node::Document(document)
    } else {
        value = parse(json)?;
        Node::Value(&value)
    };
    Ok(decode_node(root, read)?)
}

fn decode_node<'a, T>(
    root: Node<'a>,
    read: impl FnOnce(&mut Fields<'a, '_>) -> T,
) -> Result<T, Problem> {
    let mut problems = Vec::new();
    let result = Fields::with_typing(Typing::Strict, Path::Root(""), root, &mut problems)
        .read_and_finish(read);
    problems.into_iter().next().map_or(Ok(result), Err)
}

/// Like [`decode`], but returns all errors instead of only the first.
pub fn problems<'a, T>(
    value: &'a Value,
    read: impl FnOnce(&mut Fields<'a, '_>) -> T,
) -> Vec<Problem> {
    let mut problems = Vec::new();
    Fields::with_typing(Typing::Strict, Path::Root(""), Node::Value(value), &mut problems)
        .read_and_finish(read);
    problems
}

/// Decodes an object with weak typing, as Consul does for config entries. Keys that `read` does not
/// consume are reported as problems.
pub fn read_object<'a, T>(
    path: &str,
    value: &'a Value,
    problems: &mut Vec<Problem>,
    read: impl FnOnce(&mut Fields<'a, '_>) -> T,
) -> T {
    Fields::new(path, value, problems).read_and_finish(read)
}

/// Unwraps a one-element list if `typing` is weak.
fn unwrap_single(typing: Typing, value: Node<'_>) -> Node<'_> {
    if typing == Typing::Weak && matches!(value.kind(), Kind::List(1)) {
        value.items().pop().unwrap_or(value)
    } else {
        value
    }
}

#[cfg(test)]
mod tests;
