//! The merged settings, with one value per key, and typed accessors.

use std::collections::BTreeMap;
use std::fmt;

use serde_json::{Map, Value};
use syntax::duration::GoDuration;

use crate::key::Kind;
use crate::keys;
use crate::setting::{Origin, Setting, combine};
use crate::source::Source;

/// The merged settings of all sources, by dotted path.
#[derive(Clone)]
pub struct Settings {
    dev: bool,
    by_path: BTreeMap<String, Setting>,
    /// Origin of each block in a block list, keyed by the list's path.
    block_origins: BTreeMap<String, Vec<Origin>>,
}

impl Settings {
    /// Creates empty settings, without defaults. Dev mode is passed in because it has no
    /// configuration key.
    pub fn new(dev: bool) -> Self {
        Self { dev, by_path: BTreeMap::new(), block_origins: BTreeMap::new() }
    }

    /// Returns `true` in dev mode (`-dev`).
    pub(crate) fn is_dev(&self) -> bool {
        self.dev
    }

    /// Applies a higher-precedence source: lists are appended, maps are merged, and other values
    /// are replaced.
    pub fn overlay(&mut self, source: Source) {
        for setting in source.settings {
            if let (Kind::Blocks, Some(blocks)) = (setting.key.kind, setting.value.as_array()) {
                let origins = self.block_origins.entry(setting.path.clone()).or_default();
                origins.extend(blocks.iter().map(|_| setting.origin.clone()));
            }
            match self.by_path.get_mut(&setting.path) {
                None => {
                    self.by_path.insert(setting.path.clone(), setting);
                }
                Some(earlier) => {
                    combine(&mut earlier.value, setting.value);
                    earlier.origin = setting.origin;
                }
            }
        }
    }

    pub fn get(&self, path: &str) -> Option<&Setting> {
        self.by_path.get(path)
    }

    /// Replaces the value of an existing setting.
    pub(crate) fn replace(&mut self, path: &str, value: Value) {
        if let Some(setting) = self.by_path.get_mut(path) {
            setting.value = value;
        }
    }

    /// Returns the effective value for display, or null for an unknown key.
    ///
    /// Durations are formatted as in Go, potential secrets are replaced by `hidden`, and unset keys
    /// yield their type's zero value.
    pub fn display_value(&self, path: &str) -> Value {
        let Some(key) = keys::find(path) else { return Value::Null };
        if key.is_secret() {
            return "hidden".into();
        }
        let value = self.get(path).map(Setting::redacted_value);
        match (key.kind, value) {
            (Kind::Duration, value) => {
                let raw = value.as_ref().and_then(Value::as_str).unwrap_or_default();
                let duration = raw.parse().unwrap_or(GoDuration::from_secs(0));
                duration.to_string().into()
            }
            (_, Some(value)) => value,
            (Kind::Bool, None) => false.into(),
            (Kind::Int | Kind::Float | Kind::Port, None) => 0.into(),
            (Kind::String | Kind::Secret, None) => "".into(),
            (Kind::StringList | Kind::Blocks, None) => Value::Array(Vec::new()),
            (Kind::StringMap | Kind::Any, None) => Value::Object(Map::new()),
        }
    }

    /// Iterates over all settings in path order.
    pub fn iter(&self) -> impl Iterator<Item = &Setting> {
        self.by_path.values()
    }

    /// Returns `true` if the key was set explicitly rather than defaulted.
    pub fn is_explicit(&self, path: &str) -> bool {
        self.get(path).is_some_and(|setting| setting.origin.is_explicit())
    }

    pub(crate) fn bool(&self, path: &str) -> Option<bool> {
        self.get(path)?.value.as_bool()
    }

    pub(crate) fn int(&self, path: &str) -> Option<i64> {
        self.get(path)?.value.as_i64()
    }

    /// Returns a string setting, or `None` if it is unset or empty. For most keys, an empty string
    /// means unset.
    pub(crate) fn text(&self, path: &str) -> Option<&str> {
        self.get(path)?.value.as_str().filter(|text| !text.is_empty())
    }

    /// Returns a string, or `""` if unset.
    pub(crate) fn text_or_empty(&self, path: &str) -> &str {
        self.text(path).unwrap_or_default()
    }

    pub(crate) fn strings(&self, path: &str) -> Vec<&str> {
        let list = self.get(path).and_then(|setting| setting.value.as_array());
        list.into_iter().flatten().filter_map(Value::as_str).collect()
    }

    pub(crate) fn map(&self, path: &str) -> BTreeMap<String, String> {
        let object = self.get(path).and_then(|setting| setting.value.as_object());
        let pairs = object.into_iter().flatten();
        pairs.filter_map(|(name, value)| Some((name.clone(), value.as_str()?.to_owned()))).collect()
    }

    /// Returns the objects of a block list, each with the origin of the key that defined it.
    pub(crate) fn blocks_with_origin(&self, path: &str) -> Vec<(Map<String, Value>, Origin)> {
        let list = self.get(path).and_then(|setting| setting.value.as_array());
        let origins = self.block_origins.get(path).into_iter().flatten().cloned();
        let origins = origins.chain(std::iter::repeat(Origin::Default));
        let with_origin = list.into_iter().flatten().zip(origins);
        with_origin
            .filter_map(|(block, origin)| Some((block.as_object()?.clone(), origin)))
            .collect()
    }
}

/// Compares values, ignoring their origins.
impl PartialEq for Settings {
    fn eq(&self, other: &Self) -> bool {
        (self.dev, &self.by_path) == (other.dev, &other.by_path)
    }
}

/// Formats the settings, redacting values that may be secrets.
impl fmt::Debug for Settings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.by_path.values()).finish()
    }
}
