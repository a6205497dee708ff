//! Keeps a mesh gateway unused until a token with a `mesh` permission vouches for it.
//!
//! `service:write` on any name suffices to register a mesh gateway, yet a gateway receives the
//! calls to every exported service. The leader therefore proposes a registration without
//! `mesh:write` as [`Command::GatewayRegister`], which marks new gateways as unverified. A plain
//! registration or [`Command::GatewayVerify`] removes the mark. Only the mark is stored, so the
//! gateways of earlier releases and of Consul's snapshots count as verified.

use model::{NodeName, NodeService, ServiceKind, Str, Tenancy, TxnOperation, txn::CatalogVerb};

use super::{catalog, transaction::Transaction, txn};
use crate::{
    ApplyError, Command, Key, Reader, Reply, Store, TableId,
    command::{CatalogWrite, GatewayId},
    keys::{fold_case, service_key_from_kind_index},
};

impl GatewayId {
    /// Returns `None` unless `service` is a mesh gateway.
    pub fn of(partition: &Str, node: &NodeName, service: &NodeService) -> Option<Self> {
        (service.kind == ServiceKind::MeshGateway).then(|| Self {
            tenancy: Tenancy { partition: partition.clone(), namespace: service.namespace.clone() },
            service: service.service.clone(),
            node: node.clone(),
            id: service.effective_id().clone(),
        })
    }

    /// Returns `true` if the gateway is registered, but must not be used.
    pub fn is_unverified(&self, reader: &Reader<'_>) -> bool {
        reader.get(&reader.store.unverified_gateways, &self.key()).is_some()
    }

    /// Returns the gateway's key in the index of services by kind.
    pub fn key(&self) -> Key {
        let Tenancy { partition, namespace } = &self.tenancy;
        let kind = ServiceKind::MeshGateway.as_str();
        let id = fold_case(&self.id);
        Key::of(&[partition, "", kind, namespace, &self.service.key(), &self.node.key(), &id])
    }
}

/// Returns the local mesh gateways that a registration or a transaction writes.
pub fn registered_gateways(command: &Command) -> Vec<GatewayId> {
    let written = |operation: &TxnOperation| match operation {
        TxnOperation::Service(CatalogVerb::Set | CatalogVerb::Cas, node, service) => {
            GatewayId::of(&service.partition, &node.into(), service)
        }
        _ => None,
    };
    match command {
        Command::Register(it) if it.scope.is_local() => {
            let gateway = |service| GatewayId::of(&it.scope.partition, &it.node.node, service);
            it.service.iter().filter_map(gateway).collect()
        }
        Command::Txn(operations) => operations.iter().filter_map(written).collect(),
        _ => Vec::new(),
    }
}

/// Returns the unverified mesh gateways of all partitions.
pub fn unverified_gateways(store: &Store) -> Vec<GatewayId> {
    let gateway = |index: &Key| {
        let key = service_key_from_kind_index(index)?;
        let node = store.nodes.get(&key.head(3)?)?;
        GatewayId::of(&node.partition, &node.node, store.services.get(&key)?)
    };
    store.unverified_gateways.rows.keys().filter_map(gateway).collect()
}

pub(super) fn register(
    tx: &mut Transaction<'_>,
    write: &CatalogWrite,
) -> Result<Reply, ApplyError> {
    let reply = match write {
        CatalogWrite::Register(registration) => catalog::register(tx, (**registration).clone())?,
        CatalogWrite::Txn(operations) => txn::apply(tx, operations)?,
    };
    // Find the new gateways in `services_by_kind`. An update does not touch that index, so
    // anti-entropy never marks an existing gateway as unverified.
    let touched = tx.touched.iter().filter(|row| row.table == TableId::ServicesByKind);
    let added: Vec<Key> = touched
        .map(|row| row.key.clone())
        .filter(|key| {
            key.parts_exact::<7>()
                .is_some_and(|[_, _, kind, ..]| kind == ServiceKind::MeshGateway.as_str())
        })
        .filter(|key| tx.store.services_by_kind.get(key).is_some())
        .collect();
    for key in added {
        tx.put(|store| &mut store.unverified_gateways, key, ());
    }
    Ok(reply)
}

pub(super) fn verify(tx: &mut Transaction<'_>, gateway: &GatewayId) -> Reply {
    tx.remove(|store| &mut store.unverified_gateways, &gateway.key());
    Reply::Done
}

pub(super) fn verify_registered(tx: &mut Transaction<'_>, command: &Command) {
    for gateway in registered_gateways(command) {
        verify(tx, &gateway);
    }
}
