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
        // The leader derives this from a `Register` or `Txn`; a caller cannot submit it.
        Command::GatewayRegister(_) => Ok(()),
        // This requires `node:write` on each node, which lifts the confinement.
        Command::CoordinatesPut(_) => Ok(()),
        // Permissions alone decide these. A command with which a host's token can write an
        // instance or a check belongs above.
        Command::KvPut { .. }
        | Command::KvDelete { .. }
        | Command::KvAcquire { .. }
        | Command::KvRelease { .. }
        | Command::SessionCreate(_)
        | Command::SessionDestroy { .. }
        | Command::SessionsExpire { .. }
        | Command::PreparedQueryPut { .. }
        | Command::PreparedQueryDelete { .. }
        | Command::ConfigPut { .. }
        | Command::ConfigDelete { .. }
        | Command::ConfigHistoryPurge { .. }
        | Command::RouteVerdictPut { .. }
        | Command::GatewayVerify(_)
        | Command::VirtualAddressesPut { .. }
        | Command::ServiceExportPut { .. }
        | Command::ServiceExportDelete { .. }
        | Command::PartitionPut { .. }
        | Command::PartitionDelete { .. }
        | Command::NamespacePut { .. }
        | Command::NamespaceDelete { .. }
        | Command::TenancyCleanup { .. }
        | Command::CaInitialise(_)
        | Command::CaReplace { .. }
        | Command::PeeringGenerate { .. }
        | Command::PeeringExchange { .. }
        | Command::PeeringPromote { .. }
        | Command::PeeringRoute { .. }
        | Command::PeeringEstablish { .. }
        | Command::PeeringDelete { .. }
        | Command::PeeringTerminate { .. }
        | Command::PeeringCleanup { .. }
        | Command::TrustBundlePut { .. }
        | Command::PeerRemovalsPut { .. }
        | Command::PeeringAddresses { .. }
        | Command::PeeringDialer { .. }
        | Command::PeeringTunnel { .. }
        | Command::ImportBegin { .. }
        | Command::ReplaceImported { .. }
        | Command::RetainImported { .. }
        | Command::ReapTombstones { .. }
        | Command::Acl(_)
        | Command::RestorePart { .. }
        | Command::Restore { .. }
        | Command::NodesAwait { .. }
        | Command::NodesExpire
        | Command::NodeForceLeave { .. }
        | Command::AutopilotPut { .. }
        | Command::RaiseApplyVersion { .. }
        | Command::StageImported { .. }
        | Command::PatchImported { .. }
        | Command::ImportQuotaPut { .. }
        | Command::PeeringTermsPut { .. }
        | Command::PeerGroupPut { .. }
        | Command::AgentCa(_)
        | Command::GossipKeyring(_)
        | Command::JoinTokenPut(_)
        | Command::JoinTokenRevoke { .. }
        | Command::HostJoin { .. }
        | Command::HostTokensRotate(_)
        | Command::HostRemove { .. }
        | Command::HostService { .. }
        | Command::Removal(_)
        | Command::PeeringOutages { .. }
        | Command::Freeze(_)
        | Command::CompareState { .. } => Ok(()),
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
        // Reads are not confined, and writing a node requires `node:write` on it.
        TxnOperation::Service(..)
        | TxnOperation::Check(..)
        | TxnOperation::Node(..)
        | TxnOperation::Kv(..)
        | TxnOperation::DestroySession(..) => Ok(()),
    }
}
