//! Builds shell commands for the operator to paste.
//!
//! Commands include their partition and namespace, because a peering or service of the same name
//! may exist elsewhere. Arguments are shell-quoted, because some are chosen by the peer.

use model::{QualifiedName, tenancy::DEFAULT};
use state::{Store, query};
use syntax::shell::quoted;

use super::{MAX_NAMES, Report, ReportContext};
use crate::commands::consul_tenancy_flag;

/// Returns a `consul peering` command for one of this cluster's peerings.
pub fn peering_command(store: &Store, verb: &str, partition: &str, name: &str) -> String {
    format!("consul peering {verb}{} -name {}", partition_flag(store, partition), quoted(name))
}

/// Returns a flag such as ` -partition team`, or an empty string if only the default partition
/// exists.
///
/// If there are several partitions, even the default partition is named explicitly. Without the
/// flag, the environment or the ACL token would select the partition.
fn partition_flag(store: &Store, partition: &str) -> String {
    if store.query(&query::PartitionList).len() == 1 && partition == DEFAULT {
        String::new()
    } else {
        format!(" -partition {}", quoted(partition))
    }
}

impl ReportContext<'_> {
    /// Returns a `consul peering <verb>` command for the diagnosed peering; see
    /// [`peering_command`].
    pub(in crate::peerings) fn local_command(&self, verb: &str) -> String {
        peering_command(self.store, verb, self.partition, self.peer)
    }

    /// Returns a `consul peering` command to run on the peer. It has no `-name`, because the peer's
    /// name for this cluster is unknown. The default partition is omitted, because the peer may not
    /// support partitions.
    pub(in crate::peerings) fn remote_command(&self, verb: &str) -> String {
        format!("consul peering {verb}{}", consul_tenancy_flag("partition", self.remote_partition))
    }

    /// Returns the command with which the peer's operator sees the checks that fail.
    pub(in crate::peerings) fn remote_health_command(&self) -> String {
        match (self.is_peer_consul, self.remote_partition) {
            (false, _) => self.remote_command("doctor"),
            (true, "" | DEFAULT) => "consul watch -type checks -state critical".to_owned(),
            (true, partition) => format!(
                "CONSUL_PARTITION={} consul watch -type checks -state critical",
                quoted(partition)
            ),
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
    let flag = partition_flag(store, partition);
    let namespaces = store.query(&query::NamespaceList { partition: partition.into() });
    for service in services.iter().take(MAX_NAMES) {
        let namespace = match &*service.namespace {
            DEFAULT if namespaces.len() == 1 => String::new(),
            namespace => format!(" -namespace {}", quoted(namespace)),
        };
        let names = format!("-name {} -consumer-peers {}", quoted(&service.name), quoted(peer));
        report =
            report.with_step("", format!("consul services export{flag}{namespace} {names}"), "");
    }
    let entry = format!("-kind exported-services -name {partition}");
    let read = format!("consul config read{flag} {entry} > exports.json");
    report
        .with_step("To remove a wrong name:", read, "then delete the name from that file")
        .with_step("", format!("consul config write{flag} exports.json"), "")
}
