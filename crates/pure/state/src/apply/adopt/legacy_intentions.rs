//! Converts the intentions of Consul before 1.9, one record each, into config entries, as an
//! upgrade of Consul does.

use std::collections::BTreeMap;

use model::{ServiceName, tenancy::DEFAULT};
use serde_json::{Value as Json, json};

use super::{SnapshotImport, to_json};
use crate::consul_snapshot::Value;

/// Intention records, by the lowercase name of their destination and the name of their source.
#[derive(Default)]
pub(super) struct LegacyIntentions(BTreeMap<String, BTreeMap<String, Json>>);

impl LegacyIntentions {
    /// Adds a record. Returns `false` if it does not apply to the default namespace.
    pub(super) fn add(&mut self, record: &Value<'_>) -> bool {
        let namespaces = ["SourceNS", "DestinationNS"].map(|it| record.text(it).to_lowercase());
        if namespaces.iter().any(|name| !["", DEFAULT, "*"].contains(&name.as_str())) {
            return false;
        }
        let destination = ServiceName::of(record.text("DestinationName")).key().into_owned();
        let sources = self.0.entry(destination).or_default();
        // Records for `*/*` and `default/*` become one source. The more specific one decides.
        let kept = sources.entry(record.text("SourceName").to_owned()).or_default();
        if kept["Precedence"].as_u64() <= Some(record.unsigned("Precedence")) {
            *kept = to_json(record);
        }
        true
    }
}

impl SnapshotImport<'_> {
    pub(super) fn import_legacy_intentions(&mut self) {
        for records in std::mem::take(&mut self.legacy_intentions).0.into_values() {
            let Some(first) = records.values().next() else { continue };
            let sources: Vec<Json> = records.values().map(source).collect();
            let indexes =
                |field: &'static str| records.values().filter_map(move |it| it[field].as_u64());
            let create = indexes("CreateIndex").min().unwrap_or_default();
            let modify = indexes("ModifyIndex").max().unwrap_or_default();
            let kind = "service-intentions";
            let entry = json!({"Kind": kind, "Name": first["DestinationName"], "Sources": sources});
            self.import_entry(kind, entry, (create, modify));
        }
    }
}

fn source(record: &Json) -> Json {
    json!({
        "Name": record["SourceName"],
        "Action": record["Action"],
        "Description": record["Description"],
        "LegacyID": record["ID"],
        "LegacyMeta": record["Meta"],
        "LegacyCreateTime": record["CreatedAt"],
        "LegacyUpdateTime": record["UpdatedAt"],
    })
}
