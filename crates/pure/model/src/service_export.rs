//! The v2 `ExportedServices` resource, which exports services of one namespace. The
//! `exported-services` config entry is generated from these resources, unless an operator has
//! written that entry by hand.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use syntax::decoder::Fields;

use crate::{
    Indexed, PeerName, Str, Tenancy,
    config_entry::{Consumer, EntryTenancy, ExportedService, ExportedServices},
    shape,
};

/// `Meta` key and value that mark an `exported-services` entry as generated. Adding this pair to a
/// hand-written entry causes it to be generated from the v2 resources.
const MANAGED_BY_META: (&str, &str) =
    ("managed-by-controller", "consul.io/exported-services-v1-compat");

/// A set of services and their consumers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct ServiceExport {
    /// Name of the resource, unique within its namespace.
    pub name: Str,
    #[serde(default = "shape::default_name")]
    pub partition: Str,
    /// The namespace of the services.
    #[serde(default = "shape::default_name")]
    pub namespace: Str,
    /// Service names. At least one is required.
    pub services: Vec<Str>,
    #[serde(default)]
    pub consumers: Vec<Consumer>,
    #[serde(default)]
    pub metadata: BTreeMap<Str, Str>,
    /// Unique ID that distinguishes this resource from earlier resources with the same name.
    #[serde(default)]
    pub uid: Str,
    /// Opaque version identifier that changes on every write.
    #[serde(default)]
    pub generation: Str,
    /// Raft index at creation.
    #[serde(default)]
    pub create_index: u64,
    /// Raft index of the last modification.
    #[serde(default)]
    pub modify_index: u64,
}

impl Indexed for ServiceExport {
    fn indexes(&self) -> (u64, u64) {
        (self.create_index, self.modify_index)
    }

    fn set_indexes(&mut self, create: u64, modify: u64) {
        (self.create_index, self.modify_index) = (create, modify);
    }
}

impl ServiceExport {
    /// Decodes the body of a write, ignoring server-assigned fields.
    pub fn read(fields: &mut Fields<'_, '_>, tenancy: &Tenancy, name: Str) -> Self {
        fields.ignore(&["id", "owner", "status", "version", "generation"]);
        let data = fields.nested("data", |fields| {
            let services = fields.strings("services");
            let consumers = fields.objects("consumers", |fields| Consumer {
                peer: fields.text("peer").into(),
                partition: fields.text("partition"),
                sameness_group: Str::default(),
            });
            (services, consumers)
        });
        let (services, consumers) = data.unwrap_or_default();
        Self {
            name,
            partition: tenancy.partition.clone(),
            namespace: tenancy.namespace.clone(),
            services,
            consumers,
            metadata: fields.string_map("metadata"),
            uid: "".into(),
            generation: "".into(),
            create_index: 0,
            modify_index: 0,
        }
    }

    pub fn tenancy(&self) -> Tenancy {
        Tenancy { partition: self.partition.clone(), namespace: self.namespace.clone() }
    }

    /// Returns the first validation error, if any.
    pub fn problem(&self) -> Option<String> {
        if self.name.is_empty() {
            return Some("resource.id.name is required".to_owned());
        }
        if self.services.is_empty() {
            return Some("invalid \"services\" field: at least one service must be set".to_owned());
        }
        self.consumers.iter().enumerate().find_map(|(index, consumer)| {
            let fields: [&str; 2] = [&consumer.peer, &consumer.partition];
            let count = fields.iter().filter(|name| !name.is_empty()).count();
            let text = match count {
                1 if &*consumer.peer == "local" => "the peer name \"local\" is reserved",
                1 => return None,
                0 => "either a peer or a partition must be set",
                _ => "only one of peer and partition may be set",
            };
            Some(format!("invalid element at index {index} of list \"consumers\": {text}"))
        })
    }

    /// Returns `true` if `entry` is marked as generated from v2 `ExportedServices` resources.
    pub fn is_managed(entry: &ExportedServices) -> bool {
        entry
            .meta
            .get(MANAGED_BY_META.0)
            .is_some_and(|controller| &**controller == MANAGED_BY_META.1)
    }

    /// Builds the partition's `exported-services` entry as the union of `exports`.
    pub fn to_config_entry<'e>(
        partition: &Str,
        exports: impl IntoIterator<Item = &'e Self>,
    ) -> ExportedServices {
        let mut consumers: BTreeMap<(&Str, &Str), BTreeSet<(&PeerName, &Str)>> = BTreeMap::new();
        for export in exports {
            for service in &export.services {
                let service_consumers = consumers.entry((&export.namespace, service)).or_default();
                let names = |consumer: &'e Consumer| (&consumer.peer, &consumer.partition);
                service_consumers.extend(export.consumers.iter().map(names));
            }
        }
        // An entry must not list a service without consumers.
        let services =
            consumers.into_iter().filter(|(_, service_consumers)| !service_consumers.is_empty());
        let services = services.map(|((namespace, name), service_consumers)| {
            let consumer = |(peer, partition): (&PeerName, &Str)| Consumer {
                peer: peer.clone(),
                partition: partition.clone(),
                sameness_group: Str::default(),
            };
            let service_consumers = service_consumers.into_iter().map(consumer).collect();
            ExportedService::new(name.into(), namespace.clone(), service_consumers)
        });
        ExportedServices {
            name: partition.clone(),
            services: services.collect(),
            meta: BTreeMap::from([(MANAGED_BY_META.0.into(), MANAGED_BY_META.1.into())]),
            tenancy: EntryTenancy::from_tenancy(&Tenancy::of_partition(partition)),
            create_index: 0,
            modify_index: 0,
        }
    }
}
