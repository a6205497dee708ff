//! Read access to a cluster's config entries, for logic that spans several entries.

use super::{
    ChainBudget, ConfigEntry, EntryKind, ExportedServices, Mesh, ProxyDefaults, SamenessGroup,
    ServiceDefaults, ServiceIntentions, ServiceResolver, proxy_defaults,
};
use crate::Tenancy;

/// A source of config entries.
pub trait Entries {
    /// Looks up an entry.
    fn entry(&self, tenancy: &Tenancy, kind: &str, name: &str) -> Option<&ConfigEntry>;

    /// Returns all entries of a kind across partitions and namespaces, in a deterministic order.
    fn entries(&self, kind: &str) -> Vec<&ConfigEntry>;

    /// Returns the maximum number of failover targets and redirects that one discovery chain may
    /// follow. A resolver's targets are counted again for each of its subsets that a route or split
    /// references.
    fn max_failovers_and_redirects(&self) -> usize {
        10_000
    }

    /// Returns `false` while the status of routes must be computed as release 0.4 did: one faulty
    /// backend rejects the whole route, and a route binds to a gateway in another partition.
    fn has_precise_route_status(&self) -> bool {
        true
    }

    /// Returns the work budget shared by all discovery chains compiled from these entries.
    fn chain_budget(&self) -> Option<&ChainBudget> {
        None
    }

    /// Looks up an entry of kind `K`.
    fn entry_as<K: EntryKind>(&self, tenancy: &Tenancy, name: &str) -> Option<&K> {
        K::of(self.entry(tenancy, K::KIND, name)?)
    }

    /// Returns all entries of kind `K`.
    fn all_of_kind<'e, K: EntryKind + 'e>(&'e self) -> Vec<&'e K> {
        self.entries(K::KIND).into_iter().filter_map(K::of).collect()
    }

    /// Returns the `proxy-defaults` entry of a partition.
    fn proxy_defaults(&self, partition: &str) -> Option<&ProxyDefaults> {
        self.entry_as(&Tenancy::of_partition(partition), proxy_defaults::GLOBAL)
    }

    fn service_defaults(&self, tenancy: &Tenancy, name: &str) -> Option<&ServiceDefaults> {
        self.entry_as(tenancy, name)
    }

    fn service_resolver(&self, tenancy: &Tenancy, name: &str) -> Option<&ServiceResolver> {
        self.entry_as(tenancy, name)
    }

    fn service_resolvers(&self) -> Vec<&ServiceResolver> {
        self.all_of_kind()
    }

    /// Returns all `service-intentions` entries of a partition.
    fn service_intentions(&self, partition: &str) -> Vec<&ServiceIntentions> {
        let mut intentions = self.all_of_kind::<ServiceIntentions>();
        intentions.retain(|entry| **entry.tenancy.partition() == *partition);
        intentions
    }

    fn sameness_group(&self, partition: &str, name: &str) -> Option<&SamenessGroup> {
        self.entry_as(&Tenancy::of_partition(partition), name)
    }

    /// Returns the sameness groups of a partition. Most discovery chains read them, so a store
    /// should override this with a lookup that involves no other entries.
    fn sameness_groups(&self, partition: &str) -> Vec<&SamenessGroup> {
        let mut groups = self.all_of_kind::<SamenessGroup>();
        groups.retain(|group| **group.tenancy.partition() == *partition);
        groups
    }

    /// Returns the `mesh` entry of a partition.
    fn mesh(&self, partition: &str) -> Option<&Mesh> {
        self.entry_as(&Tenancy::of_partition(partition), "mesh")
    }

    /// Returns the `exported-services` entry of a partition.
    fn exported_services(&self, partition: &str) -> Option<&ExportedServices> {
        self.entry_as(&Tenancy::of_partition(partition), partition)
    }
}
