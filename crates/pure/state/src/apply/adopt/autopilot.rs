//! Imports the autopilot configuration.

use model::Indexed;

use super::{SnapshotImport, rows, set_create_index};
use crate::{Key, apply::autopilot, consul_snapshot::Value};

impl SnapshotImport<'_> {
    pub(super) fn import_autopilot(&mut self, record: &Value<'_>) -> Result<(), String> {
        let config = rows::autopilot(record)?;
        let (create, modify) = config.indexes();
        self.write_at(modify, |tx| autopilot::put(tx, &config, None));
        set_create_index(&mut self.store.autopilot, &Key::of(&[]), create);
        Ok(())
    }
}
