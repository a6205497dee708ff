//! The differences between two versions of a config entry, as lines for people to read.
//!
//! Exports and intention sources are compared as sets, one line each. All other fields are compared
//! in their JSON form by the `fields` module.

mod fields;

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
};

use serde::{Deserialize, Serialize};
use serde_json::Value;
use syntax::sanitize::{escaped, redact_tokens, sanitize_name};

use super::{
    Action, ConfigEntry, Consumer, EntryKind, ExportedServices, ServiceIntentions, Source,
};
use crate::{peering::referenced_group, tenancy::DEFAULT};

/// Maximum number of lines with each sign, so that many additions cannot hide a removal.
const MAX_LINES: usize = 100;
/// Maximum length of a line, in characters.
const MAX_LINE_CHARS: usize = 300;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Sign {
    Added,
    Removed,
}

/// Something that only one of two versions has.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Difference {
    pub sign: Sign,
    /// One line, without control characters or secrets.
    pub text: String,
}

impl fmt::Display for Sign {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Added => "+",
            Self::Removed => "-",
        })
    }
}

impl fmt::Display for Difference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.sign, self.text)
    }
}

/// Lists the differences between two normalized versions of an entry, where `None` is an entry that
/// does not exist. The list is empty exactly if both mean the same, so it ignores what the servers
/// derive: indexes, times, precedence and status.
pub fn differences(before: Option<&ConfigEntry>, after: Option<&ConfigEntry>) -> Vec<Difference> {
    let mut lines = Vec::new();
    compare_exports([before, after].map(|it| it.and_then(ExportedServices::of)), &mut lines);
    compare_sources([before, after].map(|it| it.and_then(ServiceIntentions::of)), &mut lines);
    let exists_in_both = before.is_some() && after.is_some();
    let [old, new] = [before, after].map(|entry| other_fields(entry, exists_in_both));
    lines.extend(if exists_in_both {
        fields::compare(&old, &new)
    } else {
        [fields::list(Sign::Removed, &old), fields::list(Sign::Added, &new)].concat()
    });
    // An entry without settings still differs from no entry.
    if lines.is_empty() && !exists_in_both {
        for (sign, entry) in [(Sign::Removed, before), (Sign::Added, after)] {
            let text = entry.map(|entry| format!("Name = {:?}", entry.name()));
            lines.extend(text.map(|text| Difference { sign, text }));
        }
    }
    bounded(lines)
}

/// Returns the fields that a user sets, except exports and sources.
fn other_fields(entry: Option<&ConfigEntry>, with_identity: bool) -> Value {
    let Some(mut entry) = entry.cloned() else { return Value::Null };
    match &mut entry {
        ConfigEntry::ExportedServices(entry) => entry.services.clear(),
        ConfigEntry::ServiceIntentions(entry) => entry.sources.clear(),
        _ => {}
    }
    let mut omitted = vec!["CreateIndex", "ModifyIndex", "Hash", "Status"];
    if !with_identity {
        omitted.extend(["Kind", "Name", "Partition", "Namespace"]);
    }
    to_json_without(&entry, &omitted)
}

fn to_json_without(value: &impl Serialize, omitted: &[&str]) -> Value {
    let mut value = serde_json::to_value(value).unwrap_or_default();
    if let Some(fields) = value.as_object_mut() {
        fields.retain(|name, _| !omitted.contains(&name.as_str()));
    }
    value
}

fn compare_exports(entries: [Option<&ExportedServices>; 2], lines: &mut Vec<Difference>) {
    // The consumers of each service, in the old and the new version.
    let mut exports: BTreeMap<[&str; 2], [BTreeSet<[&str; 3]>; 2]> = BTreeMap::new();
    for (side, entry) in entries.into_iter().enumerate() {
        for service in entry.into_iter().flat_map(|entry| &entry.services) {
            let namespace = if service.namespace.is_empty() { DEFAULT } else { &service.namespace };
            let consumers = &mut exports.entry([namespace, &service.name]).or_default()[side];
            for Consumer { peer, partition, sameness_group } in &service.consumers {
                consumers.insert([peer, partition, sameness_group]);
            }
        }
    }
    for ([namespace, name], [old, new]) in exports {
        let service = if namespace == DEFAULT {
            sanitize_name(name)
        } else {
            format!("{}/{}", sanitize_name(namespace), sanitize_name(name))
        };
        for consumer in old.symmetric_difference(&new) {
            let sign = if new.contains(consumer) { Sign::Added } else { Sign::Removed };
            let consumer = match *consumer {
                ["", "", ""] => "an empty consumer".to_owned(),
                ["", "", group] => format!("sameness group {group}"),
                ["", partition, _] => format!("partition {partition}"),
                [peer, ..] if referenced_group(peer).is_some() => peer.to_owned(),
                [peer, ..] => format!("peer {peer}"),
            };
            lines.push(Difference { sign, text: format!("{service} to {consumer}") });
        }
    }
}

/// The peer, sameness group, partition, namespace and name of a source.
type SourceKey<'e> = [&'e str; 5];

