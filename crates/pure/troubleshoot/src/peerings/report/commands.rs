//! Builds shell commands for the operator to paste.
//!
//! Commands include their partition and namespace, because a peering or service of the same name
//! may exist elsewhere.

use model::{QualifiedName, tenancy::DEFAULT};
use state::{Store, query};

use super::{MAX_NAMES, Report, ReportContext};
use crate::commands::{Command, PeeringVerb, Scope};

/// Returns a `consul peering` command for one of this cluster's peerings.
pub fn peering_command<'a>(
    store: &Store,
    verb: PeeringVerb,
    partition: &'a str,
    name: &'a str,
) -> Command<'a> {
    Command::Peering { verb, scope: local_scope(store, partition), name }
}

/// Selects `partition`, unless only the default partition exists.
///
/// If there are several partitions, even the default partition is named explicitly. Without the
/// flag, the environment or the ACL token would select the partition.
fn local_scope<'a>(store: &Store, partition: &'a str) -> Scope<'a> {
    if store.query(&query::PartitionList).len() == 1 && partition == DEFAULT {
        Scope::NONE
    } else {
        Scope::partition(partition)
    }
}

impl<'a> ReportContext<'a> {
    /// Returns a `consul peering <verb>` command for the diagnosed peering; see
    /// [`peering_command`].
    pub(in crate::peerings) fn local_command(&self, verb: PeeringVerb) -> Command<'a> {
        peering_command(self.store, verb, self.partition, self.peer)
    }

    /// Returns a `consul peering` command to run on the peer. `name` is the peer's name for this
    /// cluster, or empty.
    pub(in crate::peerings) fn remote_command(
        &self,
        verb: PeeringVerb,
        name: &'a str,
    ) -> Command<'a> {
        let scope = Scope::partition(self.remote_partition).without_defaults();
        Command::Peering { verb, scope, name }
    }

    /// Returns the command with which the peer's operator sees the checks that fail.
    pub(in crate::peerings) fn remote_health_command(&self) -> Command<'a> {
        if self.is_peer_consul {
            Command::CriticalChecks(Scope::partition(self.remote_partition).without_defaults())
        } else {
            self.remote_command(PeeringVerb::Doctor, "")
        }
    }
}

/// Appends steps that export `services` and remove a misspelled export. The removal edits the
/// config entry, which also covers a name that is exported to a sameness group.
pub(in crate::peerings) fn with_export_steps(
    mut report: Report,
    store: &Store,
    partition: &str,
    services: &[QualifiedName],
    peer: &str,
) -> Report {
    let scope = local_scope(store, partition);
    let namespaces = store.query(&query::NamespaceList { partition: partition.into() });
    for service in services.iter().take(MAX_NAMES) {
        let namespace =
            Some(&*service.namespace).filter(|it| *it != DEFAULT || namespaces.len() != 1);
        let scope = Scope { namespace, ..scope };
        report =
            report.with_step("", Command::ExportToPeer { scope, service: &service.name, peer }, "");
    }
    let save = Command::SaveExports(scope);
    report
        .with_step("To remove a wrong name:", save, "then delete the name from that file")
        .with_step("", Command::WriteExports(scope), "")
}
