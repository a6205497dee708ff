//! Reading what people write: keys in any official spelling, and every unknown key found and named.
//! What may stand for a string or a number depends on where it was written: see [`decode`] and
//! [`read_object`].
//!
//! ```
//! use syntax::decoder::decode;
//! let body = serde_json::json!({"service_name": "web", "Port": 80});
//! let read = decode(&body, |fields| (fields.text("ServiceName"), fields.number::<u16>("Port")));
//! assert_eq!(read, Ok(("web".into(), 80)));
//! let refused = decode(&serde_json::json!({"Port": "80"}), |fields| fields.number::<u16>("Port"));
//! let text = r#""Port" expected a number from 0 to 65535, got a string"#;
//! assert_eq!(refused.unwrap_err().to_string(), text);
//! ```

mod problem;
mod unsupported;

use std::{collections::BTreeMap, str::FromStr, sync::Arc};

use serde_json::{Map, Value};

pub use problem::{Problem, Problems};
pub use unsupported::is_zero_value;

use crate::{duration::GoDuration, spelling, strconv::parse_bool};

type Str = Arc<str>;

/// Which values stand for which kind. `null` is always the same as nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Typing {
    /// A string is a string, and a list a list.
    Strict,
    /// Strings, numbers and booleans stand for each other, and a list of one for what is in it, as
    /// in HCL1.
    Weak,
}

/// A cursor over the keys of one object. Each reader takes the official CamelCase name; a key
/// matches when it is equal without regard to case and underscores.
#[derive(Debug)]
pub struct Fields<'a, 'p> {
    path: String,
    typing: Typing,
    left: Vec<(&'a str, &'a Value)>,
    /// The names that were asked for while a key was left: what such a key may have meant.
    asked: Vec<&'static str>,
    problems: &'p mut Vec<Problem>,
}

/// Number of keys that most objects may have.
const USUAL_KEYS: usize = 16;

/// How many problems of one text get a proposal: a stranger may send a hundred thousand.
const MOST_PROPOSALS: usize = 20;

fn plain(key: &str) -> impl Iterator<Item = char> + '_ {
    key.chars().filter(|c| *c != '_').map(|c| c.to_ascii_lowercase())
}

/// Whether `written` is a spelling of the official key `name`.
pub fn is_spelling_of(written: &str, name: &str) -> bool {
    written == name || plain(written).eq(plain(name))
}

