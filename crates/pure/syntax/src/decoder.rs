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

mod problem;
mod unsupported;

use std::{collections::BTreeMap, str::FromStr, sync::Arc};

use serde_json::{Map, Value};

pub use problem::{Problem, Problems};
pub use unsupported::is_zero_value;

use crate::{duration::GoDuration, spelling, strconv::parse_bool};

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
    path: String,
    typing: Typing,
    remaining: Vec<(&'a str, &'a Value)>,
    /// Field names requested so far. They are the candidates for spelling suggestions on unknown
    /// keys.
    requested: Vec<&'static str>,
    problems: &'p mut Vec<Problem>,
}

/// Initial capacity of the list of requested field names, large enough for most objects.
const TYPICAL_KEY_COUNT: usize = 16;

/// Maximum number of errors that include a spelling suggestion. Bounds the work on untrusted input
/// with many unknown keys.
const MAX_SUGGESTIONS: usize = 20;

fn normalize_key(key: &str) -> impl Iterator<Item = char> + '_ {
    key.chars().filter(|c| *c != '_').map(|c| c.to_ascii_lowercase())
}

/// Returns `true` if `written` equals `name`, ignoring case and underscores.
pub fn is_spelling_of(written: &str, name: &str) -> bool {
    written == name || normalize_key(written).eq(normalize_key(name))
}

