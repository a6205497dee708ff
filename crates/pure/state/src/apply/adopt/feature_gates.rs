//! Names the feature gates of Consul 2.1 that are enabled. Proconsul has none of their features.
//!
//! The gates' structure follows Consul's source, and no snapshot of that release was available.
//! Besides their own record type, the two places in which a release can add data that older ones
//! ignore are therefore searched too: the header and the system metadata.

use model::sanitize_name;
use serde_json::Value as Json;

use super::{SnapshotImport, to_json};
use crate::consul_snapshot::Value;

impl SnapshotImport<'_> {
    pub(super) fn warn_about_header(&mut self, header: &Value<'_>) {
        for field in to_json(header).as_object().into_iter().flat_map(|it| it.values()) {
            self.warn_about_feature_gates(field);
        }
    }

    pub(super) fn warn_about_metadata(&mut self, record: &Value<'_>) {
        if let Ok(value) = serde_json::from_str::<Json>(record.text("Value")) {
            self.warn_about_feature_gates(&value);
        }
    }

    pub(super) fn warn_about_feature_gates(&mut self, gates: &Json) {
        let features = gates["Status"]["Features"].as_object().into_iter().flatten();
        for (name, _) in features.filter(|(_, gate)| gate["EffectiveEnabled"] == true) {
            self.warn(&format!(
                "changed: the feature gate {} is dropped, because this release lacks its feature; disable it in Consul to see the effect first",
                sanitize_name(name)
            ));
        }
    }
}
