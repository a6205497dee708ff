//! Grows the lists and strings of a scenario: a sequence of writes, as JSON.
//!
//! A list grows by copies of its last item, in which `#` becomes the copy's number and `%` a port.
//! A map grows if a key has a `#`. A string grows wherever it occurs, so references stay valid.

use std::{collections::BTreeSet, fs};

use serde_json::{Map, Value};

/// Scenarios by name. Each is a list of groups, and a group is a list of `[path, body]`.
pub const SCENARIOS_PATH: &str = "tests/data/write-cost/scenarios.json";
/// One line for each of the ten costliest writes, in the format of [`Case::to_line`].
pub const COSTLIEST_PATH: &str = "tests/data/write-cost/costliest.tsv";

/// A part of a scenario that can grow.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Part {
    /// The list or map at this JSON pointer.
    List(String),
    /// Each occurrence of this string.
    Text(String),
}

/// A scenario with some of its parts grown, each by a number of items or bytes.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Case {
    pub scenario: String,
    pub parts: Vec<(Part, usize)>,
}

pub fn scenarios() -> Map<String, Value> {
    let text = fs::read_to_string(project::path(SCENARIOS_PATH)).expect("the file is committed");
    serde_json::from_str(&text).expect("the file is a JSON object")
}

pub fn costliest() -> Vec<Case> {
    let text = fs::read_to_string(project::path(COSTLIEST_PATH)).expect("the file is committed");
    text.lines().map(Case::from_line).collect()
}

impl Case {
    pub fn to_line(&self) -> String {
        let part = |(part, size): &(Part, usize)| match part {
            Part::List(pointer) => format!("\tlist\t{pointer}\t{size}"),
            Part::Text(text) => format!("\ttext\t{}\t{size}", Value::from(text.as_str())),
        };
        self.scenario.clone() + &self.parts.iter().map(part).collect::<String>()
    }

    pub fn from_line(line: &str) -> Self {
        let fields: Vec<&str> = line.split('\t').collect();
        let part = |[kind, name, size]: &[&str; 3]| {
            let part = match *kind {
                "list" => Part::List((*name).to_owned()),
                _ => Part::Text(serde_json::from_str(name).expect("a JSON string")),
            };
            (part, size.parse().expect("a size"))
        };
        let parts = fields[1..].as_chunks::<3>().0.iter().map(part).collect();
        Self { scenario: fields[0].to_owned(), parts }
    }

    /// Returns the path and body of each write of the grown `scenario`.
    pub fn writes(&self, scenario: &Value) -> Vec<(String, Value)> {
        let mut grown = scenario.clone();
        for (part, size) in &self.parts {
            if let Part::List(pointer) = part {
                extend(grown.pointer_mut(pointer).expect("the scenario has the list"), *size);
            }
        }
        let grown = map_texts(&grown, &|text| {
            let is_grown = |part: &Part| matches!(part, Part::Text(it) if it == text);
            let size = self.parts.iter().find(|(part, _)| is_grown(part)).map_or(0, |it| it.1);
            numbered(text, 0) + &"x".repeat(size)
        });
        let groups: Vec<Vec<(String, Value)>> = serde_json::from_value(grown).expect("a scenario");
        groups.concat()
    }
}

impl Part {
    /// Returns `true` if growing both parts multiplies the request itself, whose size is limited.
    pub fn overlaps(&self, other: &Self, scenario: &Value) -> bool {
        match (self, other) {
            (Self::List(one), Self::List(other)) => {
                let [one, other] = [one, other].map(|pointer| format!("{pointer}/"));
                one.starts_with(&other) || other.starts_with(&one)
            }
            (Self::List(pointer), text @ Self::Text(_))
            | (text @ Self::Text(_), Self::List(pointer)) => {
                let mut inside = BTreeSet::new();
                collect(scenario.pointer(pointer).unwrap_or(&Value::Null), "", &mut inside);
                inside.contains(text)
            }
            (Self::Text(_), Self::Text(_)) => false,
        }
    }
}

/// Returns the parts of a scenario.
pub fn parts(scenario: &Value) -> BTreeSet<Part> {
    let mut found = BTreeSet::new();
    for (number, group) in scenario.as_array().into_iter().flatten().enumerate() {
        for (position, write) in group.as_array().into_iter().flatten().enumerate() {
            collect(&write[1], &format!("/{number}/{position}/1"), &mut found);
        }
    }
    found
}

fn collect(value: &Value, pointer: &str, found: &mut BTreeSet<Part>) {
    match value {
        Value::String(text) if !text.is_empty() => drop(found.insert(Part::Text(text.clone()))),
        Value::Array(items) if items.last().is_some_and(|item| !item.is_number()) => {
            found.insert(Part::List(pointer.to_owned()));
            for (position, item) in items.iter().enumerate() {
                collect(item, &format!("{pointer}/{position}"), found);
            }
        }
        Value::Object(fields) => {
            for (key, field) in fields {
                if key.contains('#') {
                    found.extend([Part::List(pointer.to_owned()), Part::Text(key.clone())]);
                }
                collect(field, &format!("{pointer}/{}", key.replace('/', "~1")), found);
            }
        }
        _ => {}
    }
}

fn extend(list: &mut Value, count: usize) {
    let copy = |item: &Value, number| map_texts(item, &|text| numbered(text, number));
    match list {
        Value::Array(items) => {
            let last = items.last().cloned().unwrap_or_default();
            items.extend((1..=count).map(|number| copy(&last, number)));
        }
        Value::Object(fields) => {
            let entry = fields.iter().find(|(key, _)| key.contains('#'));
            let Some((key, field)) = entry.map(|(key, field)| (key.clone(), field.clone())) else {
                return;
            };
            fields.extend((1..=count).map(|number| (numbered(&key, number), copy(&field, number))));
        }
        _ => {}
    }
}

fn numbered(text: &str, number: usize) -> String {
    if text == "%" { (10_000 + number).to_string() } else { text.replace('#', &number.to_string()) }
}

fn map_texts(value: &Value, edit: &dyn Fn(&str) -> String) -> Value {
    match value {
        Value::String(text) => edit(text).into(),
        Value::Array(items) => items.iter().map(|item| map_texts(item, edit)).collect(),
        Value::Object(fields) => {
            let field = |(key, field): (&String, &Value)| {
                let key = if key.contains('#') { edit(key) } else { key.clone() };
                (key, map_texts(field, edit))
            };
            Value::Object(fields.iter().map(field).collect())
        }
        other => other.clone(),
    }
}
