//! Validation of writes and transactions from other agents. An agent's HTTP API makes the same
//! checks, but any client of the RPC port can bypass that API.

use model::{
    KvEntry, Scope, TxnOperation,
    agent::{validate_instance, validate_instance_meta},
    txn::{CatalogVerb, MAX_OPERATIONS},
};
use state::{Accepted, Command};

use crate::{
    RpcError,
    error::invalid_request,
    leader::request::{LeaderRequest, LeaderResponse},
};

/// Normalizes a request, and rejects one that no HTTP API would have sent.
pub(super) fn validate_request(
    request: &mut LeaderRequest,
    max_value_size: usize,
) -> Result<(), RpcError> {
    match request {
        LeaderRequest::Command(command) => validate_command(command, max_value_size),
        LeaderRequest::Txn(operations) => {
            validate_txn(operations)?;
            operations.iter().try_for_each(|it| validate_operation(it, max_value_size))
        }
        // Operations validate their own parameters.
        LeaderRequest::Operation(_)
        | LeaderRequest::RaftConfiguration
        | LeaderRequest::ServerHealth => Ok(()),
    }
}

/// Rejects the cached reply of a transaction, which a command gets if it reuses that transaction's
/// request ID. The cached results are not filtered by ACLs.
pub(super) fn validate_response(response: &LeaderResponse) -> Result<(), RpcError> {
    match response {
        LeaderResponse::Command(Accepted::Results(_)) => {
            reject(Some("the request ID belongs to a transaction; use a new ID".to_owned()))
        }
        _ => Ok(()),
    }
}

pub(super) fn validate_txn(operations: &[TxnOperation]) -> Result<(), RpcError> {
    match operations.len() {
        ..=MAX_OPERATIONS => Ok(()),
        count => Err(RpcError::TooLarge(format!(
            "Transaction contains too many operations ({count} > {MAX_OPERATIONS})"
        ))),
    }
}

fn validate_operation(operation: &TxnOperation, max_value_size: usize) -> Result<(), RpcError> {
    match operation {
        TxnOperation::Kv(_, entry) => validate_value(entry, max_value_size),
        TxnOperation::Service(CatalogVerb::Set | CatalogVerb::Cas, node, service) => {
            validate_instance(service).map_err(invalid_request)?;
            reject(validate_instance_meta(node, service).err())
        }
        _ => Ok(()),
    }
}

fn validate_value(entry: &KvEntry, limit: usize) -> Result<(), RpcError> {
    match entry.value.len() {
        size if size > limit => Err(RpcError::TooLarge(format!(
            "the value is too large ({size} > {limit} bytes); raise limits.kv_max_value_size on \
             the servers"
        ))),
        _ => Ok(()),
    }
}

fn validate_command(command: &mut Command, max_value_size: usize) -> Result<(), RpcError> {
    match command {
        // The leader builds these commands itself. As plain commands they would bypass the
        // filtering of a transaction's results and the checks of an operation.
        Command::Txn(_) | Command::SessionCreate(_) | Command::PeeringDelete { .. } => {
            reject(Some(format!("{} cannot be sent as a plain command", command.name())))
        }
        Command::Register(registration) => {
            require_local(&registration.scope)?;
            registration.service.as_ref().map_or(Ok(()), validate_instance).map_err(invalid_request)
        }
        Command::KvPut { entry, .. }
        | Command::KvAcquire { entry }
        | Command::KvRelease { entry } => validate_value(entry, max_value_size),
        Command::Deregister(deregistration) => require_local(&deregistration.scope),
        Command::ConfigPut { tenancy, entry, .. } => {
            entry.set_tenancy(tenancy);
            entry.normalize().map_err(invalid_request)
        }
        Command::CoordinatesPut(rows) => {
            rows.iter().try_for_each(|row| row.coord.validate().map_err(invalid_request))
        }
        Command::NamespacePut { namespace, .. } => reject(namespace.acl_problem()),
        // An export without services would require no permission.
        Command::ServiceExportPut { export, .. } => reject(export.problem()),
        _ => Ok(()),
    }
}

/// Permissions on a local name must not extend to the imported rows of that name.
fn require_local(scope: &Scope) -> Result<(), RpcError> {
    reject((!scope.is_local()).then(|| "data imported from a peer cannot be modified".to_owned()))
}

fn reject(problem: Option<String>) -> Result<(), RpcError> {
    problem.map_or(Ok(()), |text| Err(RpcError::InvalidRequest(text)))
}
