//! Confines the ACL tokens of a joined host to its own node. Instances on other nodes would stay in
//! discovery after the host's removal.

use model::{
    Caller, NodeName, Str, Tenancy, TxnOperation,
    acl::{Access::Write, Permission, Resource},
    tenancy::DEFAULT,
};
use state::Command;

use super::Executor;
use crate::{Identity, RpcError, replica::Replica};

impl Executor {
    pub(super) fn confine(&self, identity: &Identity, command: &Command) -> Result<(), RpcError> {
        match command {
            Command::Register(it) => {
                check_node(&self.replica, identity, &it.scope.partition, &it.node.node)
            }
            Command::Deregister(it) => {
                check_node(&self.replica, identity, &it.scope.partition, &it.node)
            }
            Command::Txn(all) => all.iter().try_for_each(|it| self.confine_operation(identity, it)),
            _ => Ok(()),
        }
    }

    pub(super) fn confine_operation(
        &self,
        identity: &Identity,
        operation: &TxnOperation,
    ) -> Result<(), RpcError> {
        match operation {
            TxnOperation::Service(_, node, service) if operation.is_write() => {
                check_node(&self.replica, identity, &service.partition, &NodeName::from(node))
            }
            TxnOperation::Check(_, check) if operation.is_write() => {
                check_node(&self.replica, identity, &check.partition, &check.node)
            }
            _ => Ok(()),
        }
    }
}

/// Rejects a host's token on another node, unless an operator has given it `node:write` there.
pub(crate) fn check_node(
    replica: &Replica,
    identity: &Identity,
    partition: &Str,
    node: &NodeName,
) -> Result<(), RpcError> {
    let is_enforced = replica.options().acl.enforces_host_node;
    let Some(id) = identity.host().filter(|_| is_enforced) else { return Ok(()) };
    let partition = if partition.is_empty() { DEFAULT } else { &**partition };
    let store = replica.store();
    let is_own = state::join::host(&store, partition, node).is_some_and(|it| it.id == Some(id));
    let tenancy = Tenancy::of_partition(partition);
    let node_write = Permission::named(Resource::Node, Write, &tenancy, node.as_shared());
    if is_own || node_write.check(&Caller::ANONYMOUS, &|it| identity.allows(it)).is_ok() {
        return Ok(());
    }
    Err(RpcError::PermissionDenied(format!(
        "Permission denied: token with AccessorID '{}' belongs to another host than {:?}; \
         use a token of that host, or one from `consul acl token create`",
        identity.accessor(),
        node.as_str()
    )))
}
