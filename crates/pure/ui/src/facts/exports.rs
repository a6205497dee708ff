//! The facts of the choice of services that a peer may see.

use std::collections::BTreeMap;

use model::{ConfigEntry, Scope, Str, Tenancy, config_entry::Consumer};
use serde::{Deserialize, Serialize};
use state::{Reader, query};

use super::intentions::names;
use crate::{place::Place, url::element_id};

/// What can be exported, and the entry that says what is.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Exports {
    /// The peer.
    pub peer: Str,
    /// The entry's index; 0 when there is none. A change is made only if it is still this one.
    pub index: u64,
    /// Free pairs of the entry.
    pub meta: BTreeMap<Str, Str>,
    /// Every service that could be chosen, by name.
    pub choices: Vec<Choice>,
}

/// A service that may be exported to the peer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Choice {
    /// Its name; `*` for all, also those that come later.
    pub name: Str,
    /// Its namespace.
    pub namespace: Str,
    /// Whether the peer sees it now.
    pub is_chosen: bool,
    /// Who else sees it.
    pub others: Vec<Consumer>,
    /// Whether there is any instance.
    pub exists: bool,
}

impl Choice {
    /// The id of its field.
    pub(crate) fn element_id(&self) -> String {
        element_id("x", &[&self.namespace, &self.name])
    }
}

impl Exports {
    /// `peer` as it is spelled: consumers are compared byte for byte.
    pub(super) fn read(reader: &Reader<'_>, place: &Place, peer: &Str) -> Self {
        let Tenancy { partition, namespace } = &place.tenancy;
        let known = names(reader, place, Scope::local(partition));
        let mut choices: BTreeMap<(Str, Str), Choice> = BTreeMap::new();
        let choice = |namespace: &Str, name: &Str| Choice {
            name: name.clone(),
            namespace: namespace.clone(),
            is_chosen: false,
            others: Vec::new(),
            exists: &**name == "*" || known.contains(name),
        };
        for name in [Str::from("*")].iter().chain(&known) {
            choices.insert((namespace.clone(), name.clone()), choice(namespace, name));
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
        Self { peer: peer.clone(), index, meta, choices: choices.into_values().collect() }
    }
}
