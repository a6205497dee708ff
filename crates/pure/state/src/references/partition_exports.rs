//! The exports between partitions. An export names its consumer, so it applies to whichever
//! partition has that name next.

use std::collections::BTreeMap;

use model::{
    Str, Tenancy,
    acl::{Access, Permission, Required, Resource},
    config_entry::{Entries, ExportedServices},
    sanitize_name,
};
use serde::{Deserialize, Serialize};

use crate::{
    Key, Reader,
    query::{KeyListPolicy, LeaderView, PartitionList, Query},
};

/// The exports of one partition to the name of another, which need not exist.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartitionExport {
    pub exporter: Str,
    pub consumer: Str,
    /// Set if the consumer was created after the last change to the entries that name it.
    pub is_consumer_newer: bool,
}

/// Query for the exports between partitions. It names no service.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum PartitionExportList {
    ByExporter(Str),
    /// For the operator who creates or deletes the consumer, and who may not read the exporters.
    ByConsumer(Str),
}

impl PartitionExport {
    /// Returns the warning for the exporter, if the consumer is newer than the export.
    pub fn warning(&self) -> Option<String> {
        self.is_consumer_newer.then(|| {
            format!(
                "the partition \"{}\" was created after \"{}\" exported services to that name, so \
                 it may not be the intended consumer",
                sanitize_name(&self.consumer),
                sanitize_name(&self.exporter)
            )
        })
    }
}

impl PartitionExportList {
    pub fn read(&self, reader: &Reader<'_>) -> Vec<PartitionExport> {
        match self {
            Self::ByExporter(exporter) => exports_of(reader, exporter),
            Self::ByConsumer(consumer) => {
                let partitions = reader.query_unfiltered(&PartitionList);
                let exporters = partitions.iter().filter(|it| it.deleted_at.is_none());
                let exports = exporters.flat_map(|it| exports_of(reader, &it.name));
                exports.filter(|export| export.consumer == *consumer).collect()
            }
        }
    }
}

impl Query for PartitionExportList {
    type Output = Vec<PartitionExport>;

    fn run(&self, reader: &Reader<'_>, _: &dyn LeaderView) -> Vec<PartitionExport> {
        self.read(reader)
    }

    fn required_permissions(&self, _: KeyListPolicy) -> Required {
        match self {
            Self::ByExporter(exporter) => {
                Permission::unnamed(Resource::Mesh, Access::Read, &Tenancy::of_partition(exporter))
            }
            Self::ByConsumer(_) => {
                Permission::unnamed(Resource::Operator, Access::Write, &Tenancy::default())
            }
        }
    }

    fn is_filtered(&self) -> bool {
        false
    }

    fn is_cacheable(&self) -> bool {
        false
    }

    fn row_count(exports: &Vec<PartitionExport>) -> usize {
        exports.len()
    }
}

/// Lists the consuming partitions of `exporter`, including those in its sameness groups.
pub(super) fn exports_of(reader: &Reader<'_>, exporter: &Str) -> Vec<PartitionExport> {
    let tenancy = Tenancy::of_partition(exporter);
    let Some(entry) = reader.entry_as::<ExportedServices>(&tenancy, exporter) else {
        return Vec::new();
    };
    // The index of the last change to an entry that names each consumer.
    let mut written: BTreeMap<&Str, u64> = BTreeMap::new();
    let mut groups = BTreeMap::new();
    for consumer in entry.services.iter().flat_map(|service| &service.consumers) {
        let name = &consumer.sameness_group;
        if !name.is_empty() {
            groups.entry(name).or_insert_with(|| reader.sameness_group(exporter, name));
        } else if !consumer.partition.is_empty() {
            written.insert(&consumer.partition, entry.modify_index);
        }
    }
    for group in groups.into_values().flatten() {
        for member in group.members.iter().filter(|it| !it.partition.is_empty()) {
            let index = written.entry(&member.partition).or_insert(entry.modify_index);
            *index = group.modify_index.max(*index);
        }
    }
    written.remove(exporter);
    let export = |(consumer, index): (&Str, u64)| {
        let row = reader.get(&reader.store.partitions, &Key::of(&[consumer]));
        PartitionExport {
            exporter: exporter.clone(),
            consumer: consumer.clone(),
            is_consumer_newer: row.is_some_and(|it| it.create_index > index),
        }
    };
    written.into_iter().map(export).collect()
}

#[cfg(test)]
mod tests {
    use model::{
        ConfigEntry, Partition,
        acl::{Authorizer, DefaultPolicy, Rules},
    };
    use serde_json::{Value, json};

    use super::*;
    use crate::{
        APPLY_VERSION, Command, Envelope, FORMAT, RequestId, Store, references::CheckConfiguration,
    };

    fn apply(store: &mut Store, command: Command) {
        let index = store.index().max(1) + 1;
        let request_id = RequestId(index, 1);
        let envelope = Envelope { format: FORMAT, now: index, request_id, command };
        store.apply(index, &envelope).reply.into_result().unwrap();
    }

    fn create(store: &mut Store, name: &str) {
        let partition = Partition { name: name.into(), ..Partition::builtin() };
        apply(store, Command::PartitionPut { partition, create: true });
    }

    fn write(store: &mut Store, entry: &Value) {
        let tenancy = Tenancy::of_partition("shop");
        let mut entry = ConfigEntry::decode(entry).unwrap();
        entry.set_tenancy(&tenancy);
        entry.normalize().unwrap();
        apply(store, Command::ConfigPut { tenancy, entry, cas: None });
    }

    fn warnings(reader: &Reader<'_>) -> usize {
        CheckConfiguration { partition: Some("shop".into()) }.read(reader).newer_consumers.len()
    }

    #[test]
    fn exporter_is_warned_of_a_recreated_consumer_until_it_changes_the_entry() {
        for consumer in [json!({"Partition": "team"}), json!({"SamenessGroup": "all"})] {
            let mut store = Store::default();
            apply(&mut store, Command::RaiseApplyVersion { version: APPLY_VERSION });
            create(&mut store, "shop");
            create(&mut store, "team");
            let members = json!([{"Partition": "shop"}, {"Partition": "team"}]);
            write(
                &mut store,
                &json!({"Kind": "sameness-group", "Name": "all", "Members": members}),
            );
            let mut exports = json!({"Kind": "exported-services", "Name": "shop",
                "Services": [{"Name": "*", "Consumers": [consumer]}]});
            write(&mut store, &exports);
            assert_eq!(warnings(&Reader::new(&store)), 0);

            apply(&mut store, Command::PartitionDelete { name: "team".into() });
            apply(
                &mut store,
                Command::TenancyCleanup { partition: "team".into(), namespace: None },
            );
            let to = |name: &str| {
                PartitionExportList::ByConsumer(name.into()).read(&Reader::new(&store))
            };
            assert_eq!(Vec::from_iter(to("team").iter().map(|it| &*it.exporter)), ["shop"]);
            assert!(to("shop").is_empty() && to("other").is_empty());

            create(&mut store, "team");
            for (rules, expected) in [("mesh = \"read\"", 1), ("", 0)] {
                let rules = Rules::parse_in(rules, &Tenancy::of_partition("shop")).unwrap();
                let authorizer = Authorizer::new(rules, DefaultPolicy::Deny);
                assert_eq!(warnings(&Reader::with_authorizer(&store, &authorizer)), expected);
            }
            exports["Meta"] = json!({"reviewed": "yes"});
            write(&mut store, &exports);
            assert_eq!(warnings(&Reader::new(&store)), 0);
        }
    }
}
