//! Fully qualified service identifiers.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::{
    ServiceName, Str, Tenancy,
    catalog::CompoundServiceName,
    config_entry::{EntryTenancy, ServiceIntentions, ServiceResolver},
};

/// The ID of a local service: its tenancy and name.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct ServiceId {
    pub tenancy: Tenancy,
    pub name: ServiceName,
}

impl ServiceId {
    /// Returns the ID of the service `name` in an entry's tenancy.
    pub(crate) fn in_tenancy(tenancy: &EntryTenancy, name: &Str) -> Self {
        let partition = tenancy.partition().clone();
        let namespace = tenancy.namespace().clone();
        Self { tenancy: Tenancy { partition, namespace }, name: name.into() }
    }

    /// Returns a copy in which the partition, namespace and name are replaced by the arguments. An
    /// empty argument keeps the current value.
    pub(crate) fn with_overrides(
        &self,
        partition: &Str,
        namespace: &Str,
        name: &ServiceName,
    ) -> Self {
        let value = |value: &Str, fallback: &Str| {
            if value.is_empty() { fallback.clone() } else { value.clone() }
        };
        Self {
            tenancy: Tenancy {
                partition: value(partition, &self.tenancy.partition),
                namespace: value(namespace, &self.tenancy.namespace),
            },
            name: if name.is_empty() { &self.name } else { name }.clone(),
        }
    }
}

impl From<&ServiceResolver> for ServiceId {
    fn from(entry: &ServiceResolver) -> Self {
        Self::in_tenancy(&entry.tenancy, &entry.name)
    }
}

/// Returns the ID of the intentions' destination service.
impl From<&ServiceIntentions> for ServiceId {
    fn from(entry: &ServiceIntentions) -> Self {
        Self::in_tenancy(&entry.tenancy, &entry.name)
    }
}

impl From<ServiceId> for CompoundServiceName {
    fn from(ServiceId { tenancy, name }: ServiceId) -> Self {
        Self { name, namespace: tenancy.namespace, partition: tenancy.partition }
    }
}

impl From<CompoundServiceName> for ServiceId {
    fn from(CompoundServiceName { name, namespace, partition }: CompoundServiceName) -> Self {
        Self { tenancy: Tenancy { partition, namespace }, name }
    }
}

/// Formats the name, prefixed with the partition and namespace unless both are `default`.
impl fmt::Display for ServiceId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.tenancy != Tenancy::default() {
            write!(f, "{}/", self.tenancy)?;
        }
        f.write_str(&self.name)
    }
}
