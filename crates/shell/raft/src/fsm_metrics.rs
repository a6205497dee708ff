//! Consul's `fsm.*` metrics, which time the application of commands to the store.

use metrics::Series;
use state::{AclCommand, Command};

/// Returns the series for a command, or `None` if Consul has no equivalent.
pub(crate) fn fsm_series(command: &Command) -> Option<Series> {
    Some(match command {
        Command::Register(_) => "fsm.register".into(),
        Command::Deregister(_) => "fsm.deregister".into(),
        Command::KvPut { cas: None, .. } => with_op("fsm.kvs", "set"),
        Command::KvPut { .. } => with_op("fsm.kvs", "cas"),
        Command::KvDelete { recurse: true, .. } => with_op("fsm.kvs", "delete-tree"),
        Command::KvDelete { cas: None, .. } => with_op("fsm.kvs", "delete"),
        Command::KvDelete { .. } => with_op("fsm.kvs", "delete-cas"),
        Command::KvAcquire { .. } => with_op("fsm.kvs", "lock"),
        Command::KvRelease { .. } => with_op("fsm.kvs", "unlock"),
        Command::SessionCreate(_) => with_op("fsm.session", "create"),
        Command::SessionDestroy { .. } | Command::SessionsExpire { .. } => {
            with_op("fsm.session", "destroy")
        }
        Command::Txn(_) => "fsm.txn".into(),
        Command::CoordinatesPut(_) => "fsm.coordinate.batch-update".into(),
        Command::AutopilotPut { .. } => "fsm.autopilot".into(),
        Command::ReapTombstones { .. } => with_op("fsm.tombstone", "reap"),
        Command::Acl(command) => return acl_series(command),
        _ => return None,
    })
}

const fn acl_series(command: &AclCommand) -> Option<Series> {
    Some(match command {
        AclCommand::TokenPut { .. } => with_op("fsm.acl.token", "upsert"),
        AclCommand::Bootstrap { .. } => with_op("fsm.acl.token", "bootstrap"),
        AclCommand::TokenDelete { .. } | AclCommand::Logout { .. } | AclCommand::Expire => {
            with_op("fsm.acl.token", "delete")
        }
        AclCommand::PolicyPut { .. } => with_op("fsm.acl.policy", "upsert"),
        AclCommand::PolicyDelete { .. } => with_op("fsm.acl.policy", "delete"),
        AclCommand::RolePut { .. } => with_op("fsm.acl.role", "upsert"),
        AclCommand::RoleDelete { .. } => with_op("fsm.acl.role", "delete"),
        _ => return None,
    })
}

const fn with_op(name: &'static str, op: &'static str) -> Series {
    Series { name, labels: Some([("op", op), ("", "")]) }
}
