//! The queries for joined and removed hosts, and for the denials of certificates.

use std::{collections::BTreeSet, sync::Arc};

use model::{
    Str, Tenancy,
    acl::{Access::Read, Permission, Required, Resource},
    join::{Denial, HostInfo, JoinRole, JoinedHost, Removal},
};
use serde::{Deserialize, Serialize};

use super::{Filter, KeyListPolicy, StoreQuery};
use crate::{
    Key, Reader, Store,
    apply::{join::is_server, removals::has_returned},
};

fn records<'s>(reader: &Reader<'s>) -> Vec<&'s Arc<Removal>> {
    let rows = reader.range(&reader.store.removals, &Key::of(&[]));
    rows.into_iter().map(|(_, removal)| removal).collect()
}

/// Returns this cluster's live denials in the order of their host IDs, regardless of ACLs.
pub fn live_denials(reader: &Reader<'_>) -> Vec<Denial> {
    let mut denials: Vec<_> = records(reader).iter().filter_map(|it| it.denial()).collect();
    denials.sort_by_key(|denial| denial.host);
    denials
}

/// Returns the live denials as the proxies of `partition` enforce them. Envoy drains all callers
/// together, which the administrator of another partition must not be able to cause.
pub(super) fn denials_in(reader: &Reader<'_>, partition: &str) -> Vec<Denial> {
    let enforced = |removal: &Arc<Removal>| {
        let mut denial = removal.denial()?;
        denial.drains &= !removal.is_confined || &*removal.partition == partition;
        Some(denial)
    };
    let mut denials: Vec<_> = records(reader).into_iter().filter_map(enforced).collect();
    denials.sort_by_key(|denial| denial.host);
    denials
}

/// Returns the partition and `SERVICE/ID` of each local instance that authorizes its own callers.
pub fn native_instances(store: &Store) -> Vec<(Str, String)> {
    let rows = store.services.rows.values().map(|row| &row.value);
    let native = rows.filter(|it| it.connect.native && it.peer_name.is_local());
    native
        .map(|it| (it.partition.clone(), format!("{}/{}", it.service, it.effective_id())))
        .collect()
}

/// Query for the records of the removed hosts that have not been admitted again. An address that a
/// current node has is left out.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct ExcludedHosts;

impl StoreQuery for ExcludedHosts {
    type Rows = Vec<Arc<Removal>>;

    const CACHEABLE: bool = false;

    fn read(&self, reader: &Reader<'_>) -> Self::Rows {
        let store = reader.store;
        reader.watch(&store.joined_hosts, &Key::of(&[]));
        let nodes = reader.range(&store.nodes, &Key::of(&[]));
        let local = nodes.iter().filter(|(_, node)| node.peer_name.is_local());
        let addresses: BTreeSet<&Str> = local.map(|(_, node)| &node.address).collect();
        let without_used_address = |removal: &Arc<Removal>| {
            if addresses.contains(&removal.address) {
                Arc::new(Removal { address: Str::default(), ..Removal::clone(removal) })
            } else {
                Arc::clone(removal)
            }
        };
        let excluded = records(reader).into_iter().filter(|it| !has_returned(store, it));
        excluded.map(without_used_address).collect()
    }

    fn permissions(&self, _: KeyListPolicy) -> Required {
        Permission::unnamed(Resource::Operator, Read, &Tenancy::default())
    }

    fn filter(&self) -> Filter<Self> {
        Filter::none()
    }
}

/// Query for a partition's hosts by name, followed by its removed hosts.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct HostList {
    pub partition: Str,
}

impl StoreQuery for HostList {
    type Rows = Vec<HostInfo>;

    const CACHEABLE: bool = false;

    fn read(&self, reader: &Reader<'_>) -> Self::Rows {
        let store = reader.store;
        reader.watch(&store.agent_ca, &Key::of(&[]));
        let role = |host: &JoinedHost| match &host.claim {
            Some(claim) => claim.role,
            None if is_server(store, &host.node) => JoinRole::Server,
            None => JoinRole::Client,
        };
        let prefix = Key::of(&[&self.partition]);
        let current = reader.range(&store.joined_hosts, &prefix);
        let removed = reader.range(&store.removals, &prefix);
        let current = current.into_iter().map(|(_, host)| HostInfo::of_current(host, role(host)));
        current.chain(removed.into_iter().map(|(_, it)| HostInfo::of_removed(it))).collect()
    }

    fn permissions(&self, _: KeyListPolicy) -> Required {
        Permission::unnamed(Resource::Acl, Read, &Tenancy::of_partition(&self.partition))
    }

    fn filter(&self) -> Filter<Self> {
        Filter::none()
    }
}
