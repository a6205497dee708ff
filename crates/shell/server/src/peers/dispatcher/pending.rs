//! The changes that one stream has yet to take. They coalesce, so a busy stream queues no commits.

use model::QualifiedName;
use peering::ExportsChanged;
use state::{Store, exports::Affected};

/// Number of names above which the stream rereads all of its exports.
const MAX_NAMES: usize = 65_536;

#[derive(Debug, Default)]
pub(super) struct Pending {
    affected: Affected,
    is_everything: bool,
}

impl Pending {
    pub(super) const fn add_everything(&mut self) {
        self.is_everything = true;
    }

    pub(super) const fn add_cluster_changes(&mut self, commit: &Affected) {
        self.affected.roots |= commit.roots;
        // A change of roots also affects the proxies, whose SNIs and SPIFFE IDs contain the trust
        // domain.
        self.affected.proxies |= commit.roots;
        self.affected.addresses |= commit.addresses;
        self.affected.removals |= commit.removals;
    }

    pub(super) const fn add_partition_changes(&mut self, commit: &Affected) {
        self.affected.export_list |= commit.export_list;
        self.affected.gateways |= commit.gateways;
        self.affected.proxies |= commit.proxies;
    }

    /// Adds what `commit` says about one service.
    pub(super) fn add_service(&mut self, name: &QualifiedName, commit: &Affected) {
        if !self.has_capacity() {
            return self.add_everything();
        }
        for (own, committed) in [
            (&mut self.affected.services, &commit.services),
            (&mut self.affected.listing_changed, &commit.listing_changed),
            (&mut self.affected.membership_changed, &commit.membership_changed),
        ] {
            own.extend(committed.get(name).cloned());
        }
    }

    pub(super) const fn add_revocation(&mut self) {
        self.affected.export_list = true;
    }

    /// Adds a new export, and marks its services as changed. If the export was revoked and restored
    /// since the stream last looked, the export list is the same, but the services may have
    /// changed.
    pub(super) fn add_export(&mut self, pattern: &QualifiedName) {
        self.affected.export_list = true;
        if pattern.name.is_wildcard() || !self.has_capacity() {
            self.add_everything();
        } else {
            self.affected.services.insert(pattern.case_folded());
        }
    }

    pub(super) fn into_change(self, store: &Store, partition: &str, peer: &str) -> ExportsChanged {
        let change = ExportsChanged::from_affected(partition, store.index(), self.affected);
        if !self.is_everything {
            return change;
        }
        ExportsChanged {
            membership_changed: change.membership_changed,
            ..ExportsChanged::everything(store, partition, peer)
        }
    }

    fn has_capacity(&self) -> bool {
        self.affected.services.len() + self.affected.listing_changed.len() < MAX_NAMES
    }
}
