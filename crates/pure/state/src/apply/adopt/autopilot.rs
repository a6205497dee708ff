//! Imports the autopilot configuration.

use model::{AutopilotConfig, Indexed};
use syntax::duration::GoDuration;

use super::{SnapshotImport, fields, row, set_create_index};
use crate::{Key, apply::autopilot, consul_snapshot::Value};

/// Fields that Consul archives store as nanoseconds.
const DURATIONS: [&str; 2] = ["LastContactThreshold", "ServerStabilizationTime"];

impl SnapshotImport<'_> {
    pub(super) fn autopilot(&mut self, record: &Value<'_>) -> Result<(), String> {
        let mut fields = fields(record)?;
        for name in DURATIONS {
            let nanoseconds = fields[name].as_i64().unwrap_or_default();
            fields[name] = GoDuration(nanoseconds).to_string().into();
        }
        let config: AutopilotConfig = row(fields)?;
        let (create, modify) = config.indexes();
        self.write_at(modify, |tx| autopilot::put(tx, &config, None));
        set_create_index(&mut self.store.autopilot, &Key::of(&[]), create);
        Ok(())
    }
}