fn source_key(source: &Source) -> SourceKey<'_> {
    [&source.peer, &source.sameness_group, &source.partition, &source.namespace, &source.name]
}

fn compare_sources(entries: [Option<&ServiceIntentions>; 2], lines: &mut Vec<Difference>) {
    let [old, new] = entries.map(|entry| {
        let sources = entry.into_iter().flat_map(|entry| &entry.sources);
        sources.map(|source| (source_key(source), source)).collect::<BTreeMap<_, _>>()
    });
    let keys: BTreeSet<&SourceKey<'_>> = old.keys().chain(new.keys()).collect();
    for key in keys {
        let sources = [old.get(key).copied(), new.get(key).copied()];
        // Fast path: most sources of a large entry are untouched.
        if sources[0] == sources[1] {
            continue;
        }
        let [old_details, new_details] = sources.map(source_details);
        let details = fields::compare(&old_details, &new_details);
        let [old_action, new_action] = sources.map(|source| source.map(|it| it.action));
        if details.is_empty() && old_action == new_action {
            continue;
        }
        for (side, sign) in [Sign::Removed, Sign::Added].into_iter().enumerate() {
            if let (Some(entry), Some(source)) = (entries[side], sources[side]) {
                lines.push(describe_source(sign, entry, source, &details));
            }
        }
    }
    // If two groups with HTTP permissions share a member, the first one applies to it.
    let is_ordered = |source: &&Source| {
        let key = source_key(source);
        let is_group =
            !source.sameness_group.is_empty() || referenced_group(&source.peer.key()).is_some();
        is_group && [&old, &new].iter().all(|it| it.get(&key).is_some_and(|it| it.action.is_none()))
    };
    let [old_order, new_order] = entries.map(|entry| {
        let names = entry.into_iter().flat_map(|entry| {
            entry.sources.iter().filter(is_ordered).map(move |source| source_name(entry, source))
        });
        names.collect::<Vec<_>>().join(", ")
    });
    if old_order != new_order {
        for (sign, order) in [(Sign::Removed, old_order), (Sign::Added, new_order)] {
            lines.push(Difference { sign, text: format!("order of groups: {order}") });
        }
    }
}

/// Returns the fields of a source that neither its name nor its action shows.
fn source_details(source: Option<&Source>) -> Value {
    let shown = ["Name", "Namespace", "Partition", "Peer", "SamenessGroup", "Action"];
    let derived = ["Precedence", "Type", "LegacyCreateTime", "LegacyUpdateTime"];
    match source {
        Some(source) => to_json_without(source, &[&shown[..], &derived[..]].concat()),
        None => Value::Object(serde_json::Map::new()),
    }
}

fn describe_source(
    sign: Sign,
    entry: &ServiceIntentions,
    source: &Source,
    details: &[Difference],
) -> Difference {
    let action = match source.action {
        Some(Action::Allow) => "allow",
        Some(Action::Deny) => "deny",
        None => "HTTP permissions for",
    };
    let mut text = format!("{action} {}", source_name(entry, source));
    let details: Vec<&str> =
        details.iter().filter(|it| it.sign == sign).map(|it| it.text.as_str()).collect();
    if !details.is_empty() {
        text = format!("{text} ({})", details.join(", "));
    }
    Difference { sign, text }
}

/// Names a source as `consul intention create` takes it.
fn source_name(entry: &ServiceIntentions, source: &Source) -> String {
    let mut namespace = &*source.namespace;
    let origin = if referenced_group(&source.peer).is_some() {
        source.peer.as_str().to_owned()
    } else if !source.peer.is_local() {
        format!("peer:{}", source.peer.as_str())
    } else if !source.sameness_group.is_empty() {
        format!("sameness-group:{}", source.sameness_group)
    } else {
        // A partition without a namespace would read as a namespace.
        if !source.partition.is_empty() && namespace.is_empty() {
            namespace = entry.tenancy.namespace();
        }
        source.partition.to_string()
    };
    let parts = [origin.as_str(), namespace, source.name.as_str()];
    parts.into_iter().filter(|part| !part.is_empty()).collect::<Vec<_>>().join("/")
}

/// Limits the number and length of the lines, and makes them safe to print.
fn bounded(lines: Vec<Difference>) -> Vec<Difference> {
    let mut kept = Vec::new();
    let mut added = 0;
    let mut removed = 0;
    for Difference { sign, text } in lines {
        let count = if sign == Sign::Added { &mut added } else { &mut removed };
        *count += 1;
        if *count <= MAX_LINES {
            let mut text = escaped(&redact_tokens(&text));
            if let Some((end, _)) = text.char_indices().nth(MAX_LINE_CHARS) {
                text.truncate(end);
                text.push_str("...");
            }
            kept.push(Difference { sign, text });
        }
    }
    for (sign, count) in [(Sign::Removed, removed), (Sign::Added, added)] {
        if count > MAX_LINES {
            kept.push(Difference { sign, text: format!("and {} more", count - MAX_LINES) });
        }
    }
    kept
}

#[cfg(test)]
mod tests;
