//! Imports config entries.

use model::{ConfigEntry, Tenancy, intention};
use serde_json::Value as Json;

use super::{SnapshotImport, object_fields, set_create_index};
use crate::{
    consul_snapshot::{Value, kinds},
    keys::config_key,
};

/// Config entry kinds that are not imported, because servers derive them from other entries.
const DERIVED_KINDS: [&str; 1] = ["bound-api-gateway"];

/// Fields with user-defined keys and values: metadata, opaque config and HTTP headers. Empty
/// strings are significant in them.
const USER_MAP_FIELDS: [&str; 6] = ["Meta", "LegacyMeta", "Config", "Arguments", "Add", "Set"];

impl SnapshotImport<'_> {
    /// Imports a config entry. The record is a byte string that holds two msgpack values: the
    /// entry's kind, then a request. The request's `Entry` field is either the entry or a byte
    /// string that encodes the entry.
    pub(super) fn import_config_entry(&mut self, record: &Value<'_>) -> Result<(), String> {
        let unreadable = |_| "it is corrupt".to_owned();
        let mut bytes = record.bytes().ok_or("it is corrupt")?;
        let kind = Value::read(&mut bytes).map_err(unreadable)?;
        let kind = kind.bytes().and_then(|kind| std::str::from_utf8(kind).ok()).unwrap_or_default();
        if DERIVED_KINDS.contains(&kind) {
            return Ok(());
        }
        let request = Value::read(&mut bytes).map_err(unreadable)?;
        let entry = match request.get("Entry") {
            Some(&Value::Bytes(mut packed)) => Value::read(&mut packed).map_err(unreadable)?,
            Some(entry) => entry.clone(),
            None => return Err("it is corrupt".into()),
        };
        if !self.check_utf8(kinds::CONFIG_ENTRY, &entry) {
            return Ok(());
        }
        let number = |field| entry.get(field).and_then(Value::number).unwrap_or_default();
        let create = number("CreateIndex");
        let modify = number("ModifyIndex");
        let mut fields = object_fields(&entry)?;
        drop_empty_strings(&mut fields);
        fields["Kind"] = kind.into();
        if kind == "proxy-defaults"
            && let Some(fields) = fields.as_object_mut()
        {
            // Consul's top-level `Protocol` field only duplicates the protocol in `Config`.
            fields.remove("Protocol");
        }
        let mut decoded = match ConfigEntry::decode(&fields) {
            Ok(decoded) => decoded,
            Err(error) => {
                let name = entry.text("Name");
                self.warn(&format!("skipped: the config entry {kind}/{name}: {error}"));
                return Ok(());
            }
        };
        // `ConfigEntry::decode` handles user input and does not accept a gateway's status.
        // Deserialize the fields a second time to recover the status.
        if let Ok(stored) = serde_json::from_value::<ConfigEntry>(fields) {
            decoded.copy_status_from(&stored);
        }
        decoded.set_tenancy(&Tenancy::default());
        // Keep the entry even if it fails current validation.
        if let Err(error) = normalize(&mut decoded) {
            let name = decoded.name();
            self.warn(&format!("the config entry {kind}/{name} is invalid: {error}"));
        }
        let key = config_key(&Tenancy::default(), kind, decoded.name());
        self.write_at(modify, |tx| tx.put_row(|store| &mut store.config, key.clone(), decoded));
        set_create_index(&mut self.store.config, &key, create);
        Ok(())
    }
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

/// Recursively removes fields whose value is an empty string, except inside `USER_MAP_FIELDS`.
/// Consul stores every field, including fields that clients are not allowed to set.
fn drop_empty_strings(value: &mut Json) {
    match value {
        Json::Object(fields) => {
            fields.retain(|_, value| value != "");
            for (name, value) in fields {
                if !USER_MAP_FIELDS.contains(&name.as_str()) {
                    drop_empty_strings(value);
                }
            }
        }
        Json::Array(items) => items.iter_mut().for_each(drop_empty_strings),
        _ => {}
    }
}
