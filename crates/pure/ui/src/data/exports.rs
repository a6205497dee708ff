//! Data for the form that exports services to a peer.

use std::collections::BTreeMap;

use model::{
    ConfigEntry, PeerName, QualifiedName, Scope, ServiceName, Str, Tenancy, config_entry::Consumer,
};
use serde::{Deserialize, Serialize};
use state::{Reader, query};
use troubleshoot::groups::{self, ExportConsumers};

use super::{intentions::service_names, tenancies::Tenancies};
use crate::{location::PageLocation, url::element_id};

/// The exportable services and the current state of the `exported-services` entry.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Exports {
    pub peer: PeerName,
    /// The entry's modify index, used for check-and-set; 0 if there is no entry.
    pub index: u64,
    /// The entry's metadata, preserved on write.
    pub meta: BTreeMap<Str, Str>,
    /// Every selectable service of the partition, sorted by namespace and name.
    pub choices: Vec<ExportChoice>,
}

/// A service that may be exported to the peer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ExportChoice {
    /// Service name, or `*` for all current and future services.
    pub name: ServiceName,
    pub namespace: Str,
    /// `true` if the service is currently exported to the peer's own name.
    pub is_chosen: bool,
    /// The service's other consumers.
    pub others: Vec<Consumer>,
    /// `true` if the service has at least one instance.
    pub exists: bool,
    /// The peer's group, if the service is exported to that.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub group: Option<PeerName>,
}

impl ExportChoice {
    /// Returns the HTML `id` of the checkbox.
    pub(crate) fn element_id(&self) -> String {
        element_id("x", &[&self.namespace, &self.name])
    }
}

impl Exports {
    /// Reads the form's data. `peer` must be spelled as in the stored peering, because consumer
    /// names are compared case-sensitively.
    pub(super) fn read(
        reader: &Reader<'_>,
        location: &PageLocation,
        tenancies: &Tenancies,
        peer: &PeerName,
    ) -> Self {
        let partition = &location.tenancy.partition;
        let mut choices: BTreeMap<(Str, ServiceName), ExportChoice> = BTreeMap::new();
        let choice = |namespace: &Str, name: &ServiceName| ExportChoice {
            name: name.clone(),
            namespace: namespace.clone(),
            is_chosen: false,
            others: Vec::new(),
            exists: name.is_wildcard(),
            group: None,
        };
        for namespace in &tenancies.namespaces {
            let location = location.in_namespace(namespace);
            let registered = service_names(reader, &location, Scope::local(partition));
            for name in [Str::from("*")].iter().chain(&registered).map(ServiceName::from) {
                let row = ExportChoice { exists: true, ..choice(namespace, &name) };
                choices.insert((namespace.clone(), name), row);
            }
        }
        let query = query::ConfigEntryGet {
            tenancy: Tenancy::of_partition(partition),
            kind: "exported-services".into(),
            name: partition.clone(),
        };
        let (mut index, mut meta) = (0, BTreeMap::new());
        if let Some(entry) = reader.query(&query)
            && let ConfigEntry::ExportedServices(entry) = &*entry
        {
            (index, meta) = (entry.modify_index, entry.meta.clone());
            for service in &entry.services {
                let key = (service.namespace.clone(), service.name.clone());
                let row =
                    choices.entry(key).or_insert_with(|| choice(&service.namespace, &service.name));
                for consumer in &service.consumers {
                    if consumer.peer == *peer {
                        row.is_chosen = true;
                    } else if !row.others.contains(consumer) {
                        row.others.push(consumer.clone());
                    }
                }
            }
        }
        if let Some(group) = groups::of_peer(reader, partition, peer) {
            let consumers = ExportConsumers::read(reader, partition);
            for row in choices.values_mut() {
                let name =
                    QualifiedName { namespace: row.namespace.clone(), name: row.name.clone() };
                row.group = consumers.lists(&name, &group).then(|| group.clone());
            }
        }
        Self { peer: peer.clone(), index, meta, choices: choices.into_values().collect() }
    }
}
