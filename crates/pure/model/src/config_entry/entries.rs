//! The entries of a cluster, as laws among them look at them.

use super::{
    ChainBudget, ConfigEntry, EntryKind, ExportedServices, Mesh, ProxyDefaults, ServiceDefaults,
    ServiceIntentions, ServiceResolver, proxy_defaults,
};
use crate::Tenancy;

/// Reads config entries.
pub trait Entries {
    /// One entry.
    fn entry(&self, tenancy: &Tenancy, kind: &str, name: &str) -> Option<&ConfigEntry>;

    /// All entries of a kind in all partitions and namespaces, in a fixed order.
    fn entries(&self, kind: &str) -> Vec<&ConfigEntry>;

    /// Maximum number of failover targets and redirects that one discovery chain may follow. Each
    /// subset that a route or split leads to repeats those of its resolver.
    fn max_chain_detours(&self) -> usize {
        10_000
    }

    /// The work budget shared by all discovery chains compiled from these entries.
    fn chain_budget(&self) -> Option<&ChainBudget> {
        None
    }

    /// The settings of one entry.
    fn one<K: EntryKind>(&self, tenancy: &Tenancy, name: &str) -> Option<&K> {
        K::of(self.entry(tenancy, K::KIND, name)?)
    }

    /// The settings of all entries of a kind.
    fn all<'e, K: EntryKind + 'e>(&'e self) -> Vec<&'e K> {
        self.entries(K::KIND).into_iter().filter_map(K::of).collect()
    }

    /// The defaults of all proxies of a partition.
    fn proxy_defaults(&self, partition: &str) -> Option<&ProxyDefaults> {
        self.one(&Tenancy::of_partition(partition), proxy_defaults::GLOBAL)
    }

    /// The defaults of one service.
    fn service_defaults(&self, tenancy: &Tenancy, name: &str) -> Option<&ServiceDefaults> {
        self.one(tenancy, name)
    }

    /// The resolver of one service.
    fn service_resolver(&self, tenancy: &Tenancy, name: &str) -> Option<&ServiceResolver> {
        self.one(tenancy, name)
    }

    /// All resolvers.
    fn service_resolvers(&self) -> Vec<&ServiceResolver> {
        self.all()
    }

    /// The intentions of a partition.
    fn service_intentions(&self, partition: &str) -> Vec<&ServiceIntentions> {
        let mut intentions = self.all::<ServiceIntentions>();
        intentions.retain(|entry| **entry.tenancy.partition() == *partition);
        intentions
    }

    /// The settings of a partition's mesh.
    fn mesh(&self, partition: &str) -> Option<&Mesh> {
        self.one(&Tenancy::of_partition(partition), "mesh")
    }

    /// What a partition exports.
    fn exported_services(&self, partition: &str) -> Option<&ExportedServices> {
        self.one(&Tenancy::of_partition(partition), partition)
    }
}
