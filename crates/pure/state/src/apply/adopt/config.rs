//! Imports config entries, also those with fields of a newer Consul release.

use std::collections::BTreeSet;

use model::{
    ConfigEntry, ServiceName, Tenancy, config_entry::DecodeError, intention, sanitize_name,
};
use serde_json::{Value as Json, json};
use syntax::decoder::{Problem, is_zero_value};

use super::{SnapshotImport, rows, set_create_index};
use crate::{
    consul_snapshot::{Value, kinds},
    keys::config_key,
};

/// Config entry kinds that are not imported, because servers derive them from other entries.
const DERIVED_KINDS: [&str; 1] = ["bound-api-gateway"];

/// Kinds that are kept without their unsupported fields, because their other fields may restrict
/// calls. Entries of the other kinds open access, and an unsupported field may limit that access.
const RESTRICTING_KINDS: [&str; 6] = [
    "mesh",
    "proxy-defaults",
    "service-defaults",
    "service-resolver",
    "service-router",
    "service-splitter",
];

/// Objects whose fields only tune connections, in an entry of any kind.
const TUNING_OBJECTS: [&str; 3] = ["Defaults", "Limits", "PassiveHealthCheck"];

/// An entry's `CreateIndex` and `ModifyIndex`.
type Indexes = (u64, u64);

/// The API gateways, which are imported after their routes.
#[derive(Default)]
pub(super) struct Gateways {
    entries: Vec<(Json, Indexes)>,
    /// Lowercase names of the gateways that have a skipped HTTP route.
    incomplete: BTreeSet<String>,
}

impl SnapshotImport<'_> {
    pub(super) fn import_config_entry(&mut self, record: &Value<'_>) -> Result<(), String> {
        let (kind, _, entry) = rows::config_request(record)?;
        if DERIVED_KINDS.contains(&kind) || !self.check_utf8(kinds::CONFIG_ENTRY, &entry) {
            return Ok(());
        }
        let indexes = (entry.unsigned("CreateIndex"), entry.unsigned("ModifyIndex"));
        let fields = rows::config_entry_json(kind, &entry)?;
        if kind == "api-gateway" {
            self.gateways.entries.push((fields, indexes));
        } else {
            self.import_entry(kind, fields, indexes);
        }
        Ok(())
    }

    /// Imports the API gateways, except those with a skipped HTTP route. The requests for such a
    /// route would match the gateway's other routes, which may demand less of them.
    pub(super) fn import_gateways(&mut self) {
        let Gateways { entries, incomplete } = std::mem::take(&mut self.gateways);
        for (fields, indexes) in entries {
            if incomplete.contains(&name_key(&fields)) {
                let label = describe("api-gateway", &fields);
                self.warn_loss(&format!("skipped: {label}: one of its routes was skipped"));
            } else {
                self.import_entry("api-gateway", fields, indexes);
            }
        }
    }

    /// Imports an entry from its JSON, which is an object.
    pub(super) fn import_entry(&mut self, kind: &str, mut fields: Json, indexes: Indexes) {
        let label = describe(kind, &fields);
        let decoded = self.decode_entry(kind, &mut fields).or_else(|cause| {
            if kind == "http-route" {
                let parents = fields["Parents"].as_array().into_iter().flatten();
                self.gateways.incomplete.extend(parents.map(name_key));
            }
            if kind != "service-intentions" {
                return Err(cause);
            }
            fields = denials(&fields);
            self.warn_loss(&format!("changed: {label} denies all callers: {cause}"));
            ConfigEntry::decode(&fields).map_err(|error| error.to_string())
        });
        let mut decoded = match decoded {
            Ok(decoded) => decoded,
            Err(cause) => return self.warn_loss(&format!("skipped: {label}: {cause}")),
        };
        // `ConfigEntry::decode` handles user input and does not accept a gateway's status.
        // Deserialize the fields a second time to recover the status.
        if let Ok(stored) = serde_json::from_value::<ConfigEntry>(fields) {
            decoded.copy_status_from(&stored);
        }
        decoded.set_tenancy(&Tenancy::default());
        // Keep the entry even if it fails current validation.
        if let Err(error) = normalize(&mut decoded) {
            self.warn(&format!("{label} is invalid: {error}"));
        }
        let key = config_key(&Tenancy::default(), kind, decoded.name());
        let (create, modify) = indexes;
        self.write_at(modify, |tx| tx.put_row(|store| &mut store.config, key.clone(), decoded));
        set_create_index(&mut self.store.config, &key, create);
    }

    /// Decodes an entry, without the unsupported fields that it can safely lose.
    fn decode_entry(&mut self, kind: &str, fields: &mut Json) -> Result<ConfigEntry, String> {
        model::free_form::check_keys(fields).map_err(|cause| cause.to_string())?;
        let mut problems = match ConfigEntry::decode(fields) {
            Err(DecodeError::Problems(problems)) => problems,
            other => return other.map_err(|error| error.to_string()),
        };
        // Consul also stores the fields that are unset, and nothing is lost with those.
        problems.0.retain(|problem| {
            let is_unset = remove_field(fields, path(problem)).is_some_and(|it| is_zero_value(&it));
            !(is_unset && matches!(problem, Problem::UnknownKey { .. }))
        });
        let is_tuning =
            |problem: &Problem| path(problem).split('.').any(|it| TUNING_OBJECTS.contains(&it));
        if !RESTRICTING_KINDS.contains(&kind) && !problems.0.iter().all(is_tuning) {
            return Err(problems.to_string());
        }
        let decoded = ConfigEntry::decode(fields).map_err(|error| error.to_string())?;
        if !problems.0.is_empty() {
            let label = describe(kind, fields);
            self.warn_loss(&format!("changed: {label} loses these fields: {problems}"));
        }
        Ok(decoded)
    }
}

