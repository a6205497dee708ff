//! Imports the autopilot configuration.

use model::{AutopilotConfig, Indexed};
use syntax::duration::GoDuration;

use super::{SnapshotImport, decode_row, object_fields, set_create_index};
use crate::{Key, apply::autopilot, consul_snapshot::Value};

/// Fields that Consul archives store as nanoseconds.
const DURATION_FIELDS: [&str; 2] = ["LastContactThreshold", "ServerStabilizationTime"];

impl SnapshotImport<'_> {
    pub(super) fn import_autopilot(&mut self, record: &Value<'_>) -> Result<(), String> {
        let mut fields = object_fields(record)?;
        for name in DURATION_FIELDS {
            let nanoseconds = fields[name].as_i64().unwrap_or_default();
            fields[name] = GoDuration(nanoseconds).to_string().into();
        }
        let config: AutopilotConfig = decode_row(fields)?;
        let (create, modify) = config.indexes();
        self.write_at(modify, |tx| autopilot::put(tx, &config, None));
        set_create_index(&mut self.store.autopilot, &Key::of(&[]), create);
        Ok(())
    }
}
