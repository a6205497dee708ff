//! The services that a peering's terms let this cluster import.

use model::peering::{Peering, PeeringTerms};
use model::{CheckServiceNode, QualifiedName, Scope, Str};
use state::{Command, Reader, ServiceQuery, Store};

use super::removals::removal_commands;
use crate::PeerList;

/// A peering's allow-list. The default admits every service, and that of a suspended peering none.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AllowList(Option<PeerList>);

impl AllowList {
    pub fn read(store: &Store, partition: &str, peer: &str) -> Self {
        Self::of(Reader::new(store).peering_terms(partition, peer).as_deref())
    }

    pub(super) fn of(terms: Option<&PeeringTerms>) -> Self {
        Self(terms.and_then(PeeringTerms::allowed_imports).map(PeerList::from_iter))
    }

    pub const fn admits_all(&self) -> bool {
        self.0.is_none()
    }

    /// Returns `true` if the service is listed, or is the synthetic proxy of a listed service.
    pub fn admits(&self, service: &QualifiedName) -> bool {
        self.0.as_ref().is_none_or(|list| list.retains(&service.case_folded()))
    }

    /// Returns `true` if no instance is a proxy for an excluded service. The mesh finds proxies by
    /// their destination, so the name under which a peer sends them does not restrict them.
    pub(super) fn admits_destinations(&self, instances: &[CheckServiceNode]) -> bool {
        self.admits_all()
            || instances.iter().all(|CheckServiceNode { service, .. }| {
                let name = service.proxy.destination_service_name.clone();
                name.is_empty()
                    || self.admits(&QualifiedName { namespace: service.namespace.clone(), name })
            })
    }

    /// Splits names of the form `web` or `team/web` into the admitted and the excluded ones.
    pub fn split(&self, names: Vec<Str>) -> (Vec<Str>, Vec<Str>) {
        if self.admits_all() {
            return (names, Vec::new());
        }
        names.into_iter().partition(|text| {
            self.admits(&match text.split_once('/') {
                Some((namespace, name)) => {
                    QualifiedName { namespace: namespace.into(), name: name.into() }
                }
                None => QualifiedName::in_default_namespace(text),
            })
        })
    }

    /// Returns the lowercase names of the peer's stored services that the list excludes.
    pub fn excluded(&self, store: &Store, partition: &str, peer: &str) -> Vec<QualifiedName> {
        if self.admits_all() {
            return Vec::new();
        }
        let instances = |QualifiedName { namespace, name }| {
            let scope = Scope::peer(partition, peer);
            store.query(&ServiceQuery { scope, namespace, name, connect: false, tags: Vec::new() })
        };
        let mut names = store.imported_names(partition, peer);
        names.retain(|it| !self.admits(it) || !self.admits_destinations(&instances(it.clone())));
        names
    }

    /// Returns the commands that remove the [excluded](Self::excluded) services.
    pub fn removals(&self, store: &Store, peering: &Peering, epoch: u64) -> Vec<Command> {
        let names = self.excluded(store, &peering.partition, &peering.name);
        removal_commands(names, &peering.id, epoch)
    }
}