fn describe(kind: &str, fields: &Json) -> String {
    let name = sanitize_name(fields["Name"].as_str().unwrap_or_default());
    format!("the config entry {kind}/{name}")
}

fn name_key(object: &Json) -> String {
    ServiceName::of(object["Name"].as_str().unwrap_or_default()).key().into_owned()
}

fn path(problem: &Problem) -> &str {
    match problem {
        Problem::UnknownKey { path, .. }
        | Problem::TypeMismatch { path, .. }
        | Problem::Duration { path, .. }
        | Problem::Unsupported { path }
        | Problem::Conflict { second: path, .. } => path,
    }
}

/// Removes and returns the field at a path such as `Rules[0].Filters`.
fn remove_field(fields: &mut Json, path: &str) -> Option<Json> {
    let pointer = format!("/{}", path.replace(['.', '['], "/").replace(']', ""));
    let (parent, name) = pointer.rsplit_once('/')?;
    fields.pointer_mut(parent)?.as_object_mut()?.remove(name)
}

/// Returns intentions that deny all local callers of an entry's destination, and all callers of the
/// peers that it names. Without the entry, wildcards or the default policy could admit them.
fn denials(entry: &Json) -> Json {
    let sources = entry["Sources"].as_array().into_iter().flatten();
    let peers: BTreeSet<&str> = sources.filter_map(|it| it["Peer"].as_str()).chain([""]).collect();
    let deny = |peer: &str| json!({"Name": "*", "Peer": peer, "Action": "deny"});
    let sources: Vec<Json> = peers.into_iter().map(deny).collect();
    json!({"Kind": "service-intentions", "Name": entry["Name"], "Sources": sources})
}

fn normalize(entry: &mut ConfigEntry) -> Result<(), String> {
    if let ConfigEntry::ServiceIntentions(intentions) = entry {
        let normalized = intention::normalize_keeping_legacy_fields(intentions.clone())
            .map_err(|error| error.to_string())?;
        *intentions = normalized;
        return Ok(());
    }
    entry.normalize().map_err(|error| error.to_string())
}
