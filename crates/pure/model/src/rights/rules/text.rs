//! Reading the text of a policy.

use serde_json::{Map, Value};
use syntax::hcl::{HclError, parse_once};

use super::{Block, Rules};
use crate::{
    Str, Tenancy, escaped,
    rights::{
        Level, Resource,
        place::{Pattern, Place},
    },
    tenancy::DEFAULT,
};

/// Rules about what has no names.
const PLAIN: [(&str, Resource); 5] = [
    ("acl", Resource::Acl),
    ("keyring", Resource::Keyring),
    ("mesh", Resource::Mesh),
    ("operator", Resource::Operator),
    ("peering", Resource::Peering),
];
/// Rules about names; each also with `_prefix`.
const NAMED: [(&str, Resource); 7] = [
    ("agent", Resource::Agent),
    ("event", Resource::Event),
    ("key", Resource::Key),
    ("node", Resource::Node),
    ("query", Resource::Query),
    ("service", Resource::Service),
    ("session", Resource::Session),
];
/// What belongs to no namespace. Only policies of the default one speak about it.
const SHARED: [Resource; 7] = [
    Resource::Agent,
    Resource::Event,
    Resource::Keyring,
    Resource::Mesh,
    Resource::Operator,
    Resource::Peering,
    Resource::Query,
];
const PREFIX: &str = "_prefix";

/// Why the text of a policy is refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RulesError {
    /// It is no HCL, or has a value of another kind than a rule needs.
    #[error("Failed to parse ACL rules: {0}")]
    Text(String),
    /// A level that there is not, of a rule without a name.
    #[error("Invalid {rule} policy: \"{level}\"")]
    Plain {
        /// The rule's name.
        rule: &'static str,
        /// What stands there.
        level: String,
    },
    /// A level that there is not, or none.
    #[error("Invalid {rule} policy: \"{level}\" for \"{label}\"; expected {expected}")]
    Level {
        /// `key`, `service_prefix`, `service intentions`.
        rule: String,
        /// What the rule is about.
        label: String,
        /// What stands there.
        level: String,
        /// What may stand there.
        expected: &'static str,
    },
    /// A rule about something that does not exist in the namespace, or about another place.
    #[error("Invalid {rule} policy: {problem}")]
    Elsewhere {
        /// The rule's name.
        rule: String,
        /// Why it is refused.
        problem: String,
    },
}

impl From<HclError> for RulesError {
    fn from(error: HclError) -> Self {
        // An argument that stands twice is named with its place already.
        let names_place = error.message.starts_with("The argument");
        Self::Text(if names_place { error.message } else { error.to_string() })
    }
}

pub(super) fn read(text: &str, tenancy: &Tenancy) -> Result<Rules, RulesError> {
    let mut reading = Reading { rules: Rules::default(), home: tenancy };
    if let Value::Object(items) = parse_once(text)? {
        reading.block(&items, &Place::of(tenancy))?;
    }
    Ok(reading.rules)
}

struct Reading<'t> {
    rules: Rules,
    /// Where the policy lives.
    home: &'t Tenancy,
}

/// A rule with its label, and what it says.
struct Labelled<'v> {
    label: Str,
    fields: &'v Map<String, Value>,
}

impl Reading<'_> {
    /// Reads the rules for one place. What nobody knows is passed over, as officially.
    fn block(&mut self, items: &Map<String, Value>, place: &Place) -> Result<(), RulesError> {
        // A block without a rule is one all the same: it makes the set equal to itself.
        for (key, value) in items {
            let key = key.to_ascii_lowercase();
            let (noun, is_prefix) = match key.strip_suffix(PREFIX) {
                Some(noun) => (noun, true),
                None => (&*key, false),
            };
            if let Some((rule, resource)) = PLAIN.into_iter().find(|(rule, _)| **rule == *key) {
                if let Some(level) = plain(rule, value)? {
                    belongs(rule, resource, Some(level), place)?;
                    self.rules.block(place).add(resource, level);
                }
            } else if let Some((_, resource)) = NAMED.into_iter().find(|(rule, _)| **rule == *noun)
            {
                for rule in labelled(&key, value)? {
                    let levels = named(&key, resource, &rule)?;
                    belongs(&key, resource, Some(levels.own), place)?;
                    add(self.rules.block(place), resource, is_prefix, &rule.label, levels);
                }
            } else if matches!(noun, "namespace" | "partition") {
                for inner in labelled(&key, value)? {
                    let inside = self.inside(&key, noun, is_prefix, &inner.label, place)?;
                    self.block(inner.fields, &inside)?;
                }
            }
        }
        Ok(())
    }

    /// The place of a block in another. Only policies of the default partition and namespace speak
    /// about others.
    fn inside(
        &self,
        key: &str,
        noun: &str,
        is_prefix: bool,
        label: &Str,
        around: &Place,
    ) -> Result<Place, RulesError> {
        let name: Str = label.to_lowercase().into();
        let pattern = if is_prefix { Pattern::Prefix(name) } else { Pattern::Exact(name) };
        let place = match noun {
            "namespace" => Place { partition: around.partition.clone(), namespace: pattern },
            _ => Place { partition: pattern, namespace: Pattern::Exact(DEFAULT.into()) },
        };
        if *self.home == Tenancy::default() || place == Place::of(self.home) {
            return Ok(place);
        }
        let problem =
            format!("a policy of {} cannot speak about {noun} \"{}\"", self.home, escaped(label));
        Err(RulesError::Elsewhere { rule: key.to_owned(), problem })
    }
}

