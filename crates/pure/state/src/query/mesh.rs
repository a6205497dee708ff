//! Service mesh queries: discovery chains, virtual IPs and central proxy configuration.

use std::sync::Arc;

use model::{
    CheckServiceNode, ConfigEntry, NodeService, Scope, ServiceName, Str, Tenancy,
    acl::{Access::Read, Permission, Required, Resource},
    catalog::VirtualAddress,
    config_entry::{Entries, EntryKind, SamenessGroup},
    mesh::{
        central_config::merge_central_config,
        discovery_chain::{Chain, ChainError, ChainRequest, ServiceId},
    },
};
use serde::{Deserialize, Serialize};

use super::{Filter, KeyListPolicy, NodeWithServices, Rows, StoreQuery};
use crate::{
    Key, Reader,
    keys::{config_key, config_prefix, name_prefix, scope_prefix},
};

impl StoreQuery for ChainRequest {
    type Rows = Result<Chain, ChainError>;

    const CACHEABLE: bool = true;

    fn read(&self, reader: &Reader<'_>) -> Self::Rows {
        reader.chain(self)
    }

    fn permissions(&self, _: KeyListPolicy) -> Required {
        Permission::named(
            Resource::Service,
            Read,
            &self.service.tenancy,
            self.service.name.as_shared(),
        )
    }

    fn filter(&self) -> Filter<Self> {
        Filter::none()
    }
}

impl Rows for Result<Chain, ChainError> {
    fn denied() -> Self {
        Err(ChainError::PermissionDenied)
    }

    fn size(&self) -> usize {
        self.as_ref().map_or(1, |chain| chain.nodes.len())
    }
}

/// Query for the virtual IPs of a service. The service need not have any instances.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct VirtualAddressGet {
    pub scope: Scope,
    pub namespace: Str,
    pub service: ServiceName,
}

impl StoreQuery for VirtualAddressGet {
    type Rows = Option<Arc<VirtualAddress>>;

    const CACHEABLE: bool = false;

    fn read(&self, reader: &Reader<'_>) -> Self::Rows {
        reader.virtual_address(&self.scope, &self.namespace, &self.service)
    }

    fn permissions(&self, _: KeyListPolicy) -> Required {
        let partition = self.scope.partition.clone();
        let namespace = self.namespace.clone();
        Permission::named(
            Resource::Service,
            Read,
            &Tenancy { partition, namespace },
            self.service.as_shared(),
        )
    }

    fn filter(&self) -> Filter<Self> {
        Filter::none()
    }
}

/// Query that wraps `Q` and merges `proxy-defaults` and `service-defaults` into each proxy in its
/// result.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct MergeCentralConfig<Q>(pub Q);

impl<Q: StoreQuery<Rows: ServiceRows>> StoreQuery for MergeCentralConfig<Q> {
    type Rows = Q::Rows;

    const CACHEABLE: bool = true;

    fn read(&self, reader: &Reader<'_>) -> Self::Rows {
        let mut rows = self.0.read(reader);
        rows.update_services(&|service| {
            if let Some(proxy) = merge_central_config(reader, service) {
                *service = Arc::new(proxy);
            }
        });
        rows
    }

    fn permissions(&self, key_list: KeyListPolicy) -> Required {
        self.0.permissions(key_list)
    }

    fn filter(&self) -> Filter<Self> {
        self.0
            .filter()
            .for_wrapper::<Self>(|Self(query), rows, acl| query.filter().apply(query, rows, acl))
    }

    fn size(rows: &Self::Rows) -> usize {
        Q::size(rows)
    }
}

/// A query result that contains service instances.
pub trait ServiceRows {
    fn update_services(&mut self, update: &dyn Fn(&mut Arc<NodeService>));
}

impl ServiceRows for Vec<CheckServiceNode> {
    fn update_services(&mut self, update: &dyn Fn(&mut Arc<NodeService>)) {
        self.iter_mut().map(|row| &mut row.service).for_each(update);
    }
}

impl ServiceRows for crate::feed::InstanceSet {
    fn update_services(&mut self, update: &dyn Fn(&mut Arc<NodeService>)) {
        let mut rows = self.to_vec();
        rows.update_services(update);
        *self = rows.into();
    }
}

impl ServiceRows for Option<NodeWithServices> {
    fn update_services(&mut self, update: &dyn Fn(&mut Arc<NodeService>)) {
        self.iter_mut().flat_map(|(_, services)| services).for_each(update);
    }
}

/// Lets discovery chain compilation read config entries through the reader, so that a blocking
/// query wakes when any entry that was read changes.
impl Entries for Reader<'_> {
    fn entry(&self, tenancy: &Tenancy, kind: &str, name: &str) -> Option<&ConfigEntry> {
        self.get(&self.store.config, &config_key(tenancy, kind, name)).map(|entry| &**entry)
    }

    fn entries(&self, kind: &str) -> Vec<&ConfigEntry> {
        self.watch(&self.store.config, &Key::of(&[]));
        self.store.config.entries(kind)
    }

    fn sameness_groups(&self, partition: &str) -> Vec<&SamenessGroup> {
        let prefix = config_prefix(&Tenancy::of_partition(partition), SamenessGroup::KIND);
        let rows = self.range(&self.store.config, &prefix).into_iter();
        rows.filter_map(|(_, entry)| SamenessGroup::of(entry)).collect()
    }
}

impl Reader<'_> {
    pub(super) fn chain(&self, request: &ChainRequest) -> Result<Chain, ChainError> {
        let ca = self.ca().ok_or(ChainError::CaNotInitialized)?;
        let mut chain = request.compile(self, &ca.trust_domain().into())?;
        let ServiceId { tenancy, name } = &request.service;
        let scope = Scope::local(&tenancy.partition);
        if let Some(row) = self.virtual_address(&scope, &tenancy.namespace, name) {
            chain.auto_virtual_ips = Some(vec![row.address().to_string().into()]);
            chain.manual_virtual_ips = Some(row.manual.clone());
        }
        Ok(chain)
    }

    /// Returns the virtual IPs of all services in a scope, without ACL filtering.
    pub fn virtual_addresses(&self, scope: &Scope) -> Vec<Arc<VirtualAddress>> {
        let rows = self.range(&self.store.virtual_addresses, &scope_prefix(scope));
        rows.into_iter().map(|(_, row)| row.clone()).collect()
    }

    pub(super) fn virtual_address(
        &self,
        scope: &Scope,
        namespace: &Str,
        service: &str,
    ) -> Option<Arc<VirtualAddress>> {
        let key = name_prefix(scope, namespace, service);
        self.get(&self.store.virtual_addresses, &key).cloned()
    }
}