/// Returns the entry of `names` that is closest in spelling to the key `written`, or `None` if no
/// entry is close.
fn closest_key(written: &str, names: &[&'static str]) -> Option<&'static str> {
    // Truncate the key, so that a very long untrusted key cannot make the comparison expensive.
    let written: String = normalize_key(written).take(100).collect();
    spelling::closest(&written, names.iter().copied())
}

/// Joins an object's path and a key.
fn join_path(path: &str, key: &str) -> String {
    if path.is_empty() { key.to_owned() } else { [path, ".", key].concat() }
}

impl<'a, 'p> Fields<'a, 'p> {
    /// Creates a weakly typed cursor over `value`, which is located at `path` (`""` for the root).
    ///
    /// Records a type mismatch unless `value` is an object, `null`, or a one-element list of
    /// either.
    pub fn new(path: &str, value: &'a Value, problems: &'p mut Vec<Problem>) -> Self {
        Self::with_typing(Typing::Weak, path, value, problems)
    }

    fn with_typing(
        typing: Typing,
        path: &str,
        value: &'a Value,
        problems: &'p mut Vec<Problem>,
    ) -> Self {
        let single = unwrap_single(typing, value);
        if !single.is_object() && !single.is_null() {
            problems.push(Problem::type_mismatch(path, "an object", value));
        }
        let keys = single.as_object().into_iter().flatten();
        let remaining = keys.map(|(key, value)| (key.as_str(), value)).collect();
        Self { path: path.to_owned(), typing, remaining, requested: Vec::new(), problems }
    }

    /// Returns the full path of `key`.
    pub fn path_of(&self, key: &str) -> String {
        join_path(&self.path, key)
    }

    /// Returns `true` if the value of the key `name` is `[]` or `{}`.
    ///
    /// The list and map accessors do not distinguish an empty collection from an absent key. Call
    /// this method first, because reading a key consumes it.
    pub fn is_empty_collection(&self, name: &str) -> bool {
        self.remaining.iter().any(|(key, value)| {
            let is_empty = value.as_array().is_some_and(Vec::is_empty)
                || value.as_object().is_some_and(Map::is_empty);
            is_empty && is_spelling_of(key, name)
        })
    }

    /// Consumes the key `name` and returns its path and raw value. Returns `None` if the key is
    /// absent or `null`.
    pub fn take(&mut self, name: &'static str) -> Option<(String, &'a Value)> {
        if self.remaining.is_empty() {
            return None;
        }
        if self.requested.is_empty() {
            self.requested.reserve(TYPICAL_KEY_COUNT);
        }
        self.requested.push(name);
        let mut found: Option<(&'a str, &'a Value)> = None;
        let path = &self.path;
        let problems = &mut *self.problems;
        // Use a single pass, because untrusted input may contain many spellings of the same key.
        self.remaining.retain(|&(key, value)| {
            if !is_spelling_of(key, name) {
                return true;
            }
            match found {
                Some((first, earlier)) if earlier != value => problems.push(Problem::Conflict {
                    first: join_path(path, first),
                    second: join_path(path, key),
                }),
                _ => found = Some((key, value)),
            }
            false
        });
        let (key, value) = found.filter(|(_, value)| !value.is_null())?;
        Some((self.path_of(key), value))
    }

    /// Returns `true` if the value of the key `name` is an explicit `null`.
    ///
    /// The accessors do not distinguish `null` from an absent key. Call this method first, because
    /// reading a key consumes it.
    pub fn is_null(&self, name: &str) -> bool {
        self.remaining.iter().any(|(key, value)| value.is_null() && is_spelling_of(key, name))
    }

    /// Consumes a scalar value, unwrapping a one-element list under weak typing.
    fn take_scalar(&mut self, name: &'static str) -> Option<(String, &'a Value)> {
        let (path, value) = self.take(name)?;
        let value = unwrap_single(self.typing, value);
        (!value.is_null()).then_some((path, value))
    }

    /// Records a type mismatch at `path` if `converted` is `None`, and returns `converted`
    /// unchanged.
    fn record_if_mismatch<T>(
        &mut self,
        expected: &'static str,
        path: &str,
        value: &Value,
        converted: Option<T>,
    ) -> Option<T> {
        if converted.is_none() {
            self.problems.push(Problem::type_mismatch(path, expected, value));
        }
        converted
    }

    /// Reads a string, defaulting to `""`.
    pub fn text(&mut self, name: &'static str) -> Str {
        self.take(name).map_or_else(Str::default, |(path, value)| self.string_at(&path, value))
    }

    fn string_at(&mut self, path: &str, value: &Value) -> Str {
        let text = match (self.typing, unwrap_single(self.typing, value)) {
            (_, Value::Null) => Some(Arc::from("")),
            (_, Value::String(text)) => Some(Arc::from(text.as_str())),
            (Typing::Weak, Value::Number(number)) => Some(Arc::from(number.to_string())),
            (Typing::Weak, Value::Bool(flag)) => Some(Arc::from(if *flag { "1" } else { "0" })),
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
        let (path, value) = self.take_scalar(name)?;
        Some(self.number_at(&path, value))
    }

    /// Reads a list of numbers.
    pub fn numbers<N: FromStr + Default>(&mut self, name: &'static str) -> Vec<N> {
        let Some((path, value)) = self.take(name) else { return Vec::new() };
        let items = self.list_items(&path, value);
        items.into_iter().map(|(path, value)| self.number_at(&path, value)).collect()
    }

    fn number_at<N: FromStr + Default>(&mut self, path: &str, value: &Value) -> N {
        let number = match (self.typing, value) {
            (Typing::Strict, Value::Number(number)) => number.to_string().parse().ok(),
            (Typing::Weak, Value::Number(number)) => {
                let truncated = || (number.as_f64()? as i64).to_string().parse().ok();
                number.to_string().parse().ok().or_else(truncated)
            }
            (Typing::Weak, Value::String(text)) if text.is_empty() => return N::default(),
            (Typing::Weak, Value::String(text)) => text.parse().ok(),
            (Typing::Weak, Value::Bool(flag)) => u8::from(*flag).to_string().parse().ok(),
            _ => None,
        };
        if number.is_none() {
            self.problems.push(Problem::invalid_number::<N>(path, value));
        }
        number.unwrap_or_default()
    }

    /// Reads an optional boolean.
    pub fn flag(&mut self, name: &'static str) -> Option<bool> {
        let (path, value) = self.take_scalar(name)?;
        let flag = match (self.typing, value) {
            (_, Value::Bool(flag)) => Some(*flag),
            (Typing::Weak, Value::String(text)) if text.is_empty() => Some(false),
            (Typing::Weak, Value::String(text)) => parse_bool(text),
            (Typing::Weak, Value::Number(number)) => number.as_f64().map(|number| number != 0.0),
            _ => None,
        };
        self.record_if_mismatch("a boolean", &path, value, flag)
    }

    /// Reads an optional duration, given as a Go duration string or a number of nanoseconds.
    pub fn duration(&mut self, name: &'static str) -> Option<GoDuration> {
        let (path, value) = self.take_scalar(name)?;
        let duration = match value {
            // Treat an empty string as unset. Go's parser rejects it, but clients in other
            // languages send it instead of omitting the key.
            Value::String(text) if text.is_empty() => return None,
            Value::String(text) => match text.parse() {
                Ok(duration) => Some(duration),
                Err(cause) => {
                    self.problems.push(Problem::Duration { path, cause });
                    return None;
                }
            },
            Value::Number(number) => {
                let truncated = || number.as_f64().map(|float| float as i64);
                number.as_i64().or_else(truncated).map(GoDuration)
            }
            _ => None,
        };
        self.record_if_mismatch("a duration such as \"10s\"", &path, value, duration)
    }

    /// Returns the items of the list at `path`, each with its own path.
    fn list_items(&mut self, path: &str, value: &'a Value) -> Vec<(String, &'a Value)> {
        let items = match (self.typing, value) {
            (_, Value::Array(items)) => items.as_slice(),
            (_, Value::Null) => &[],
            (Typing::Weak, Value::Object(map)) if map.is_empty() => &[],
            (Typing::Weak, single) => std::slice::from_ref(single),
            (Typing::Strict, _) => {
                self.problems.push(Problem::type_mismatch(path, "a list", value));
                &[]
            }
        };
        items.iter().enumerate().map(|(i, item)| (format!("{path}[{i}]"), item)).collect()
    }

    /// Reads a list of strings.
    pub fn strings(&mut self, name: &'static str) -> Vec<Str> {
        self.take(name).map_or_else(Vec::new, |(path, value)| self.strings_at(&path, value))
    }

    /// Reads an optional list of strings.
    pub fn optional_strings(&mut self, name: &'static str) -> Option<Vec<Str>> {
        self.take(name).map(|(path, value)| self.strings_at(&path, value))
    }

    fn strings_at(&mut self, path: &str, value: &'a Value) -> Vec<Str> {
        let items = self.list_items(path, value);
        items.into_iter().map(|(path, value)| self.string_at(&path, value)).collect()
    }

    /// Returns the entries of an object with user-defined keys, each with its path. Repeated HCL
    /// blocks are merged.
    fn take_map_entries(&mut self, name: &'static str) -> Vec<(&'a str, String, &'a Value)> {
        let Some((path, value)) = self.take(name) else { return Vec::new() };
        let maps = match (self.typing, value) {
            (Typing::Weak, Value::Array(items)) => items.as_slice(),
            (_, single) => std::slice::from_ref(single),
        };
        if let Some(other) = maps.iter().find(|map| !map.is_object()) {
            self.problems.push(Problem::type_mismatch(&path, "an object", other));
        }
        let pairs = maps.iter().filter_map(Value::as_object).flatten();
        pairs.map(|(key, value)| (key.as_str(), join_path(&path, key), value)).collect()
    }

    /// Reads a map of strings.
    pub fn string_map(&mut self, name: &'static str) -> BTreeMap<Str, Str> {
        let pairs = self.take_map_entries(name).into_iter();
        pairs.map(|(key, path, value)| (Arc::from(key), self.string_at(&path, value))).collect()
    }

    /// Reads a map of string lists.
    pub fn string_list_map(&mut self, name: &'static str) -> BTreeMap<String, Vec<String>> {
        let owned = |strings: Vec<Str>| strings.iter().map(ToString::to_string).collect();
        let pairs = self.take_map_entries(name).into_iter();
        pairs
            .map(|(key, path, value)| (key.to_owned(), owned(self.strings_at(&path, value))))
            .collect()
    }

    /// Reads a map of objects.
    pub fn object_map<T>(
        &mut self,
        name: &'static str,
        mut read: impl FnMut(&mut Fields<'a, '_>) -> T,
    ) -> BTreeMap<Str, T> {
        let pairs = self.take_map_entries(name).into_iter();
        pairs
            .map(|(key, path, value)| (Arc::from(key), self.read(&path, value, &mut read)))
            .collect()
    }

    /// Reads an object with arbitrary contents, without decoding its values.
    pub fn object(&mut self, name: &'static str) -> Map<String, Value> {
        let pairs = self.take_map_entries(name).into_iter();
        pairs.map(|(key, _, value)| (key.to_owned(), value.clone())).collect()
    }

    /// Reads the object at `path` with a new cursor and reports its unknown keys.
    fn read<T>(
        &mut self,
        path: &str,
        value: &'a Value,
        read: impl FnOnce(&mut Fields<'a, '_>) -> T,
    ) -> T {
        Fields::with_typing(self.typing, path, value, self.problems).read_and_finish(read)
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
        let (path, value) = self.take(name)?;
        Some(self.read(&path, value, read))
    }

    /// Reads a list of objects.
    pub fn objects<T>(
        &mut self,
        name: &'static str,
        mut read: impl FnMut(&mut Fields<'a, '_>) -> T,
    ) -> Vec<T> {
        let Some((path, value)) = self.take(name) else { return Vec::new() };
        let items = self.list_items(&path, value);
        items.into_iter().map(|(path, value)| self.read(&path, value, &mut read)).collect()
    }

    /// Records an error if the value of the key `name` is `""`.
    ///
    /// Use this for limits, where an empty string would otherwise be decoded as "no limit". Call it
    /// before reading the key, because reading consumes the key.
    pub fn reject_empty(&mut self, name: &str) {
        for (key, value) in &self.remaining {
            if value.as_str() == Some("") && is_spelling_of(key, name) {
                let expected = "a non-empty value, or null for no limit";
                self.problems.push(Problem::type_mismatch(
                    &join_path(&self.path, key),
                    expected,
                    value,
                ));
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
            self.take(name);
        }
    }

    /// Discards all remaining keys instead of reporting them as unknown.
    pub fn ignore_remaining(&mut self) {
        self.remaining.clear();
    }

    /// Reports every remaining key as unknown.
    pub fn finish(&mut self) {
        for (key, _) in std::mem::take(&mut self.remaining) {
            let path = self.path_of(key);
            let suggestion = match self.problems.len() {
                ..MAX_SUGGESTIONS => closest_key(key, &self.requested),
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
    let mut problems = Vec::new();
    let result =
        Fields::with_typing(Typing::Strict, "", value, &mut problems).read_and_finish(read);
    problems.into_iter().next().map_or(Ok(result), Err)
}

/// Like [`decode`], but returns all errors instead of only the first.
pub fn problems<'a, T>(
    value: &'a Value,
    read: impl FnOnce(&mut Fields<'a, '_>) -> T,
) -> Vec<Problem> {
    let mut problems = Vec::new();
    Fields::with_typing(Typing::Strict, "", value, &mut problems).read_and_finish(read);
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
fn unwrap_single(typing: Typing, value: &Value) -> &Value {
    match value {
        Value::Array(items) if typing == Typing::Weak && items.len() == 1 => &items[0],
        other => other,
    }
}

#[cfg(test)]
mod tests;
