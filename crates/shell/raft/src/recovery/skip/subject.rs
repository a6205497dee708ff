//! Says what a command would have changed, so that an operator can repeat it or stop its sender.
//! The text holds only names, which are quoted and escaped.

use model::{Tenancy, TxnOperation, join::RemovalChange};
use state::{AclCommand, CatalogWrite, Command, Envelope};

use crate::stored::summary::CommandSummary;

/// Adds the subject and the sender's token to the summary of an encoded envelope.
pub(super) fn describe(summary: CommandSummary, envelope: &[u8]) -> String {
    // The decoder may be the code that panics.
    let decoded = std::panic::catch_unwind(|| Envelope::decode_annotated(envelope));
    let Ok(Ok((envelope, annotations))) = decoded else { return summary.to_string() };
    let subject = subject(&envelope.command).map(|it| format!(": {it}"));
    let sender = annotations.accessor.map(|it| format!(", sent with the token of accessor {it:?}"));
    format!("{summary}{}{}", subject.unwrap_or_default(), sender.unwrap_or_default())
}

fn subject(command: &Command) -> Option<String> {
    Some(match command {
        Command::KvPut { entry, .. }
        | Command::KvAcquire { entry }
        | Command::KvRelease { entry } => format!("key {:?}", entry.key),
        Command::KvDelete { key, recurse: true, .. } => format!("prefix {key:?}"),
        Command::KvDelete { key, .. } => format!("key {key:?}"),
        Command::Register(registration) => registered(registration),
        Command::GatewayRegister(CatalogWrite::Register(registration)) => registered(registration),
        Command::Deregister(it) => {
            format!("node {:?}, service {:?}, check {:?}", it.node, it.service_id, it.check_id)
        }
        Command::Txn(operations) | Command::GatewayRegister(CatalogWrite::Txn(operations)) => {
            let writes = operations.iter().filter(|it| it.is_write());
            writes.map(operation).collect::<Vec<_>>().join(", ")
        }
        Command::ConfigPut { tenancy, entry, .. } => within(entry.kind(), entry.name(), tenancy),
        Command::ConfigDelete { tenancy, kind, name, .. }
        | Command::ConfigHistoryPurge { tenancy, kind, name } => {
            within(&kind.escape_debug().to_string(), name, tenancy)
        }
        Command::ServiceExportPut { export, .. } => format!("export {:?}", export.name),
        Command::ServiceExportDelete { tenancy, name, .. } => within("export", name, tenancy),
        Command::PartitionDelete { name } => format!("partition {name:?}"),
        Command::NamespaceDelete { tenancy } => format!("namespace {:?}", tenancy.to_string()),
        Command::PeeringDelete { partition, name }
        | Command::PeerGroupPut { partition, name, .. } => {
            format!("peer {name:?} in {partition:?}")
        }
        Command::PeeringTermsPut { terms, .. } => {
            format!("peer {:?} in {:?}", terms.name, terms.partition)
        }
        Command::PeeringTerminate { id, .. } | Command::PeerRemovalsPut { id, .. } => {
            format!("peering {id:?}")
        }
        Command::JoinTokenRevoke { partition, id } => format!("join token {id:?} in {partition:?}"),
        Command::HostRemove { partition, node, .. }
        | Command::HostService { partition, node, .. } => format!("host {node:?} in {partition:?}"),
        Command::Removal(RemovalChange::Remove(order)) => {
            format!("remove host {:?} in {:?}", order.node, order.partition)
        }
        Command::Acl(command) => acl_change(command),
        _ => return None,
    })
}

fn within(kind: &str, name: &str, tenancy: &Tenancy) -> String {
    format!("{kind} {name:?} in {:?}", tenancy.to_string())
}

fn registered(registration: &model::catalog::Registration) -> String {
    let service = registration.service.as_ref().map(|it| format!(", service {:?}", it.id));
    format!("node {:?}{}", registration.node.node, service.unwrap_or_default())
}

fn operation(operation: &TxnOperation) -> String {
    match operation {
        TxnOperation::Kv(verb, entry) => format!("{verb:?} key {:?}", entry.key),
        TxnOperation::Node(verb, node) => format!("{verb:?} node {:?}", node.node),
        TxnOperation::Service(verb, node, service) => {
            format!("{verb:?} service {:?} on {node:?}", service.id)
        }
        TxnOperation::Check(verb, check) => {
            format!("{verb:?} check {:?} on {:?}", check.check_id, check.node)
        }
        TxnOperation::DestroySession(..) => "Delete a session".to_owned(),
    }
}

fn acl_change(command: &AclCommand) -> String {
    match command {
        AclCommand::PolicyPut { policy, .. } => format!("write policy {:?}", policy.id),
        AclCommand::PolicyDelete { tenancy, id } => within("delete policy", id, tenancy),
        AclCommand::RolePut { role, .. } => format!("write role {:?}", role.id),
        AclCommand::RoleDelete { tenancy, id } => within("delete role", id, tenancy),
        AclCommand::TokenPut { token, .. } | AclCommand::Bootstrap { token, .. } => {
            format!("write token {:?}", token.accessor_id)
        }
        AclCommand::TokenDelete { tenancy, accessor, .. } => {
            within("delete token", accessor, tenancy)
        }
        AclCommand::Logout { .. } => "log out".to_owned(),
        AclCommand::Expire => "delete expired tokens".to_owned(),
        AclCommand::AuthMethodPut(method) => format!("write auth method {:?}", method.name),
        AclCommand::AuthMethodDelete { tenancy, name } => {
            within("delete auth method", name, tenancy)
        }
        AclCommand::BindingRulePut { rule, .. } => format!("write binding rule {:?}", rule.id),
        AclCommand::BindingRuleDelete { tenancy, id } => within("delete binding rule", id, tenancy),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_the_access_that_a_command_removes_without_its_secrets() {
        let tenancy = Tenancy::default();
        let caller_fingerprint = Some("secret".into());
        let delete = AclCommand::TokenDelete { tenancy, accessor: "a1".into(), caller_fingerprint };
        for (command, expected) in [
            (Command::Acl(delete), r#"delete token "a1" in "default/default""#),
            (Command::Acl(AclCommand::Logout { secret_fingerprint: "secret".into() }), "log out"),
            (
                Command::JoinTokenRevoke { partition: "team".into(), id: "j\n".into() },
                r#"join token "j\n" in "team""#,
            ),
        ] {
            assert_eq!(subject(&command).as_deref(), Some(expected));
        }
    }
}
