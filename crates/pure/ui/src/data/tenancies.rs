//! The partitions and namespaces that the caller can switch to.

use model::{Str, Tenancy, tenancy::ALL_NAMESPACES};
use serde::{Deserialize, Serialize};
use state::{Reader, query};

use crate::location::PageLocation;

/// The visible partitions, and the visible namespaces of the page's partition, sorted by name.
#[derive(Clone, Debug, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Tenancies {
    pub partitions: Vec<Str>,
    pub namespaces: Vec<Str>,
}

impl Tenancies {
    pub(super) fn read(reader: &Reader<'_>, tenancy: &Tenancy) -> Self {
        let partitions = reader.query(&query::PartitionList);
        let partitions: Vec<Str> = partitions.iter().map(|row| row.name.clone()).collect();
        // Every partition has a visible default namespace, which would reveal a hidden partition.
        if !contains(&partitions, &tenancy.partition) {
            return Self { partitions, namespaces: Vec::new() };
        }
        let namespaces =
            reader.query(&query::NamespaceList { partition: tenancy.partition.clone() });
        Self { partitions, namespaces: namespaces.iter().map(|row| row.name.clone()).collect() }
    }

    /// Returns the kind and name of the part of `location` that does not exist. A name that ACLs
    /// hide is reported in the same way, so that the page does not reveal it.
    pub(super) fn find_unknown<'t>(
        &self,
        location: &'t PageLocation,
    ) -> Option<(&'static str, &'t Str)> {
        let Tenancy { partition, namespace } = &location.tenancy;
        if !contains(&self.partitions, partition) {
            return Some(("partition", partition));
        }
        // A peer's namespace need not exist in this cluster.
        let is_known = !location.peer.is_local() || self.has_namespace(namespace);
        (!is_known).then_some(("namespace", namespace))
    }

    pub(crate) fn has_namespace(&self, name: &str) -> bool {
        name == ALL_NAMESPACES || contains(&self.namespaces, name)
    }
}

fn contains(names: &[Str], name: &str) -> bool {
    names.iter().any(|known| known.eq_ignore_ascii_case(name))
}
