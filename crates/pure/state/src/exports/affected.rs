//! Maps touched rows to the resources that must be resent to peers, in one pass per committed batch
//! regardless of the number of exports.

use std::collections::BTreeSet;

use model::{
    NodeService, PeerName, QualifiedName, Scope, ServiceKind, ServiceName, Tenancy,
    catalog::CONSUL_SERVICE_NAME,
    config_entry::{EntryKind, TerminatingGateway},
    mesh::config_graph::linked_services,
    tenancy::DEFAULT,
};

use super::links::{CHAIN_KINDS, add_referrers};
use crate::{
    Key, Reader, Store, TableId, Touched,
    apply::catalog::services_on_node,
    keys::{config_key, scope_prefix, service_key},
    peer_groups,
};

/// Exported resources of one partition that a batch of commands may have changed. This is an
/// over-approximation: a listed service may not be exported to any peer, and its exported data may
/// be unchanged.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct Affected {
    /// `true` if any peer's export list may have changed, through a config entry or a mesh gateway.
    pub export_list: bool,
    /// Lowercase names of the services whose entry in an export list may have changed. This happens
    /// when a service appears, disappears, changes case, gains its first proxy or loses its last
    /// proxy, and when its discovery chain changes.
    pub listing_changed: BTreeSet<QualifiedName>,
    /// Lowercase names of services whose instances, nodes, checks or discovery chain changed, and
    /// of those whose chains lead to one of them.
    pub services: BTreeSet<QualifiedName>,
    /// The subset of [`Self::services`] that gained or lost an instance.
    pub membership_changed: BTreeSet<QualifiedName>,
    /// `true` if the mesh gateways changed.
    pub gateways: bool,
    /// `true` if any synthetic proxy may have changed.
    pub proxies: bool,
    /// `true` if the local CA roots changed.
    pub roots: bool,
    /// `true` if the records of removed hosts changed.
    pub removals: bool,
    /// `true` if the server addresses changed.
    pub addresses: bool,
    /// Lowercase names of the peers whose terms or group changed, which may affect any export.
    pub terms: BTreeSet<PeerName>,
}

impl Affected {
    /// Creates a value that marks every resource as affected, for a new or lagging stream.
    pub fn everything(services: BTreeSet<QualifiedName>) -> Self {
        Self {
            export_list: true,
            services,
            gateways: true,
            proxies: true,
            roots: true,
            removals: true,
            addresses: true,
            ..Self::default()
        }
    }

    /// Computes the exported resources that the `touched` rows affect. `store` must already contain
    /// those changes.
    pub fn from_touched(store: &Store, partition: &str, touched: &[Touched]) -> Self {
        let mut changes = Changes::new(store, partition, touched);
        changes.add_terminated_services();
        let Changes { mut affected, mut chains, .. } = changes;
        affected.listing_changed.extend(gained_or_lost_proxies(store, partition, touched));
        add_referrers(store, partition, &mut chains);
        add_referrers(store, partition, &mut affected.services);
        affected.services.extend(chains.iter().cloned());
        affected.listing_changed.append(&mut chains);
        if partition != DEFAULT {
            affected.addresses = Changes::new(store, DEFAULT, touched).affected.addresses;
        }
        affected
    }

    /// Returns the partitions for which [`Self::from_touched`] may find a change. The CA roots, the
    /// removals and the server addresses are reported for the default partition, but affect all.
    pub fn partitions(touched: &[Touched]) -> BTreeSet<String> {
        let partition = |row: &Touched| match row.table {
            TableId::Ca | TableId::Removals | TableId::Migration => Some(Key::of(&[DEFAULT])),
            _ => row.key.head(1),
        };
        let keys: BTreeSet<Key> =
            touched.iter().filter(|row| may_affect_exports(row)).filter_map(partition).collect();
        keys.iter().flat_map(Key::parts).collect()
    }
}

/// Returns `false` for rows that cannot affect exports, such as imported rows and KV entries. It is
/// a fast pre-check that does not decode the key.
fn may_affect_exports(row: &Touched) -> bool {
    match row.table {
        TableId::Ca
        | TableId::Config
        | TableId::PeeringTerms
        | TableId::PeerGroups
        | TableId::Migration => true,
        TableId::Kv => false,
        _ => row.key.has_empty_second_part(),
    }
}

/// The direct effects of touched rows on one partition, before config entries are followed.
struct Changes<'s> {
    store: &'s Store,
    partition: &'s str,
    affected: Affected,
    /// Services with a changed entry that is part of discovery chains.
    chains: BTreeSet<QualifiedName>,
    terminating_gateways: BTreeSet<QualifiedName>,
}

impl<'s> Changes<'s> {
    fn new(store: &'s Store, partition: &'s str, touched: &[Touched]) -> Self {
        let mut changes = Self {
            store,
            partition,
            affected: Affected::default(),
            chains: BTreeSet::new(),
            terminating_gateways: BTreeSet::new(),
        };
        for row in touched {
            changes.add(row);
        }
        changes
    }

