//! Compares JSON values field by field, and writes each difference as `Field.Path = value`.
//!
//! Values are compared in full, and only hidden when they are written. A changed secret is
//! therefore a difference too.

use std::collections::BTreeSet;

use serde_json::{Map, Value};

use super::{Difference, Sign};
use crate::sanitize_name;

/// Fields that hold a map, for which empty and absent mean the same. Any other empty object can
/// switch a feature on with its defaults.
const MAP_FIELDS: [&str; 4] = ["Add", "Set", "Config", "Arguments"];

/// Parts of the names of fields and headers that hold secrets, in lowercase and without
/// punctuation.
const SECRET_WORDS: [&str; 8] = [
    "privatekey",
    "password",
    "secret",
    "token",
    "credential",
    "authorization",
    "apikey",
    "accesskey",
];

/// Whole names of such fields. A key set can hold symmetric keys, and `KeyValues` is the
/// environment of a Wasm plugin.
const SECRET_NAMES: [&str; 4] = ["JWKS", "KeyValues", "cookie", "set-cookie"];

/// Fields that hold the value of a header, or match it.
const VALUE_FIELDS: [&str; 6] = ["Value", "Exact", "Prefix", "Suffix", "Contains", "Regex"];

/// The position of a value in an entry.
#[derive(Default)]
struct Path {
    /// Truncated, because every value below it repeats it.
    text: String,
    is_secret: bool,
}

impl Path {
    fn field(&self, name: &str, parent: &Map<String, Value>) -> Self {
        // A list of headers has the form `[{"Key": "Authorization", "Value": "…"}]`.
        let is_secret_value = is_one_of(name, &VALUE_FIELDS)
            && parent.iter().any(|(key, value)| {
                is_one_of(key, &["Key", "Name"]) && value.as_str().is_some_and(is_secret_name)
            });
        let separator = if self.text.is_empty() { "" } else { "." };
        Self {
            text: sanitize_name(&format!("{}{separator}{name}", self.text)),
            is_secret: self.is_secret || is_secret_name(name) || is_secret_value,
        }
    }

    fn item(&self, position: usize) -> Self {
        Self {
            text: sanitize_name(&format!("{}[{position}]", self.text)),
            is_secret: self.is_secret,
        }
    }
}

fn is_one_of(name: &str, names: &[&str]) -> bool {
    names.iter().any(|it| it.eq_ignore_ascii_case(name))
}

fn has_secret_word(text: &str) -> bool {
    let letters = text.chars().filter(char::is_ascii_alphanumeric);
    let letters: String = letters.map(|letter| letter.to_ascii_lowercase()).collect();
    SECRET_WORDS.iter().any(|word| letters.contains(word))
}

fn is_secret_name(name: &str) -> bool {
    has_secret_word(name) || is_one_of(name, &SECRET_NAMES)
}

/// Returns `true` for credentials in a header or URL, and for embedded text that mentions any, such
/// as PEM, Lua or Envoy's JSON. A plain name like `token-service` is not one.
fn is_secret_text(text: &str) -> bool {
    let scheme = text.split_once(' ').map_or("", |(first, _)| first);
    let after_scheme = text.split_once("://").map_or("", |(_, rest)| rest);
    is_one_of(scheme, &["Bearer", "Basic"])
        || after_scheme.split('/').next().is_some_and(|authority| authority.contains('@'))
        || (text.contains([' ', '\n', '"', '=']) && has_secret_word(text))
}

/// Returns `true` if the value is what an unset field is serialized as.
fn is_blank(value: &Value) -> bool {
    match value {
        Value::Null => true,
        Value::Bool(is_set) => !is_set,
        Value::Number(_) => false,
        Value::String(text) => text.is_empty(),
        Value::Array(items) => items.is_empty(),
        Value::Object(fields) => fields.values().all(is_blank),
    }
}

fn is_absent(name: &str, value: &Value) -> bool {
    match value {
        Value::Array(items) => items.is_empty(),
        Value::Object(fields) => fields.is_empty() && MAP_FIELDS.contains(&name),
        other => other.is_null(),
    }
}

/// Lists the fields that are set in an object.
pub(super) fn list(sign: Sign, object: &Value) -> Vec<Difference> {
    let mut lines = Vec::new();
    if !is_blank(object) {
        write(sign, &Path::default(), object, &mut lines);
    }
    lines
}

/// Lists the differences between two objects.
pub(super) fn compare(old: &Value, new: &Value) -> Vec<Difference> {
    let mut lines = Vec::new();
    compare_at([&Path::default(), &Path::default()], old, new, &mut lines);
    lines
}

/// Each side has its own path, because the positions in a list can differ.
fn compare_at(paths: [&Path; 2], old: &Value, new: &Value, lines: &mut Vec<Difference>) {
    let [old_path, new_path] = paths;
    match (old, new) {
        _ if old == new => {}
        (Value::Object(old), Value::Object(new)) => {
            let names: BTreeSet<&String> = old.keys().chain(new.keys()).collect();
            for name in names {
                let [old_value, new_value] = [old, new].map(|fields| {
                    fields.get(name).filter(|it| !is_absent(name, it)).unwrap_or(&Value::Null)
                });
                if old_value != new_value {
                    let paths = [&old_path.field(name, old), &new_path.field(name, new)];
                    compare_at(paths, old_value, new_value, lines);
                }
            }
        }
        (Value::Array(old), Value::Array(new)) => compare_lists(paths, old, new, lines),
        _ => {
            let sides = [(Sign::Removed, old_path, old, new), (Sign::Added, new_path, new, old)];
            for (sign, path, value, other) in sides {
                if !value.is_null() && (!is_blank(value) || is_blank(other)) {
                    write(sign, path, value, lines);
                }
            }
        }
    }
}

/// Compares by position, apart from the common end, so that one insertion does not show every later
/// item as changed.
fn compare_lists(paths: [&Path; 2], old: &[Value], new: &[Value], lines: &mut Vec<Difference>) {
    let common_end = old.iter().rev().zip(new.iter().rev()).take_while(|(a, b)| a == b).count();
    let old = &old[..old.len() - common_end];
    let new = &new[..new.len() - common_end];
    for position in 0..old.len().max(new.len()) {
        let [old_path, new_path] = paths.map(|path| path.item(position));
        match (old.get(position), new.get(position)) {
            (Some(old), Some(new)) => compare_at([&old_path, &new_path], old, new, lines),
            (Some(old), None) => write(Sign::Removed, &old_path, old, lines),
            (None, Some(new)) => write(Sign::Added, &new_path, new, lines),
            (None, None) => {}
        }
    }
}

/// Writes at least one line for `value`.
fn write(sign: Sign, path: &Path, value: &Value, lines: &mut Vec<Difference>) {
    match value {
        Value::Object(fields) if !is_blank(value) => {
            for (name, value) in fields.iter().filter(|(_, value)| !is_blank(value)) {
                write(sign, &path.field(name, fields), value, lines);
            }
        }
        Value::Array(items) if !items.is_empty() => {
            for (position, item) in items.iter().enumerate() {
                write(sign, &path.item(position), item, lines);
            }
        }
        _ => {
            let is_hidden = value.as_str().is_some_and(is_secret_text)
                || (path.is_secret && !is_blank(value) && !value.is_boolean());
            let value = if is_hidden { "(hidden)".to_owned() } else { value.to_string() };
            lines.push(Difference { sign, text: format!("{} = {value}", path.text) });
        }
    }
}
