//! The public interface ("surface") of a release as a set of facts, such as the flags of each
//! command, and its file format.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::path::Path;

use serde_json::Value;

/// The public interface of a release: a map from each subject, such as a command or route, to its
/// recorded facts, such as flags. It is stored as one tab-separated line per subject.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Surface(BTreeMap<String, BTreeSet<String>>);

impl Surface {
    pub(super) fn read(path: &Path) -> Self {
        let text = std::fs::read_to_string(path);
        Self::parse(&text.unwrap_or_else(|error| panic!("{}: {error}", path.display())))
    }

    fn parse(text: &str) -> Self {
        let mut surface = Self::default();
        for line in text.lines().filter(|line| !line.is_empty() && !line.starts_with('#')) {
            let (subject, facts) = line.split_once('\t').unwrap_or_else(|| panic!("{line}"));
            surface.add(subject, facts.split('\t').map(str::to_owned));
        }
        surface
    }

    pub(super) fn add(&mut self, subject: &str, facts: impl IntoIterator<Item = String>) {
        // A wrapped sentence in a help text can start with a flag and a comma.
        let is_prose = |fact: &str| fact.starts_with('-') && fact.ends_with(',');
        for fact in facts.into_iter().filter(|fact| !is_prose(fact)) {
            self.0.entry(subject.to_owned()).or_default().insert(fact);
        }
    }

    pub(super) fn extend(&mut self, other: Self) {
        other.0.into_iter().for_each(|(subject, facts)| self.add(&subject, facts));
    }

    /// Returns `true` if `facts` includes every fact recorded for `subject`.
    pub(super) fn is_covered(&self, subject: &str, facts: &BTreeSet<String>) -> bool {
        self.0.get(subject).is_none_or(|recorded| recorded.is_subset(facts))
    }

    pub(super) fn without(&self, other: &Self) -> Self {
        let (mut rest, empty) = (Self::default(), BTreeSet::new());
        for (subject, facts) in &self.0 {
            rest.add(subject, facts.difference(other.0.get(subject).unwrap_or(&empty)).cloned());
        }
        rest
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

impl fmt::Display for Surface {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (subject, facts) in &self.0 {
            let facts: Vec<&str> = facts.iter().map(String::as_str).collect();
            writeln!(f, "{subject}\t{}", facts.join("\t"))?;
        }
        Ok(())
    }
}

/// Adds the path and type of every field in `value` to `found`, such as `.Checks[].Status:string`.
/// A `null` field is added without a type.
pub(super) fn collect_field_paths(path: &str, value: &Value, found: &mut BTreeSet<String>) {
    if !path.is_empty() {
        found.insert(path.to_owned());
    }
    let kind = match value {
        Value::Null => return,
        Value::Bool(_) => "bool",
        Value::Number(_) => "number",
        Value::String(_) => "string",
        Value::Array(items) => {
            items.iter().for_each(|item| collect_field_paths(&format!("{path}[]"), item, found));
            "array"
        }
        Value::Object(members) => {
            for (key, member) in members {
                let is_id = key.len() == 36 && key.matches('-').count() == 4;
                collect_field_paths(
                    &format!("{path}.{}", if is_id { "*" } else { key }),
                    member,
                    found,
                );
            }
            "object"
        }
    };
    found.insert(format!("{path}:{kind}"));
}

#[test]
fn detects_removed_and_retyped_fields_but_not_added_ones() {
    let surface_from_json = |value: Value| {
        let (mut surface, mut found) = (Surface::default(), BTreeSet::new());
        collect_field_paths("", &value, &mut found);
        surface.add("GET /", found);
        surface
    };
    let old = surface_from_json(serde_json::json!([{"Gone": null, "Kept": null, "Port": 1}]));
    let new = surface_from_json(serde_json::json!([{"Kept": [], "Port": "1", "New": 2}]));
    assert_eq!(old.without(&new).to_string(), "GET /\t[].Gone\t[].Port:number\n");
    assert_eq!(Surface::parse(&old.to_string()), old);
}
