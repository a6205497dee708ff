//! Tenancy of a config entry.

use serde::{Deserialize, Serialize};
use syntax::decoder::Fields;

use crate::{Str, Tenancy, shape, tenancy::default_name};

/// Partition and namespace of a config entry. As in Consul Community Edition, the value `default`
/// is omitted from JSON. In a freshly decoded entry, an empty value stands for the request's
/// partition or namespace.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct EntryTenancy {
    #[serde(default = "default_name", skip_serializing_if = "shape::is_default_name")]
    partition: Str,
    #[serde(default = "default_name", skip_serializing_if = "shape::is_default_name")]
    namespace: Str,
}

impl Default for EntryTenancy {
    fn default() -> Self {
        Self { partition: default_name(), namespace: default_name() }
    }
}

impl EntryTenancy {
    pub(super) fn read(fields: &mut Fields<'_, '_>) -> Self {
        Self { partition: fields.text("Partition"), namespace: fields.text("Namespace") }
    }

    pub fn from_tenancy(tenancy: &Tenancy) -> Self {
        Self { partition: tenancy.partition.clone(), namespace: tenancy.namespace.clone() }
    }

    pub(super) fn fill_defaults(&mut self) {
        for name in [&mut self.partition, &mut self.namespace] {
            if name.is_empty() {
                *name = default_name();
            }
        }
    }

    pub const fn partition(&self) -> &Str {
        &self.partition
    }

    pub const fn namespace(&self) -> &Str {
        &self.namespace
    }
}
