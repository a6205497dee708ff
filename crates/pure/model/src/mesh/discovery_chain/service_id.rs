//! A service by name, with where it is.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::{
    Str, Tenancy,
    catalog::ServiceName,
    config_entry::{EntryTenancy, ServiceIntentions, ServiceResolver},
};

/// Names a service of this cluster.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct ServiceId {
    /// Where it is.
    pub tenancy: Tenancy,
    /// Its name.
    pub name: Str,
}

impl ServiceId {
    /// The service of that name beside an entry.
    pub(crate) fn beside(tenancy: &EntryTenancy, name: &Str) -> Self {
        let (partition, namespace) = (tenancy.partition().clone(), tenancy.namespace().clone());
        Self { tenancy: Tenancy { partition, namespace }, name: name.clone() }
    }

    /// This one, or with texts that are not empty another one.
    pub(crate) fn or(&self, partition: &Str, namespace: &Str, name: &Str) -> Self {
        let given =
            |given: &Str, own: &Str| if given.is_empty() { own.clone() } else { given.clone() };
        Self {
            tenancy: Tenancy {
                partition: given(partition, &self.tenancy.partition),
                namespace: given(namespace, &self.tenancy.namespace),
            },
            name: given(name, &self.name),
        }
    }
}

impl From<&ServiceResolver> for ServiceId {
    fn from(entry: &ServiceResolver) -> Self {
        Self::beside(&entry.tenancy, &entry.name)
    }
}

/// The called service.
impl From<&ServiceIntentions> for ServiceId {
    fn from(entry: &ServiceIntentions) -> Self {
        Self::beside(&entry.tenancy, &entry.name)
    }
}

impl From<ServiceId> for ServiceName {
    fn from(ServiceId { tenancy, name }: ServiceId) -> Self {
        Self { name, namespace: tenancy.namespace, partition: tenancy.partition }
    }
}

impl From<ServiceName> for ServiceId {
    fn from(ServiceName { name, namespace, partition }: ServiceName) -> Self {
        Self { tenancy: Tenancy { partition, namespace }, name }
    }
}

/// The name; with its partition and namespace unless both are the default ones.
impl fmt::Display for ServiceId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.tenancy != Tenancy::default() {
            write!(f, "{}/", self.tenancy)?;
        }
        f.write_str(&self.name)
    }
}
