//! Commands to paste. They name their partition and namespace, because another one may have a
//! peering or a service of the same name, and their words are quoted, because peers choose some.

use model::{QualifiedName, tenancy::DEFAULT};
use state::{Store, query};
use syntax::shell::quoted;

use super::Known;

/// A `consul peering` command about one peering of this cluster.
pub fn peering_command(store: &Store, verb: &str, partition: &str, name: &str) -> String {
    format!("consul peering {verb}{} -name {}", partition_flag(store, partition), quoted(name))
}

/// ` -partition team`. Where there are several, the default one is named too: without the flag, the
/// environment or the token decides.
pub(super) fn partition_flag(store: &Store, partition: &str) -> String {
    match store.query(&query::PartitionList).len() == 1 && partition == DEFAULT {
        true => String::new(),
        false => format!(" -partition {}", quoted(partition)),
    }
}

impl Known<'_> {
    /// [`peering_command`] about this peering.
    pub(super) fn here(&self, verb: &str) -> String {
        peering_command(self.store, verb, self.partition, self.peer)
    }

    /// A `consul peering` command for the other cluster, whose name for us is not known. It may be
    /// a build without partitions, so the default one is not named.
    pub(super) fn there(&self, verb: &str) -> String {
        match self.remote_partition {
            "" | DEFAULT => format!("consul peering {verb}"),
            partition => format!("consul peering {verb} -partition {}", quoted(partition)),
        }
    }

    /// The command that exports a service to `peer`.
    pub(super) fn export(&self, service: &QualifiedName, peer: &str) -> String {
        let partition = partition_flag(self.store, self.partition);
        let namespaces = query::NamespaceList { partition: self.partition.into() };
        let namespace = match (self.store.query(&namespaces), &*service.namespace) {
            (all, DEFAULT) if all.len() == 1 => String::new(),
            (_, namespace) => format!(" -namespace {}", quoted(namespace)),
        };
        let (name, peer) = (quoted(&service.name), quoted(peer));
        format!("consul services export{partition}{namespace} -name {name} -consumer-peers {peer}")
    }
}