/// What a rule about a name says.
#[derive(Clone, Copy)]
struct Levels {
    own: Level,
    /// Access to intentions, where the rule says it.
    intentions: Option<Level>,
}

fn add(block: &mut Block, resource: Resource, is_prefix: bool, label: &Str, levels: Levels) {
    block.labels(resource).add(is_prefix, label, levels.own);
    if let Some(intentions) = levels.intentions {
        block.labels(Resource::Intention).add(is_prefix, label, intentions);
    }
}

/// Refuses rules about what exists only in the default namespace.
fn belongs(
    rule: &str,
    resource: Resource,
    level: Option<Level>,
    place: &Place,
) -> Result<(), RulesError> {
    let writes_nodes = resource == Resource::Node && level == Some(Level::Write);
    if place.namespace == Pattern::Exact(DEFAULT.into())
        || !(writes_nodes || SHARED.contains(&resource))
    {
        return Ok(());
    }
    let problem = "such rules have a meaning in the namespace \"default\" only".to_owned();
    Err(RulesError::Elsewhere { rule: rule.to_owned(), problem })
}

/// The level of a rule without a name; none if it is empty.
fn plain(rule: &'static str, value: &Value) -> Result<Option<Level>, RulesError> {
    let Value::String(text) = value else {
        return Err(RulesError::Text(format!("{rule}: expected a text such as \"read\"")));
    };
    match Level::parse(text) {
        None if text.is_empty() => Ok(None),
        None | Some(Level::List) => Err(RulesError::Plain { rule, level: escaped(text) }),
        level => Ok(level),
    }
}

fn named(key: &str, resource: Resource, rule: &Labelled<'_>) -> Result<Levels, RulesError> {
    let field = |name: &str| {
        let found = rule.fields.iter().find(|(key, _)| key.eq_ignore_ascii_case(name));
        found.map(|(_, value)| match value {
            Value::String(text) => text.clone(),
            other => other.to_string(),
        })
    };
    let level = |what: &str, text: String, may_list: bool| {
        let known = Level::parse(&text).filter(|level| may_list || *level != Level::List);
        known.ok_or_else(|| RulesError::Level {
            rule: what.to_owned(),
            label: escaped(&rule.label),
            level: escaped(&text),
            expected: match may_list {
                true => "read, list, write or deny",
                false => "read, write or deny",
            },
        })
    };
    let own = level(key, field("policy").unwrap_or_default(), resource == Resource::Key)?;
    let intentions = match field("intentions").filter(|text| !text.is_empty()) {
        Some(text) if resource == Resource::Service => {
            Some(level(&format!("{key} intentions"), text, false)?)
        }
        _ => None,
    };
    Ok(Levels { own, intentions })
}

/// The rules under one key: `key "a" { … }`. Without a label, a rule is about the empty name.
fn labelled<'v>(key: &str, value: &'v Value) -> Result<Vec<Labelled<'v>>, RulesError> {
    let wrong =
        || RulesError::Text(format!("{key}: expected a block such as {key} \"name\" {{ … }}"));
    let Value::Array(blocks) = value else { return Err(wrong()) };
    let mut rules = Vec::new();
    for block in blocks {
        let Value::Object(block) = block else { return Err(wrong()) };
        let is_labelled = !block.is_empty() && block.values().all(is_blocks);
        if !is_labelled {
            rules.push(Labelled { label: "".into(), fields: block });
            continue;
        }
        for (label, inner) in block {
            let inner = inner.as_array().into_iter().flatten().filter_map(Value::as_object);
            rules.extend(inner.map(|fields| Labelled { label: label.as_str().into(), fields }));
        }
    }
    Ok(rules)
}

fn is_blocks(value: &Value) -> bool {
    value.as_array().is_some_and(|list| !list.is_empty() && list.iter().all(Value::is_object))
}
