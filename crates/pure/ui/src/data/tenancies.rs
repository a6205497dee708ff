//! The partitions and namespaces that the caller can switch to.

use model::{Str, Tenancy, tenancy::ALL_NAMESPACES};
use serde::{Deserialize, Serialize};
use state::{Reader, query};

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

    /// Returns the kind and name of the part of `tenancy` that does not exist. A name that ACLs
    /// hide is reported in the same way, so that the page does not reveal it.
    pub(super) fn find_unknown<'t>(&self, tenancy: &'t Tenancy) -> Option<(&'static str, &'t Str)> {
        let Tenancy { partition, namespace } = tenancy;
        if !contains(&self.partitions, partition) {
            return Some(("partition", partition));
        }
        let is_known = &**namespace == ALL_NAMESPACES || contains(&self.namespaces, namespace);
        (!is_known).then_some(("namespace", namespace))
    }
}

fn contains(names: &[Str], name: &str) -> bool {
    names.iter().any(|known| known.eq_ignore_ascii_case(name))
}