/// The official name that `written` is nearly a spelling of.
fn closest_key(written: &str, names: &[&'static str]) -> Option<&'static str> {
    // A stranger's key may be long.
    let written: String = plain(written).take(100).collect();
    spelling::closest(&written, names.iter().copied())
}

/// The path of a key below the object at `path`.
fn below(path: &str, key: &str) -> String {
    if path.is_empty() { key.to_owned() } else { [path, ".", key].concat() }
}

impl<'a, 'p> Fields<'a, 'p> {
    /// A weakly typed cursor over `value`, which stands at `path` (`""` at the top). Anything but
    /// an object (or a list of one) is a problem.
    pub fn of(path: &str, value: &'a Value, problems: &'p mut Vec<Problem>) -> Self {
        Self::typed(Typing::Weak, path, value, problems)
    }

    fn typed(typing: Typing, path: &str, value: &'a Value, problems: &'p mut Vec<Problem>) -> Self {
        let single = only_one(typing, value);
        if !single.is_object() && !single.is_null() {
            problems.push(Problem::kind(path, "an object", value));
        }
        let keys = single.as_object().into_iter().flatten();
        let left = keys.map(|(key, value)| (key.as_str(), value)).collect();
        Self { path: path.to_owned(), typing, left, asked: Vec::new(), problems }
    }

    /// The path of a key below this object.
    pub fn path_of(&self, key: &str) -> String {
        below(&self.path, key)
    }

    /// Whether `name` is `[]` or `{}`, which the readers take for absent. Call it before them.
    pub fn is_empty_collection(&self, name: &str) -> bool {
        self.left.iter().any(|(key, value)| {
            let is_empty = value.as_array().is_some_and(Vec::is_empty)
                || value.as_object().is_some_and(Map::is_empty);
            is_empty && is_spelling_of(key, name)
        })
    }

    /// Takes the raw value of `name`, if it is there and not `null`.
    pub fn take(&mut self, name: &'static str) -> Option<(String, &'a Value)> {
        if self.left.is_empty() {
            return None;
        }
        if self.asked.is_empty() {
            self.asked.reserve(USUAL_KEYS);
        }
        self.asked.push(name);
        let mut found: Option<(&'a str, &'a Value)> = None;
        let (path, problems) = (&self.path, &mut *self.problems);
        // In one pass: a stranger may spell one key in a hundred thousand ways.
        self.left.retain(|&(key, value)| {
            if !is_spelling_of(key, name) {
                return true;
            }
            match found {
                Some((first, earlier)) if earlier != value => problems
                    .push(Problem::Twice { first: below(path, first), second: below(path, key) }),
                _ => found = Some((key, value)),
            }
            false
        });
        let (key, value) = found.filter(|(_, value)| !value.is_null())?;
        Some((self.path_of(key), value))
    }

    /// Whether `name` is given as `null`, which the readers take for absent. Call it before them.
    pub fn is_null(&self, name: &str) -> bool {
        self.left.iter().any(|(key, value)| value.is_null() && is_spelling_of(key, name))
    }

    /// Takes a value that is no list.
    fn single(&mut self, name: &'static str) -> Option<(String, &'a Value)> {
        let (path, value) = self.take(name)?;
        let value = only_one(self.typing, value);
        (!value.is_null()).then_some((path, value))
    }

    /// What was made of the value at `path`; if nothing, that is a problem.
    fn expect<T>(
        &mut self,
        expected: &'static str,
        path: &str,
        value: &Value,
        read: Option<T>,
    ) -> Option<T> {
        if read.is_none() {
            self.problems.push(Problem::kind(path, expected, value));
        }
        read
    }

    /// A string, `""` when absent.
    pub fn text(&mut self, name: &'static str) -> Str {
        self.take(name).map_or_else(Str::default, |(path, value)| self.text_at(&path, value))
    }

    fn text_at(&mut self, path: &str, value: &Value) -> Str {
        let text = match (self.typing, only_one(self.typing, value)) {
            (_, Value::Null) => Some(Arc::from("")),
            (_, Value::String(text)) => Some(Arc::from(text.as_str())),
            (Typing::Weak, Value::Number(number)) => Some(Arc::from(number.to_string())),
            (Typing::Weak, Value::Bool(flag)) => Some(Arc::from(if *flag { "1" } else { "0" })),
            _ => None,
        };
        self.expect("a string", path, value, text).unwrap_or_else(|| Arc::from(""))
    }

    /// A number, zero when absent.
    pub fn number<N: FromStr + Default>(&mut self, name: &'static str) -> N {
        self.number_if_any(name).unwrap_or_default()
    }

    /// The same, `None` when absent.
    pub fn number_if_any<N: FromStr + Default>(&mut self, name: &'static str) -> Option<N> {
        let (path, value) = self.single(name)?;
        Some(self.number_at(&path, value))
    }

    /// A list of numbers.
    pub fn numbers<N: FromStr + Default>(&mut self, name: &'static str) -> Vec<N> {
        let Some((path, value)) = self.take(name) else { return Vec::new() };
        let items = self.items(&path, value);
        items.into_iter().map(|(path, value)| self.number_at(&path, value)).collect()
    }

    fn number_at<N: FromStr + Default>(&mut self, path: &str, value: &Value) -> N {
        let number = match (self.typing, value) {
            (Typing::Strict, Value::Number(number)) => number.to_string().parse().ok(),
            (Typing::Weak, Value::Number(number)) => {
                let cut = || (number.as_f64()? as i64).to_string().parse().ok();
                number.to_string().parse().ok().or_else(cut)
            }
            (Typing::Weak, Value::String(text)) if text.is_empty() => return N::default(),
            (Typing::Weak, Value::String(text)) => text.parse().ok(),
            (Typing::Weak, Value::Bool(flag)) => u8::from(*flag).to_string().parse().ok(),
            _ => None,
        };
        if number.is_none() {
            self.problems.push(Problem::number::<N>(path, value));
        }
        number.unwrap_or_default()
    }

    /// A boolean, `None` when absent.
    pub fn flag(&mut self, name: &'static str) -> Option<bool> {
        let (path, value) = self.single(name)?;
        let flag = match (self.typing, value) {
            (_, Value::Bool(flag)) => Some(*flag),
            (Typing::Weak, Value::String(text)) if text.is_empty() => Some(false),
            (Typing::Weak, Value::String(text)) => parse_bool(text),
            (Typing::Weak, Value::Number(number)) => number.as_f64().map(|number| number != 0.0),
            _ => None,
        };
        self.expect("a boolean", &path, value, flag)
    }

    /// A duration, `None` when absent: a Go duration text or a number of nanoseconds.
    pub fn duration(&mut self, name: &'static str) -> Option<GoDuration> {
        let (path, value) = self.single(name)?;
        let duration = match value {
            // Go would refuse the empty text; Go clients leave the key out, other clients send it
            // empty.
            Value::String(text) if text.is_empty() => return None,
            Value::String(text) => match text.parse() {
                Ok(duration) => Some(duration),
                Err(cause) => {
                    self.problems.push(Problem::Duration { path, cause });
                    return None;
                }
            },
            Value::Number(number) => {
                let cut = || number.as_f64().map(|float| float as i64);
                number.as_i64().or_else(cut).map(GoDuration)
            }
            _ => None,
        };
        self.expect("a duration such as \"10s\"", &path, value, duration)
    }

    /// The items of the list at `path`, each with its own path.
    fn items(&mut self, path: &str, value: &'a Value) -> Vec<(String, &'a Value)> {
        let items = match (self.typing, value) {
            (_, Value::Array(items)) => items.as_slice(),
            (_, Value::Null) => &[],
            (Typing::Weak, Value::Object(map)) if map.is_empty() => &[],
            (Typing::Weak, single) => std::slice::from_ref(single),
            (Typing::Strict, _) => {
                self.problems.push(Problem::kind(path, "a list", value));
                &[]
            }
        };
        items.iter().enumerate().map(|(i, item)| (format!("{path}[{i}]"), item)).collect()
    }

    /// A list of strings.
    pub fn texts(&mut self, name: &'static str) -> Vec<Str> {
        self.take(name).map_or_else(Vec::new, |(path, value)| self.texts_at(&path, value))
    }

    /// The same, `None` when absent.
    pub fn texts_if_any(&mut self, name: &'static str) -> Option<Vec<Str>> {
        self.take(name).map(|(path, value)| self.texts_at(&path, value))
    }

    fn texts_at(&mut self, path: &str, value: &'a Value) -> Vec<Str> {
        let items = self.items(path, value);
        items.into_iter().map(|(path, value)| self.text_at(&path, value)).collect()
    }

    /// The pairs of an object whose keys are the user's own, each with its path. HCL1 blocks of one
    /// name are merged.
    fn pairs(&mut self, name: &'static str) -> Vec<(&'a str, String, &'a Value)> {
        let Some((path, value)) = self.take(name) else { return Vec::new() };
        let maps = match (self.typing, value) {
            (Typing::Weak, Value::Array(items)) => items.as_slice(),
            (_, single) => std::slice::from_ref(single),
        };
        if let Some(other) = maps.iter().find(|map| !map.is_object()) {
            self.problems.push(Problem::kind(&path, "an object", other));
        }
        let pairs = maps.iter().filter_map(Value::as_object).flatten();
        pairs.map(|(key, value)| (key.as_str(), below(&path, key), value)).collect()
    }

    /// A map of strings.
    pub fn text_map(&mut self, name: &'static str) -> BTreeMap<Str, Str> {
        let pairs = self.pairs(name).into_iter();
        pairs.map(|(key, path, value)| (Arc::from(key), self.text_at(&path, value))).collect()
    }

    /// A map of lists of strings.
    pub fn text_lists(&mut self, name: &'static str) -> BTreeMap<String, Vec<String>> {
        let owned = |texts: Vec<Str>| texts.iter().map(ToString::to_string).collect();
        let pairs = self.pairs(name).into_iter();
        pairs
            .map(|(key, path, value)| (key.to_owned(), owned(self.texts_at(&path, value))))
            .collect()
    }

    /// A map of objects.
    pub fn members<T>(
        &mut self,
        name: &'static str,
        mut read: impl FnMut(&mut Fields<'a, '_>) -> T,
    ) -> BTreeMap<Str, T> {
        let pairs = self.pairs(name).into_iter();
        pairs
            .map(|(key, path, value)| (Arc::from(key), self.read(&path, value, &mut read)))
            .collect()
    }

    /// An opaque object, kept as it is.
    pub fn object(&mut self, name: &'static str) -> Map<String, Value> {
        let pairs = self.pairs(name).into_iter();
        pairs.map(|(key, _, value)| (key.to_owned(), value.clone())).collect()
    }

    /// Reads the object at `path` with its own cursor, to its end.
    fn read<T>(
        &mut self,
        path: &str,
        value: &'a Value,
        read: impl FnOnce(&mut Fields<'a, '_>) -> T,
    ) -> T {
        Fields::typed(self.typing, path, value, self.problems).read_whole(read)
    }

    fn read_whole<T>(mut self, read: impl FnOnce(&mut Self) -> T) -> T {
        let result = read(&mut self);
        self.finish();
        result
    }

    /// Reads the object at `name` with its own cursor; `None` when it is absent.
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
        let items = self.items(&path, value);
        items.into_iter().map(|(path, value)| self.read(&path, value, &mut read)).collect()
    }

    /// Rejects `""` for a limit, which the readers take for "no limit". Call it before them.
    pub fn reject_empty(&mut self, name: &str) {
        for (key, value) in &self.left {
            if value.as_str() == Some("") && is_spelling_of(key, name) {
                let expected = "a non-empty value, or null for no limit";
                self.problems.push(Problem::kind(&below(&self.path, key), expected, value));
            }
        }
    }

    /// Two keys of this object contradict each other.
    pub fn conflict(&mut self, first: &str, second: &str) {
        let (first, second) = (self.path_of(first), self.path_of(second));
        self.problems.push(Problem::Twice { first, second });
    }

    /// Skips keys that belong to somebody else.
    pub fn ignore(&mut self, names: &[&'static str]) {
        for name in names {
            self.take(name);
        }
    }

    /// Takes no offence at keys that nobody has asked for so far.
    pub fn ignore_others(&mut self) {
        self.left.clear();
    }

    /// Every key that nobody asked for is a problem.
    pub fn finish(&mut self) {
        for (key, _) in std::mem::take(&mut self.left) {
            let path = self.path_of(key);
            let meant = match self.problems.len() {
                ..MOST_PROPOSALS => closest_key(key, &self.asked),
                _ => None,
            };
            self.problems.push(Problem::Unknown { path, meant });
        }
    }
}

/// Reads an object as Go's JSON decoder does: the body of a request, and the definition of a
/// service or check wherever it is written.
///
/// # Errors
/// The first key that is unknown, or has a value of the wrong kind.
pub fn decode<'a, T>(
    value: &'a Value,
    read: impl FnOnce(&mut Fields<'a, '_>) -> T,
) -> Result<T, Problem> {
    let mut problems = Vec::new();
    let result = Fields::typed(Typing::Strict, "", value, &mut problems).read_whole(read);
    problems.into_iter().next().map_or(Ok(result), Err)
}

/// All that [`decode`] would refuse in an object, not only the first.
pub fn problems<'a, T>(
    value: &'a Value,
    read: impl FnOnce(&mut Fields<'a, '_>) -> T,
) -> Vec<Problem> {
    let mut problems = Vec::new();
    Fields::typed(Typing::Strict, "", value, &mut problems).read_whole(read);
    problems
}

/// Reads an object as the official build reads configuration entries, which is weakly typed. Keys
/// that `read` does not take are problems.
pub fn read_object<'a, T>(
    path: &str,
    value: &'a Value,
    problems: &mut Vec<Problem>,
    read: impl FnOnce(&mut Fields<'a, '_>) -> T,
) -> T {
    Fields::of(path, value, problems).read_whole(read)
}

/// Where no list is asked for, a list of one stands for its element if `typing` is weak.
fn only_one(typing: Typing, value: &Value) -> &Value {
    match value {
        Value::Array(items) if typing == Typing::Weak && items.len() == 1 => &items[0],
        other => other,
    }
}

#[cfg(test)]
mod tests;
