//! The views in the export cache, and how each follows the changes of its instances.

use std::collections::{BTreeMap, BTreeSet};
use std::slice;

use imbl::OrdMap;
use model::{
    CheckServiceNode, CheckStatus, Protocol, ServiceName, Str, config_entry::Subset, mesh::port,
};
use state::{Key, Store, feed::InstanceGroup};

use crate::encoded::EncodedService;
use crate::export::{ProxyPlan, adapt_names, service_payload, shared_proxy_instance};
use crate::identity::{ClusterIdentity, proxy_name};
use crate::store_route::{Members, Summary, best_status, certificate_name, subset_filter};

#[derive(Debug, PartialEq)]
pub(crate) struct View {
    pub(crate) group: InstanceGroup,
    pub(crate) kind: ViewKind,
}

#[derive(Debug, PartialEq)]
pub(crate) enum ViewKind {
    /// The encoding of the service that is exported as `name`.
    Service { name: Str, flatten: bool },
    /// The encoding of the sidecars of the export `name` as a synthetic proxy, without the SNI.
    DirectProxy { name: Str, identity: ClusterIdentity, protocol: Protocol },
    /// The summary of a discovery chain's target.
    Target { members: Members, subset: Subset },
}

/// The data of a view. Each kind of view fills one of the fields.
#[derive(Clone, Debug, Default)]
pub(crate) struct Contents {
    pub(crate) encoded: EncodedService,
    pub(crate) tally: Tally,
}

/// An instance's status, the name in its certificate, and its named ports in the mesh.
type Class = (CheckStatus, ServiceName, BTreeSet<Str>);

/// Instances, counted by their class.
#[derive(Clone, Debug, Default)]
pub(crate) struct Tally {
    instances: OrdMap<Key, Class>,
    counts: BTreeMap<Class, usize>,
}

impl View {
    pub(crate) const fn depends_on_config(&self) -> bool {
        !matches!(self.kind, ViewKind::Service { .. })
    }

    /// Returns the keys that changed after `index`, or `None` if any key may have.
    pub(crate) fn changed_keys(&self, store: &Store, index: Option<u64>) -> Option<Vec<Key>> {
        self.group.changes_since(store, index?)
    }

    /// Updates `contents` by reading the instances with `keys` from the store, or all instances if
    /// `keys` is `None`. `keys` is the result of [`Self::changed_keys`].
    pub(crate) fn update(
        &self,
        mut contents: Contents,
        store: &Store,
        keys: Option<Vec<Key>>,
    ) -> Contents {
        // A full read also patches the old contents, so that the versions keep sharing instances.
        let keys = keys.unwrap_or_else(|| {
            let all: BTreeSet<Key> = contents.keys().chain(self.group.keys(store)).collect();
            all.into_iter().collect()
        });
        let rows = keys.into_iter().map(|key| (self.group.instance(store, &key), key));
        match &self.kind {
            ViewKind::Service { name, flatten } => {
                for (row, key) in rows {
                    let mut payload = service_payload(row.as_slice());
                    adapt_names(&mut payload, name, *flatten);
                    contents.encoded.put(name, key, payload.nodes.pop());
                }
            }
            ViewKind::DirectProxy { name, identity, protocol } => {
                let plan = ProxyPlan {
                    service: name,
                    identity,
                    peer_name: "",
                    protocol: protocol.as_str(),
                    other_targets: &[],
                    target_health: CheckStatus::Passing,
                    gateway_ports: &BTreeSet::new(),
                };
                let id = proxy_name(name);
                for (row, key) in rows {
                    let instance = row.and_then(|row| shared_proxy_instance(&plan, &row));
                    contents.encoded.put(&id, key, instance);
                }
            }
            ViewKind::Target { members, subset } => {
                let is_in_subset = subset_filter(subset);
                for (row, key) in rows {
                    let row = row.filter(|row| members.includes(row) && is_in_subset(row));
                    contents.tally.put(key, row.as_ref(), subset);
                }
            }
        }
        contents
    }
}

impl Contents {
    pub(crate) fn count(&self) -> usize {
        self.encoded.count() + self.tally.instances.len()
    }

    fn keys(&self) -> impl Iterator<Item = Key> {
        let encoded = self.encoded.iter_from(None).map(|(key, _)| key);
        encoded.chain(self.tally.instances.keys()).cloned()
    }
}

impl Tally {
    pub(crate) fn summary(&self) -> Summary {
        Summary {
            health: self.counts.keys().next().map_or(CheckStatus::Critical, |(best, ..)| *best),
            certificate_names: self.counts.keys().map(|(_, name, _)| name.clone()).collect(),
            ports: self.counts.keys().map(|(.., ports)| ports.clone()).collect(),
        }
    }

    fn put(&mut self, key: Key, row: Option<&CheckServiceNode>, subset: &Subset) {
        let old = match row {
            Some(row) => {
                let status = best_status(slice::from_ref(row), subset);
                let class =
                    (status, certificate_name(row).clone(), port::local_names(&row.service));
                *self.counts.entry(class.clone()).or_default() += 1;
                self.instances.insert(key, class)
            }
            None => self.instances.remove(&key),
        };
        if let Some(old) = old
            && let Some(count @ 2..) = self.counts.remove(&old)
        {
            self.counts.insert(old, count - 1);
        }
    }
}
