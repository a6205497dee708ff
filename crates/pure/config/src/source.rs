//! Parsing of one configuration source: keys are looked up in the key table and values are
//! normalized to their types.

mod definition_keys;
mod error;
mod forward;

use std::sync::Arc;

use serde_json::{Map, Value};
use syntax::{
    hcl::{self, HclError, HclErrorKind, Places, Position, as_object},
    spelling,
};

use crate::{
    format::Format,
    key::Kind,
    keys::{self, Child},
    setting::{Origin, Setting},
    value,
    warning::Warning,
};

pub use self::error::{KeyProblem, SourceError, SourceProblem};

/// The settings from one source: a file, a `-hcl` fragment, the flags or the defaults.
#[derive(Debug, Clone, Default)]
pub struct Source {
    /// Settings in source order; a path may occur more than once.
    pub settings: Vec<Setting>,
    pub warnings: Vec<Warning>,
}

impl Source {
    /// Parses a configuration file or fragment. `name` is used in messages.
    ///
    /// Empty input yields no settings, and `null` is equivalent to unset. Deprecated keys are
    /// mapped to their replacements.
    ///
    /// # Errors
    /// Returns a syntax error with its position, or all keys that are unknown or have the wrong
    /// type.
    pub fn parse(name: &str, text: &str, format: Format) -> Result<Self, SourceError> {
        if text.is_empty() {
            return Ok(Self::default());
        }
        let failed = |problem| SourceError { source_name: name.to_owned(), problem };
        let (root, places) =
            parse_root(text, format).map_err(|error| failed(SourceProblem::Syntax(error)))?;
        let mut reader = Reader { name: name.into(), settings: Vec::new(), problems: Vec::new() };
        reader.section("", &root, &places);
        if reader.problems.is_empty() {
            Ok(forward::to_new_names(reader.settings))
        } else {
            Err(failed(SourceProblem::Keys(reader.problems)))
        }
    }

    /// Returns the key table's defaults as a source, using the dev mode defaults if `dev` is set.
    pub fn defaults(dev: bool) -> Self {
        let settings = keys::all().filter_map(|key| {
            let (text, origin) = match (dev, key.dev) {
                (true, text) if !text.is_empty() => (text, Origin::DevDefault),
                _ => (key.default, Origin::Default),
            };
            if text.is_empty() {
                return None;
            }
            let value = value::from_text(key.kind, text).ok()?;
            Some(Setting { key, path: key.path.to_owned(), value, origin })
        });
        Self { settings: settings.collect(), warnings: Vec::new() }
    }
}

fn parse_root(text: &str, format: Format) -> Result<(Map<String, Value>, Places), HclError> {
    let (value, places) = match format {
        Format::Hcl if !text.trim_start().starts_with('{') => hcl::parse_placed(text)?,
        Format::Hcl => {
            // Reparse as HCL, where a single object is accepted in place of a list.
            let (joined, places) = hcl::parse_repeated_json(text)?;
            (hcl::parse(&joined.to_string())?, places)
        }
        Format::Json => hcl::parse_repeated_json(text)?,
    };
    match value {
        Value::Object(root) => Ok((root, places)),
        other => Err(HclError {
            line: 1,
            column: 1,
            message: format!("the file must hold an object, not {}", value::name(&other)),
            kind: HclErrorKind::Other,
        }),
    }
}

/// Walks a parsed document, matching it against the key table.
struct Reader {
    name: Arc<str>,
    settings: Vec<Setting>,
    problems: Vec<KeyProblem>,
}

impl Reader {
    /// Reads the members of `section`, a key table path (empty for the top level).
    fn section(&mut self, section: &str, members: &Map<String, Value>, places: &Places) {
        for (name, value) in members {
            let position = places.position(name);
            match keys::child(section, name) {
                Child::Leaf(key) if !value.is_null() => {
                    let path = if key.path.ends_with('*') {
                        join(section, name)
                    } else {
                        key.path.to_owned()
                    };
                    // Config entries have their own decoder, which handles HCL's block wrapping.
                    let unwrap = key.kind == Kind::Blocks && key.is_top_level();
                    match value::decode(key.kind, value, unwrap) {
                        Ok(value) => {
                            let inside = places.inside(name);
                            self.problems
                                .extend(definition_keys::unknown(key, name, &value, inside));
                            let origin = Origin::Text { name: Arc::clone(&self.name), position };
                            self.settings.push(Setting { key, path, value, origin });
                        }
                        Err(wrong) => self.problems.push(KeyProblem::WrongForm {
                            path,
                            expected: wrong.expected,
                            found: wrong.found,
                            position,
                        }),
                    }
                }
                Child::Leaf(_) => {}
                Child::Section(path) => {
                    self.subsection(path, value, position, places.inside(name));
                }
                Child::Unknown => self.unknown(section, name, position),
            }
        }
    }

    fn subsection(
        &mut self,
        path: &'static str,
        value: &Value,
        position: Option<Position>,
        inside: &Places,
    ) {
        if value.is_null() || value.as_array().is_some_and(Vec::is_empty) {
            return;
        }
        match as_object(value) {
            Some(members) => self.section(path, &members, inside),
            None => self.problems.push(KeyProblem::WrongForm {
                path: path.to_owned(),
                expected: "an object",
                found: value::name(value),
                position,
            }),
        }
    }

    fn unknown(&mut self, section: &str, name: &str, position: Option<Position>) {
        self.problems.push(KeyProblem::Unknown {
            path: join(section, name),
            position,
            meant: spelling::closest(name, keys::names_in(section)).map(|name| join(section, name)),
        });
    }
}

fn join(section: &str, name: &str) -> String {
    if section.is_empty() { name.to_owned() } else { format!("{section}.{name}") }
}

#[cfg(test)]
mod tests;
