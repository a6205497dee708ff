//! Draws changes from the templates in `tests/data/mesh-changes.txt`, and decides when to reverse
//! them.

use std::fmt;

use product_tests::random::Random;
use product_tests::{ports, project};
use serde_json::{Value, json};

use crate::preview::KINDS;

/// A patch for the JSON document that describes one part of a pair.
#[derive(Clone, PartialEq)]
pub(super) struct Change {
    /// `CLUSTER/KIND/NAME`.
    pub(super) target: String,
    pub(super) patch: Value,
    /// Decides how soon the change is reversed, and whether `doctor` may report a fault while the
    /// calls succeed.
    pub(super) is_harmful: bool,
}

impl Change {
    /// Makes every response of the first instance stop in its body.
    pub(super) fn stall() -> Self {
        let patch = json!({"State": "stalling"});
        Self { target: "east/application/api-1".to_owned(), patch, is_harmful: true }
    }

    /// Ends every call by a write that the preview can evaluate. Eight consecutive seeds combine
    /// each such write with both protocols.
    pub(super) fn cut(seed: u64) -> Self {
        let (target, field) = [
            ("east/exported-services/default", "Deleted"),
            ("east/service-intentions/api", "Deleted"),
            ("east/terms/west", "Suspended"),
            ("west/peering/east", "Deleted"),
        ][(seed / 2 % 4) as usize];
        Self { target: target.to_owned(), patch: json!({field: true}), is_harmful: true }
    }

    /// Returns `true` for a fault of a process, a registration or a token, which no preview covers.
    pub(super) fn is_fault_outside_preview(&self) -> bool {
        let kind = self.target.split('/').nth(1).unwrap();
        self.is_harmful && !KINDS.contains(&kind) && !["peering", "terms"].contains(&kind)
    }

    /// Returns `true` if no other change can be written while this one is in effect.
    fn blocks_writes(&self) -> bool {
        self.is_harmful && self.target.contains("/agent/")
    }
}

impl fmt::Display for Change {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.target, self.patch)
    }
}

pub(super) enum Step {
    Apply(Change),
    Reverse(Change),
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Apply(change) => write!(f, "apply {change}"),
            Self::Reverse(change) => write!(f, "reverse {change}"),
        }
    }
}

pub(super) struct Generator {
    random: Random,
    /// Each template, with `true` if it is harmful.
    templates: Vec<(bool, String)>,
}

impl Generator {
    pub(super) fn new(random: Random, protocol: &str) -> Self {
        let text = std::fs::read_to_string(project::path("tests/data/mesh-changes.txt"));
        let text = text.unwrap().replace("\n  ", " ");
        let mut section = "";
        let mut templates = Vec::new();
        for line in text.lines().filter(|line| !line.is_empty() && !line.starts_with('#')) {
            if line.starts_with('[') {
                section = line;
            } else if section.contains(protocol) {
                templates.push((section.contains("harmful"), line.to_owned()));
            }
        }
        Self { random, templates }
    }

    /// Lets harmless changes accumulate, and at most two harmful ones overlap.
    pub(super) fn next_step(&mut self, active: &[Change]) -> Step {
        if let Some(change) = active.last().filter(|change| change.blocks_writes()) {
            return Step::Reverse(change.clone());
        }
        let (harmful, harmless): (Vec<_>, Vec<_>) =
            active.iter().cloned().partition(|change| change.is_harmful);
        match (harmful.len(), self.random.below(10)) {
            (1.., 0..=6) | (2.., 7..=8) => Step::Reverse(pick(&mut self.random, &harmful).clone()),
            (0, 0..=5) | (1, 7..=8) => Step::Apply(self.draw(true)),
            (_, 9) if !harmless.is_empty() => {
                Step::Reverse(pick(&mut self.random, &harmless).clone())
            }
            _ => Step::Apply(self.draw(false)),
        }
    }

    fn draw(&mut self, is_harmful: bool) -> Change {
        let templates: Vec<_> = self.templates.iter().filter(|it| it.0 == is_harmful).collect();
        let mut text = pick(&mut self.random, &templates).1.clone();
        // The last placeholder contains no other.
        while let Some(start) = text.rfind('<') {
            let end = start + text[start..].find('>').unwrap();
            let value = expand(&mut self.random, &text[start + 1..end]);
            text.replace_range(start..=end, &value);
        }
        let (target, patch) = text.split_once(' ').unwrap();
        let patch = serde_json::from_str(patch).unwrap_or_else(|error| panic!("{text}: {error}"));
        Change { target: target.to_owned(), patch, is_harmful }
    }
}

fn expand(random: &mut Random, placeholder: &str) -> String {
    if let Some((low, high)) = placeholder.split_once("..") {
        let [low, high] = [low, high].map(|bound| bound.parse::<u64>().unwrap());
        return (low + random.below(high - low + 1)).to_string();
    }
    match placeholder {
        "port" => ports::free_port().to_string(),
        "name" => random.next_name(),
        _ => (*pick(random, &placeholder.split('|').collect::<Vec<_>>())).to_owned(),
    }
}

fn pick<'a, T>(random: &mut Random, items: &'a [T]) -> &'a T {
    &items[random.below(items.len() as u64) as usize]
}

/// Merges objects field by field. An object that meets an array patches its first element.
pub(super) fn merge(document: &mut Value, patch: &Value) {
    match patch.as_object() {
        Some(_) if document.get(0).is_some() => merge(&mut document[0], patch),
        Some(fields) if document.is_object() => {
            fields.iter().for_each(|(name, value)| merge(&mut document[name], value));
        }
        _ => document.clone_from(patch),
    }
}
