//! Maps touched rows to the resources that must be resent to peers, in one pass per committed batch
//! regardless of the number of exports.

use std::collections::BTreeSet;

use model::{NodeService, QualifiedName, Scope};

use super::MESH_GATEWAY;
use crate::{
    Key, Store, TableId, Touched,
    apply::catalog::services_on_node,
    keys::{scope_prefix, service_key},
};

/// Exported resources of one partition that a batch of commands may have changed. This is an
/// over-approximation: a listed service may not be exported to any peer, and its exported data may
/// be unchanged.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct Affected {
    /// `true` if the `exported-services` entry changed, which may change any peer's export list.
    pub export_list: bool,
    /// Lowercase names of the services whose entry in an export list may have changed. This happens
    /// when a service appears, disappears, changes case, gains its first proxy or loses its last
    /// proxy.
    pub listing_changed: BTreeSet<QualifiedName>,
    /// Lowercase names of services whose instances, nodes or checks changed.
    pub services: BTreeSet<QualifiedName>,
    /// The subset of [`Self::services`] that gained or lost an instance.
    pub membership_changed: BTreeSet<QualifiedName>,
    /// `true` if the mesh gateways changed.
    pub gateways: bool,
    /// `true` if the local CA roots changed.
    pub roots: bool,
    /// `true` if the server addresses changed.
    pub addresses: bool,
}

impl Affected {
    /// Creates a value that marks every resource as affected, for a new or lagging stream.
    pub fn everything(services: BTreeSet<QualifiedName>) -> Self {
        Self {
            export_list: true,
            services,
            gateways: true,
            roots: true,
            addresses: true,
            ..Self::default()
        }
    }

    /// Computes the exported resources that the `touched` rows affect. `store` must already contain
    /// those changes.
    pub fn from_touched(store: &Store, partition: &str, touched: &[Touched]) -> Self {
        let mut affected = Self::default();
        for row in touched {
            affected.add(store, partition, row);
        }
        affected.listing_changed.extend(gained_or_lost_proxies(store, partition, touched));
        affected
    }

    fn add(&mut self, store: &Store, partition: &str, touched: &Touched) {
        if touched.table == TableId::Kv {
            return;
        }
        let parts = touched.key.parts();
        let part = |position: usize| parts.get(position).map_or("", String::as_str);
        if touched.table == TableId::Ca {
            self.roots = true;
            return;
        }
        if part(0) != partition {
            return;
        }
        if touched.table == TableId::Config {
            self.export_list |= part(2) == "exported-services";
            return;
        }
        if !part(1).is_empty() {
            return;
        }
        match touched.table {
            TableId::Nodes => self.add_node(store, partition, part(2)),
            TableId::Services => {
                if let Some(service) = store.services.get(&touched.key) {
                    self.add_instance(service);
                }
            }
            // A service name was added, removed or changed case, which affects the expansion of
            // `*`.
            TableId::ServiceNames => self.listing_changed.extend(service_from_key(&touched.key)),
            TableId::ServicesByName => {
                self.add_name(part(2), part(3));
                let (namespace, name) = (part(2).into(), part(3).to_lowercase().into());
                self.membership_changed.insert(QualifiedName { namespace, name });
            }
            TableId::ServicesByDestination => self.add_name(part(2), part(3)),
            TableId::ServicesByKind => self.gateways |= part(2) == MESH_GATEWAY,
            TableId::Checks => {
                if let Some(check) = store.checks.get(&touched.key) {
                    self.add_check(store, partition, part(2), part(3), &check.service_id);
                }
            }
            TableId::ChecksByInstance => {
                self.add_check(store, partition, part(2), part(3), part(4));
            }
            _ => {}
        }
    }

    fn add_instance(&mut self, service: &NodeService) {
        self.add_name(&service.namespace, &service.service);
        let destination = &service.proxy.destination_service_name;
        if !destination.is_empty() {
            // A change to a proxy also affects its destination service, because the proxy may be
            // exported along with that service.
            self.add_name(&service.namespace, destination);
        }
        self.gateways |= &*service.kind == MESH_GATEWAY;
    }

    fn add_name(&mut self, namespace: &str, name: &str) {
        let name = name.to_lowercase();
        self.addresses |= name == super::CONSUL_SERVICE_NAME;
        self.services.insert(QualifiedName { namespace: namespace.into(), name: name.into() });
    }

    /// Adds the services affected by a check. A node-level check affects every instance on the
    /// node.
    fn add_check(
        &mut self,
        store: &Store,
        partition: &str,
        node: &str,
        namespace: &str,
        service_id: &str,
    ) {
        if service_id.is_empty() {
            return self.add_node(store, partition, node);
        }
        let key = service_key(&Scope::local(partition), node, namespace, service_id);
        if let Some(service) = store.services.get(&key) {
            self.add_instance(service);
        }
    }

    fn add_node(&mut self, store: &Store, partition: &str, node: &str) {
        for service in services_on_node(store, &Scope::local(partition), node) {
            self.add_instance(&service);
        }
    }
}

/// Returns the services that may have gained their first proxy or lost their last proxy. A service
/// qualifies if one of its proxies was touched and it has no untouched proxy.
fn gained_or_lost_proxies(
    store: &Store,
    partition: &str,
    touched: &[Touched],
) -> Vec<QualifiedName> {
    let local = scope_prefix(&Scope::local(partition));
    let changed: BTreeSet<&Key> = touched
        .iter()
        .filter(|row| row.table == TableId::ServicesByDestination && row.key.starts_with(&local))
        .map(|row| &row.key)
        .collect();
    let services: BTreeSet<Key> =
        changed.iter().filter_map(|key| key.pick::<6>(&[0, 1, 2, 3])).collect();
    let all_changed = |service: &&Key| {
        store.services_by_destination.range(service).all(|(key, _)| changed.contains(key))
    };
    services.iter().filter(all_changed).filter_map(service_from_key).collect()
}

/// Extracts the service from a key built by [`crate::keys::name_prefix`].
fn service_from_key(key: &Key) -> Option<QualifiedName> {
    let [_, _, namespace, name] = key.parts_exact::<4>()?;
    Some(QualifiedName { namespace: namespace.into(), name: name.into() })
}