    fn add(&mut self, touched: &Touched) {
        if !may_affect_exports(touched) {
            return;
        }
        if touched.table == TableId::Migration {
            // A rollback withdraws the addresses at which Consul serves no TLS.
            self.affected.addresses = true;
            return;
        }
        let parts = touched.key.parts();
        let part = |position: usize| parts.get(position).map_or("", String::as_str);
        if touched.table == TableId::Ca {
            self.affected.roots = true;
            // SNIs and SPIFFE IDs contain the trust domain.
            self.affected.proxies = true;
            return;
        }
        self.affected.removals |= touched.table == TableId::Removals;
        if part(0) != self.partition {
            return;
        }
        if touched.table == TableId::Config {
            return self.add_entry(part(2), folded(part(1), part(3)));
        }
        match touched.table {
            TableId::PeeringTerms | TableId::PeerGroups => {
                self.affected.export_list = true;
                let reader = Reader::new(self.store);
                let peers = peer_groups::expand(&reader, self.partition, &part(1).into());
                self.affected.terms.extend(peers.iter().map(|peer| peer.folded()));
            }
            TableId::Nodes => self.add_node(part(2)),
            TableId::Services => {
                if let Some(service) = self.store.services.get(&touched.key) {
                    self.add_instance(service);
                }
            }
            // A service name was added, removed or changed case, which affects the expansion of
            // `*`.
            TableId::ServiceNames => {
                self.affected.listing_changed.extend(service_from_key(&touched.key));
            }
            TableId::ServicesByName => {
                self.add_name(part(2), part(3));
                self.affected.membership_changed.insert(folded(part(2), part(3)));
            }
            TableId::ServicesByDestination => self.add_name(part(2), part(3)),
            TableId::ServicesByKind | TableId::UnverifiedGateways => {
                // The first and the last mesh gateway change the expansion of `*`.
                self.affected.export_list |= part(2) == ServiceKind::MeshGateway.as_str();
                self.add_kind(&part(2).into(), part(3), part(4));
            }
            TableId::Checks => {
                if let Some(check) = self.store.checks.get(&touched.key) {
                    self.add_check(part(2), part(3), &check.service_id);
                }
            }
            TableId::ChecksByInstance => self.add_check(part(2), part(3), part(4)),
            _ => {}
        }
    }

    fn add_entry(&mut self, kind: &str, name: QualifiedName) {
        match kind {
            "exported-services" => self.affected.export_list = true,
            // The entry's previous contents are unknown, so any service may be affected.
            "sameness-group" | TerminatingGateway::KIND => {
                self.affected.export_list = true;
                self.affected.proxies = true;
            }
            "proxy-defaults" => self.affected.proxies = true,
            "mesh" => self.affected.addresses = true,
            _ if kind == "service-defaults" || CHAIN_KINDS.contains(&kind) => {
                self.chains.insert(name);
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
        self.add_kind(&service.kind, &service.namespace, &service.service);
    }

    fn add_kind(&mut self, kind: &ServiceKind, namespace: &str, name: &str) {
        if *kind == ServiceKind::MeshGateway {
            self.affected.gateways = true;
            // The servers may be reached through the gateways.
            self.affected.addresses = true;
        } else if *kind == ServiceKind::TerminatingGateway {
            self.terminating_gateways.insert(folded(namespace, name));
        }
    }

    fn add_name(&mut self, namespace: &str, name: &str) {
        let service = folded(namespace, name);
        self.affected.addresses |= &*service.name == CONSUL_SERVICE_NAME;
        self.affected.services.insert(service);
    }

    /// Adds the services affected by a check. A node-level check affects every instance on the
    /// node.
    fn add_check(&mut self, node: &str, namespace: &str, service_id: &str) {
        if service_id.is_empty() {
            return self.add_node(node);
        }
        let key = service_key(&Scope::local(self.partition), node, namespace, service_id);
        if let Some(service) = self.store.services.get(&key) {
            self.add_instance(service);
        }
    }

    fn add_node(&mut self, node: &str) {
        for service in services_on_node(self.store, &Scope::local(self.partition), node) {
            self.add_instance(&service);
        }
    }

    /// Adds the services behind the terminating gateways that changed.
    fn add_terminated_services(&mut self) {
        for QualifiedName { namespace, name } in std::mem::take(&mut self.terminating_gateways) {
            let tenancy = Tenancy { partition: self.partition.into(), namespace };
            let entry =
                self.store.config.get(&config_key(&tenancy, TerminatingGateway::KIND, &name));
            for linked in entry.into_iter().flat_map(|entry| linked_services(entry)) {
                self.affected.proxies |= &*linked.name == "*";
                self.add_name(&linked.tenancy.namespace, &linked.name);
            }
        }
    }
}

fn folded(namespace: &str, name: &str) -> QualifiedName {
    QualifiedName { namespace: namespace.into(), name: ServiceName::of(name).folded() }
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
