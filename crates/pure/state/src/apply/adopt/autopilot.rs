//! Imports the autopilot configuration.

use model::{AutopilotConfig, Indexed};
use syntax::duration::GoDuration;

use super::{Adoption, fields, keep_creation, row};
use crate::{Key, apply::autopilot, official::Value};

/// Fields that Consul archives store as nanoseconds.
const DURATIONS: [&str; 2] = ["LastContactThreshold", "ServerStabilizationTime"];

impl Adoption<'_> {
    pub(super) fn autopilot(&mut self, record: &Value<'_>) -> Result<(), String> {
        let mut fields = fields(record)?;
        for name in DURATIONS {
            let nanoseconds = fields[name].as_i64().unwrap_or_default();
            fields[name] = GoDuration(nanoseconds).to_string().into();
        }
        let config: AutopilotConfig = row(fields)?;
        let (create, modify) = config.indexes();
        self.at(modify, |tx| autopilot::put(tx, &config, None));
        keep_creation(&mut self.store.autopilot, &Key::of(&[]), create);
        Ok(())
    }
}
