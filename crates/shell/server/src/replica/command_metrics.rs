//! Maps commands to the names of Consul's timing metrics.

use state::{AclCommand, Command};

/// Returns the metric name; `None` for commands that Consul does not time.
pub(crate) const fn metric_name(command: &Command) -> Option<&'static str> {
    Some(match command {
        Command::KvPut { .. }
        | Command::KvDelete { .. }
        | Command::KvAcquire { .. }
        | Command::KvRelease { .. } => "kvs.apply",
        Command::Txn(_) => "txn.apply",
        Command::Register(_) => "catalog.register",
        Command::Deregister(_) => "catalog.deregister",
        Command::SessionCreate(_) | Command::SessionDestroy { .. } => "session.apply",
        Command::SessionsExpire { .. } => "session_ttl.invalidate",
        Command::ConfigPut { .. } => "config_entry.apply",
        Command::ConfigDelete { .. } => "config_entry.delete",
        Command::ReapTombstones { .. } => "leader.reapTombstones",
        Command::Acl(command) => return acl_metric_name(command),
        _ => return None,
    })
}

const fn acl_metric_name(command: &AclCommand) -> Option<&'static str> {
    Some(match command {
        AclCommand::PolicyPut { .. } => "acl.policy.upsert",
        AclCommand::PolicyDelete { .. } => "acl.policy.delete",
        AclCommand::RolePut { .. } => "acl.role.upsert",
        AclCommand::RoleDelete { .. } => "acl.role.delete",
        AclCommand::TokenPut { .. } => "acl.token.upsert",
        AclCommand::TokenDelete { .. } => "acl.token.delete",
        AclCommand::Logout { .. } => "acl.logout",
        AclCommand::AuthMethodPut(_) => "acl.authmethod.upsert",
        AclCommand::AuthMethodDelete { .. } => "acl.authmethod.delete",
        AclCommand::BindingRulePut { .. } => "acl.bindingrule.upsert",
        AclCommand::BindingRuleDelete { .. } => "acl.bindingrule.delete",
        AclCommand::Bootstrap { .. } | AclCommand::Expire => return None,
    })
}
