//! Reading config entries.

use std::{collections::BTreeSet, sync::Arc};

use model::{ConfigEntry, ServiceExport, Tenancy, intention::Service, tenancy::ALL_NAMESPACES};

use crate::{
    Key, Reader,
    keys::{config_key, config_prefix, service_export_key},
};

impl Reader<'_> {
    pub(crate) fn entry(
        &self,
        tenancy: &Tenancy,
        kind: &str,
        name: &str,
    ) -> Option<Arc<ConfigEntry>> {
        self.get(&self.store.config, &config_key(tenancy, kind, name)).cloned()
    }

    pub(super) fn entries(&self, tenancy: &Tenancy, kind: &str) -> Vec<Arc<ConfigEntry>> {
        let rows = self
            .range(&self.store.config, &config_prefix(tenancy, kind))
            .into_iter()
            .map(|(_, row)| row);
        rows.filter(|row| row.kind() == kind).cloned().collect()
    }

    /// The entries that may speak of calls to these services, each once.
    pub(super) fn intentions_to(&self, services: &[Service]) -> Vec<Arc<ConfigEntry>> {
        let mut keys = BTreeSet::new();
        for Service { name, tenancy } in services {
            let everywhere = Tenancy::everywhere(&tenancy.partition);
            for (tenancy, name) in [(tenancy, &**name), (tenancy, "*"), (&everywhere, "*")] {
                keys.insert(config_key(tenancy, "service-intentions", name));
            }
        }
        keys.iter().filter_map(|key| self.get(&self.store.config, key).cloned()).collect()
    }

    pub(super) fn service_exports(
        &self,
        tenancy: &Tenancy,
        name: &str,
        is_exact: bool,
    ) -> Vec<Arc<ServiceExport>> {
        let table = &self.store.service_exports;
        if is_exact {
            return self
                .get(table, &service_export_key(tenancy, name))
                .cloned()
                .into_iter()
                .collect();
        }
        let prefix = match &*tenancy.namespace {
            ALL_NAMESPACES => Key::of(&[&tenancy.partition]),
            namespace => Key::of(&[&tenancy.partition, namespace]),
        };
        let rows = self.range(table, &prefix).into_iter().map(|(_, row)| row.clone());
        rows.filter(|row| row.name.to_lowercase().starts_with(&name.to_lowercase())).collect()
    }
}
