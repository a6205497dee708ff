//! Why the local registry refuses a change.

use model::{
    Str,
    agent::{CheckRegistrationError, DefinitionError, RowId},
};

use super::StoreError;

/// A refused or failed change. The texts are the official ones; beside each variant stands the
/// official build's HTTP status.
#[derive(Debug, thiserror::Error)]
pub enum LocalError {
    /// A service definition that breaks a rule; 400.
    #[error(transparent)]
    Definition(#[from] DefinitionError),
    /// A check definition that breaks a rule; 400.
    #[error(transparent)]
    Check(#[from] CheckRegistrationError),
    /// A definition for another partition than the agent's; 400.
    #[error(
        "partition \"{given}\" is not this agent's, which is \"{own}\"; leave it out, or register with an agent of that partition"
    )]
    OtherPartition {
        /// The partition in the definition.
        given: Str,
        /// The agent's partition.
        own: Str,
    },
    /// Another service than `consul` with the ID of the server's own instance; 400.
    #[error("service ID {0:?} is reserved for the server's own instance; choose another ID")]
    ReservedServiceId(Str),
    /// A check of an instance that is not here; 404.
    #[error("ServiceID \"{0}\" does not exist")]
    CheckOfUnknownService(RowId),
    /// A script where scripts are not allowed at all; 500.
    #[error(
        "Scripts are disabled on this agent; to enable, configure 'enable_script_checks' or 'enable_local_script_checks' to true"
    )]
    ScriptsDisabled,
    /// A script from the network where only scripts from files are allowed; 500.
    #[error(
        "Scripts are disabled on this agent from remote calls; to enable, configure 'enable_script_checks' to true"
    )]
    RemoteScriptsDisabled,
    /// All sidecar ports are in use; 500.
    #[error(
        "no port provided for sidecar_service and none left in the configured range [{first}, {last}]"
    )]
    NoSidecarPort {
        /// The first port of the range.
        first: u16,
        /// The last port of the range.
        last: u16,
    },
    /// A sidecar without a port, on an agent that assigns none; 500.
    #[error("no port provided for sidecar_service and auto-assignment disabled in config")]
    SidecarPortsDisabled,
    /// An instance that is not here; 404.
    #[error(
        "Unknown service ID \"{0}\". Ensure that the service ID is passed, not the service name."
    )]
    UnknownService(RowId),
    /// A check that is not here; 404.
    #[error("Unknown check ID \"{0}\". Ensure that the check ID is passed, not the check name.")]
    UnknownCheck(RowId),
    /// A client's report for a check that is no TTL check; 500.
    #[error("CheckID \"{0}\" does not have associated TTL")]
    NoTtl(RowId),
    /// The data directory could not be written; 500. Nothing was changed.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// The agent is stopping; 500.
    #[error("the agent is shutting down; the change may not have been made")]
    Stopping,
}
