//! Confines the ACL tokens of a joined host to its own node. Instances on other nodes would stay in
//! discovery after the host's removal.

use model::{NodeName, TxnOperation};
use state::Command;

use crate::{Identity, RpcError};

pub(super) fn check_command(identity: &Identity, command: &Command) -> Result<(), RpcError> {
    match command {
        Command::Register(it) => identity.confine(&it.scope.partition, &it.node.node),
        Command::Deregister(it) => identity.confine(&it.scope.partition, &it.node),
        Command::GatewayTunnelsPut { gateway, .. } => {
            identity.confine(&gateway.tenancy.partition, &gateway.node)
        }
        Command::Txn(all) => all.iter().try_for_each(|it| check_operation(identity, it)),
        _ => Ok(()),
    }
}

pub(super) fn check_operation(
    identity: &Identity,
    operation: &TxnOperation,
) -> Result<(), RpcError> {
    match operation {
        TxnOperation::Service(_, node, service) if operation.is_write() => {
            identity.confine(&service.partition, &NodeName::from(node))
        }
        TxnOperation::Check(_, check) if operation.is_write() => {
            identity.confine(&check.partition, &check.node)
        }
        _ => Ok(()),
    }
}
