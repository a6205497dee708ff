//! Errors of the local registry.

use model::{
    Str,
    agent::{CheckRegistrationError, DefinitionError, ScopedId},
};

use crate::StoreError;

/// The error returned when a registry change is rejected or fails. Messages match Consul's, and
/// each variant notes Consul's HTTP status.
#[derive(Debug, thiserror::Error)]
pub enum LocalError {
    /// The service definition is invalid (HTTP 400).
    #[error(transparent)]
    Definition(#[from] DefinitionError),
    /// The check definition is invalid (HTTP 400).
    #[error(transparent)]
    Check(#[from] CheckRegistrationError),
    /// The definition names a partition other than the agent's (HTTP 400).
    #[error(
        "partition \"{requested}\" does not match the agent's partition \"{agent_partition}\"; omit it, or register with an agent in that partition"
    )]
    PartitionMismatch { requested: Str, agent_partition: Str },
    /// A service other than `consul` uses the ID of the server's instance (HTTP 400).
    #[error("service ID {0:?} is reserved for the server's own instance; choose another ID")]
    ReservedServiceId(Str),
    /// The check refers to an unregistered service (HTTP 404).
    #[error("ServiceID \"{0}\" does not exist")]
    CheckServiceNotFound(ScopedId),
    /// Script checks are disabled (HTTP 500).
    #[error(
        "Scripts are disabled on this agent; to enable, configure 'enable_script_checks' or 'enable_local_script_checks' to true"
    )]
    ScriptsDisabled,
    /// Script checks are allowed only from configuration files (HTTP 500).
    #[error(
        "Scripts are disabled on this agent from remote calls; to enable, configure 'enable_script_checks' to true"
    )]
    RemoteScriptsDisabled,
    /// All sidecar ports are in use (HTTP 500).
    #[error(
        "no port provided for sidecar_service and none left in the configured range [{first}, {last}]"
    )]
    NoSidecarPort { first: u16, last: u16 },
    /// A sidecar has no port and auto-assignment is disabled (HTTP 500).
    #[error("no port provided for sidecar_service and auto-assignment disabled in config")]
    SidecarPortsDisabled,
    /// The service is not registered with this agent (HTTP 404).
    #[error(
        "Unknown service ID \"{0}\". Ensure that the service ID is passed, not the service name."
    )]
    UnknownService(ScopedId),
    /// The check is not registered with this agent (HTTP 404).
    #[error("Unknown check ID \"{0}\". Ensure that the check ID is passed, not the check name.")]
    UnknownCheck(ScopedId),
    /// A TTL update targets a check that is not a TTL check (HTTP 500).
    #[error("CheckID \"{0}\" does not have associated TTL")]
    NoTtl(ScopedId),
    /// The data directory could not be written, and nothing was changed (HTTP 500).
    #[error(transparent)]
    Store(#[from] StoreError),
    /// The agent is stopping (HTTP 500).
    #[error("the agent is shutting down; the change may not have been applied")]
    Stopping,
}
