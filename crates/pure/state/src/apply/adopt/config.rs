//! Imports config entries.

use model::{ConfigEntry, Tenancy, intention};

use super::{SnapshotImport, rows, set_create_index};
use crate::{
    consul_snapshot::{Value, kinds},
    keys::config_key,
};

/// Config entry kinds that are not imported, because servers derive them from other entries.
const DERIVED_KINDS: [&str; 1] = ["bound-api-gateway"];

impl SnapshotImport<'_> {
    pub(super) fn import_config_entry(&mut self, record: &Value<'_>) -> Result<(), String> {
        let (kind, _, entry) = rows::config_request(record)?;
        if DERIVED_KINDS.contains(&kind) {
            return Ok(());
        }
        if !self.check_utf8(kinds::CONFIG_ENTRY, &entry) {
            return Ok(());
        }
        let number = |field| entry.get(field).and_then(Value::number).unwrap_or_default();
        let create = number("CreateIndex");
        let modify = number("ModifyIndex");
        let fields = rows::config_entry_json(kind, &entry)?;
        let mut decoded = match ConfigEntry::decode(&fields) {
            Ok(decoded) => decoded,
            Err(error) => {
                let name = entry.text("Name");
                self.warn_loss(&format!("skipped: the config entry {kind}/{name}: {error}"));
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
