//! Parsing of one configuration source: keys are looked up in the key table and values are
//! normalized to their types.

mod definition_keys;
mod error;
mod forward;

use std::sync::Arc;

use serde_json::{Map, Value};
use syntax::{
    hcl::{self, HclError, HclErrorKind, KeyPositions, Position, as_object},
    spelling,
};

use crate::{
    format::Format,
    key::Kind,
    keys::{self, LookupResult},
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
        let to_error = |problem| SourceError { source_name: name.to_owned(), problem };
        let (root, positions) =
            parse_root(text, format).map_err(|error| to_error(SourceProblem::Syntax(error)))?;
        let mut reader = Reader { name: name.into(), settings: Vec::new(), problems: Vec::new() };
        reader.read_section("", &root, &positions);
        if reader.problems.is_empty() {
            Ok(forward::canonicalize(reader.settings))
        } else {
            Err(to_error(SourceProblem::Keys(reader.problems)))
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

fn parse_root(text: &str, format: Format) -> Result<(Map<String, Value>, KeyPositions), HclError> {
    let (value, positions) = match format {
        Format::Hcl if !text.trim_start().starts_with('{') => hcl::parse_with_positions(text)?,
        Format::Hcl => {
            // This `.hcl` file contains JSON. Reparse it with the HCL parser, so that a single
            // object is accepted in place of a list.
            let (joined, positions) = hcl::parse_repeated_json(text)?;
            (hcl::parse(&joined.to_string())?, positions)
        }
        Format::Json => hcl::parse_repeated_json(text)?,
    };
    match value {
        Value::Object(root) => {
            for (name, value) in &root {
                model::free_form::check(value).map_err(|cause| {
                    let (line, column) =
                        positions.position(name).map_or((1, 1), |at| (at.line, at.column));
                    HclError { line, column, message: cause.to_string(), kind: HclErrorKind::Other }
                })?;
            }
            Ok((root, positions))
        }
        other => Err(HclError {
            line: 1,
            column: 1,
            message: format!(
                "expected an object at the top level, found {}",
                value::describe_type(&other)
            ),
            kind: HclErrorKind::Other,
        }),
    }
}

/// A visitor that matches a parsed document against the key table, collecting settings and errors.
struct Reader {
    name: Arc<str>,
    settings: Vec<Setting>,
    problems: Vec<KeyProblem>,
}

impl Reader {
    /// Reads the members of the section at the dotted path `section` (empty for the top level).
    fn read_section(
        &mut self,
        section: &str,
        members: &Map<String, Value>,
        positions: &KeyPositions,
    ) {
        for (name, value) in members {
            let position = positions.position(name);
            match keys::lookup_child(section, name) {
                LookupResult::Leaf(key) if !value.is_null() => {
                    let path = if key.path.ends_with('*') {
                        join_path(section, name)
                    } else {
                        key.path.to_owned()
                    };
                    // Unwrap HCL block lists only in top-level definitions such as services and
                    // checks. Config entries have their own decoder, which does the unwrapping.
                    let unwrap = key.kind == Kind::Blocks && key.is_top_level();
                    let converted = value::convert_weakly(key.kind, value)
                        .filter(|_| section == keys::CA_CONFIG);
                    match value::decode(key.kind, converted.as_ref().unwrap_or(value), unwrap) {
                        Ok(value) => {
                            let nested = positions.child(name);
                            self.problems.extend(definition_keys::find_unknown_keys(
                                key, name, &value, nested,
                            ));
                            let origin = Origin::Text { name: Arc::clone(&self.name), position };
                            self.settings.push(Setting { key, path, value, origin });
                        }
                        Err(mismatch) => self.problems.push(KeyProblem::WrongType {
                            path: path + &mismatch.element,
                            expected: mismatch.expected,
                            found: mismatch.found,
                            position,
                        }),
                    }
                }
                LookupResult::Leaf(_) => {}
                LookupResult::Section(path) => {
                    self.read_subsection(path, value, position, positions.child(name));
                }
                LookupResult::Unknown => self.report_unknown(section, name, position),
            }
        }
    }

    fn read_subsection(
        &mut self,
        path: &'static str,
        value: &Value,
        position: Option<Position>,
        nested: &KeyPositions,
    ) {
        if value.is_null() || value.as_array().is_some_and(Vec::is_empty) {
            return;
        }
        match as_object(value) {
            Some(members) => self.read_section(path, &members, nested),
            None => self.problems.push(KeyProblem::WrongType {
                path: path.to_owned(),
                expected: "an object",
                found: value::describe_type(value),
                position,
            }),
        }
    }

    fn report_unknown(&mut self, section: &str, name: &str, position: Option<Position>) {
        self.problems.push(KeyProblem::Unknown {
            path: join_path(section, name),
            position,
            suggestion: spelling::closest(name, keys::names_in(section))
                .map(|name| join_path(section, name)),
        });
    }
}

fn join_path(section: &str, name: &str) -> String {
    if section.is_empty() { name.to_owned() } else { format!("{section}.{name}") }
}

#[cfg(test)]
mod tests;
