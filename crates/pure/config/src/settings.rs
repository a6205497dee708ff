//! All sources merged: one value a key, and the typed ways to read it.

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
    /// Where each block of a list of blocks was typed, by the list's path.
    block_origins: BTreeMap<String, Vec<Origin>>,
}

impl Settings {
    /// No settings at all, not even defaults; `dev` is dev mode, which no key can switch on.
    pub fn new(dev: bool) -> Self {
        Self { dev, by_path: BTreeMap::new(), block_origins: BTreeMap::new() }
    }

    /// `-dev` was typed.
    pub(crate) fn is_dev(&self) -> bool {
        self.dev
    }

    /// Lays a later source over the earlier ones: its lists are appended, its maps are
    /// overlaid, its other values win.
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

    /// The setting with this path.
    pub fn get(&self, path: &str) -> Option<&Setting> {
        self.by_path.get(path)
    }

    /// Puts another value in the place of the one that a setting has.
    pub(crate) fn replace(&mut self, path: &str, value: Value) {
        if let Some(setting) = self.by_path.get_mut(path) {
            setting.value = value;
        }
    }

    /// The value in force, for people: a duration as Go prints it, `hidden` for what may be a
    /// secret, and where nothing is set the empty value of the key's kind. Null for an unknown key.
    pub fn shown(&self, path: &str) -> Value {
        let Some(key) = keys::find(path) else { return Value::Null };
        if key.is_secret() {
            return "hidden".into();
        }
        let value = self.get(path).map(|setting| setting.value.clone());
        match (key.kind, value) {
            (Kind::Duration, value) => {
                let typed = value.as_ref().and_then(Value::as_str).unwrap_or_default();
                let span = typed.parse().unwrap_or(GoDuration::from_secs(0));
                span.to_string().into()
            }
            (_, Some(value)) => value,
            (Kind::Bool, None) => false.into(),
            (Kind::Int | Kind::Float | Kind::Port, None) => 0.into(),
            (Kind::String | Kind::Secret, None) => "".into(),
            (Kind::StringList | Kind::Blocks, None) => Value::Array(Vec::new()),
            (Kind::StringMap | Kind::Any, None) => Value::Object(Map::new()),
        }
    }

    /// All settings, by path.
    pub fn iter(&self) -> impl Iterator<Item = &Setting> {
        self.by_path.values()
    }

    /// Whether a person typed the key, rather than its default being in force.
    pub(crate) fn is_typed(&self, path: &str) -> bool {
        self.get(path).is_some_and(|setting| setting.origin.is_typed())
    }

    /// A boolean.
    pub(crate) fn bool(&self, path: &str) -> Option<bool> {
        self.get(path)?.value.as_bool()
    }

    /// An integer.
    pub(crate) fn int(&self, path: &str) -> Option<i64> {
        self.get(path)?.value.as_i64()
    }

    /// A text that is not empty: for most keys an empty one is the same as none.
    pub(crate) fn text(&self, path: &str) -> Option<&str> {
        self.get(path)?.value.as_str().filter(|text| !text.is_empty())
    }

    /// A text or nothing, as an empty text.
    pub(crate) fn text_or_empty(&self, path: &str) -> &str {
        self.text(path).unwrap_or_default()
    }

    /// A list of texts.
    pub(crate) fn texts(&self, path: &str) -> Vec<&str> {
        let list = self.get(path).and_then(|setting| setting.value.as_array());
        list.into_iter().flatten().filter_map(Value::as_str).collect()
    }

    /// Text by name.
    pub(crate) fn map(&self, path: &str) -> BTreeMap<String, String> {
        let object = self.get(path).and_then(|setting| setting.value.as_object());
        let pairs = object.into_iter().flatten();
        pairs.filter_map(|(name, value)| Some((name.clone(), value.as_str()?.to_owned()))).collect()
    }

    /// A list of objects, each with the place where its source has the list's key.
    pub(crate) fn placed_blocks(&self, path: &str) -> Vec<(Map<String, Value>, Origin)> {
        let list = self.get(path).and_then(|setting| setting.value.as_array());
        let origins = self.block_origins.get(path).into_iter().flatten().cloned();
        let origins = origins.chain(std::iter::repeat(Origin::Default));
        let placed = list.into_iter().flatten().zip(origins);
        placed.filter_map(|(block, origin)| Some((block.as_object()?.clone(), origin))).collect()
    }
}

/// Two are the same when they say the same; where it was typed does not count.
impl PartialEq for Settings {
    fn eq(&self, other: &Self) -> bool {
        (self.dev, &self.by_path) == (other.dev, &other.by_path)
    }
}

/// Shows no value that may be a secret.
impl fmt::Debug for Settings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.by_path.values()).finish()
    }
}
