//! The command that takes a target without instances out of a discovery chain.
//!
//! It rewrites one config entry with compare-and-set, and changes only the part that names the
//! target.

use std::sync::Arc;

use model::ConfigEntry;
use serde_json::{Value, json};

use super::target::Target;
use crate::{call::settings::text, commands::Command, report::Finding};

/// Maximum size of an entry in a command, in bytes of JSON.
const MAX_ENTRY_BYTES: usize = 2_048;

/// A target of the chain of `destination` that has no instance.
#[derive(Clone, Copy, Debug)]
pub(super) struct DeadEnd<'d> {
    pub(super) destination: &'d Target,
    pub(super) target: &'d Target,
    /// The filter of an empty subset. Empty if the whole service is missing.
    pub(super) filter: &'d str,
}

impl DeadEnd<'_> {
    /// Adds the command, if exactly one of the destination's `entries` leads to the target.
    pub(super) fn with_command(self, finding: Finding, entries: &[Arc<ConfigEntry>]) -> Finding {
        let entries: Vec<Value> =
            entries.iter().filter_map(|entry| serde_json::to_value(&**entry).ok()).collect();
        let subsets = entries.iter().filter_map(|entry| entry.get("Subsets")?.as_object());
        let subsets = subsets.flatten().filter(|(_, it)| text(it, "Filter") == self.filter);
        let subsets: Vec<&str> = subsets.map(|(name, _)| name.as_str()).collect();
        let mut edits = entries.iter().filter_map(|entry| self.edit(entry.clone(), &subsets));
        let (Some((mut entry, effect)), None) = (edits.next(), edits.next()) else {
            return finding;
        };
        let Some(fields) = entry.as_object_mut() else { return finding };
        let Some(index) = fields.get("ModifyIndex").and_then(Value::as_u64) else { return finding };
        fields.retain(|key, _| !matches!(key.as_str(), "CreateIndex" | "ModifyIndex" | "Hash"));
        let json = entry.to_string();
        // The value of a header may be a secret.
        if json.len() > MAX_ENTRY_BYTES || json.contains("Header") {
            return finding;
        }
        let scope = self.destination.command_scope();
        finding
            .fix(format!("Correct its {}: the command {effect}.", text(&entry, "Kind")))
            .command(Command::WriteConfig { scope, json: &json, index })
    }

    /// Returns the entry without the target and a description of the change, or `None` if the entry
    /// does not name the target.
    fn edit(self, mut entry: Value, subsets: &[&str]) -> Option<(Value, String)> {
        let own = self.destination;
        let names = |it: &Value| self.is_named_by(it, subsets);
        let fields = entry.as_object_mut()?;
        let effect = if fields.get("Redirect").is_some_and(names) {
            fields.retain(|key, _| key != "Redirect");
            format!("removes the redirect, so that calls go to {own} itself")
        } else if let Some(routes) = fields.get_mut("Routes").and_then(Value::as_array_mut) {
            let count = routes.len();
            routes.retain(|route| !route.get("Destination").is_some_and(names));
            (routes.len() < count).then_some(())?;
            format!("removes the route, so that its requests go to a later route or to {own}")
        } else if let Some(splits) = fields.get_mut("Splits").and_then(Value::as_array_mut) {
            let dead = splits.iter().position(names)?;
            let weight = hundredths(&splits.remove(dead));
            let heaviest = splits.iter_mut().max_by(|a, b| hundredths(a).total_cmp(&hundredths(b)));
            let heaviest = heaviest.filter(|split| hundredths(split) > 0.0)?;
            let sum = json!((hundredths(heaviest) + weight) / 100.0);
            heaviest.as_object_mut()?.insert("Weight".to_owned(), sum);
            "removes the split, and adds its weight to the largest other one".to_owned()
        } else {
            let default = json!({"ServiceSubset": fields.get("DefaultSubset")?});
            (!self.filter.is_empty() && names(&default)).then_some(())?;
            fields.retain(|key, _| key != "DefaultSubset");
            format!("removes DefaultSubset, so that calls go to all instances of {own}")
        };
        Some((entry, effect))
    }

    /// Returns `true` if a redirect, a split or a route's destination is the target.
    fn is_named_by(self, reference: &Value, subsets: &[&str]) -> bool {
        let own = &self.destination.service;
        let dead = &self.target.service;
        let is = |field: &str, own: &str, dead: &str| match text(reference, field) {
            "" => own == dead,
            named => named == dead,
        };
        let is_subset = self.filter.is_empty()
            || (own == dead && subsets.contains(&text(reference, "ServiceSubset")));
        is_subset
            && is("Service", &own.name, &dead.name)
            && is("Namespace", &own.tenancy.namespace, &dead.tenancy.namespace)
            && is("Partition", &own.tenancy.partition, &dead.tenancy.partition)
            && ["Peer", "SamenessGroup"].iter().all(|field| text(reference, field).is_empty())
    }
}

/// Returns a split's weight in hundredths of a percent, in which sums are exact.
fn hundredths(split: &Value) -> f64 {
    (split.get("Weight").and_then(Value::as_f64).unwrap_or_default() * 100.0).round()
}
