//! Payload validation errors, reported to the exporter in a NACK.

use thiserror::Error;
use wire::fields::Malformed;

impl From<Malformed> for ImportError {
    fn from(Malformed: Malformed) -> Self {
        Self::Malformed
    }
}

/// Reason for rejecting a payload. `entry` is a zero-based index into the message's repeated field.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum ImportError {
    /// The payload's type does not match the response's resource URL.
    #[error("mismatched resourceURL {expected:?} and Any typeUrl {actual:?}")]
    PayloadType {
        /// The response's `ResourceURL`.
        expected: &'static str,
        /// The payload's type URL.
        actual: String,
    },
    /// The payload is not a valid protobuf message of its type.
    #[error("cannot decode the payload: {0}")]
    Decode(#[from] wire::DecodeError),
    /// The payload's protobuf framing is invalid.
    #[error("cannot decode the payload: a field is truncated or has an unknown wire type")]
    Malformed,
    /// The payload does not fit in a Raft log entry.
    #[error("the payload is larger than {limit} bytes")]
    PayloadTooLarge { limit: usize },
    /// An instance is too large for a Raft log entry, either in its wire encoding or after
    /// conversion to catalog rows.
    #[error("Nodes[{entry}] is larger than {limit} bytes")]
    InstanceTooLarge { entry: usize, limit: usize },
    /// A name is too long. Name lengths are limited because the store copies each name into many
    /// keys.
    #[error("{field} is longer than {limit} bytes")]
    NameTooLong {
        /// Path of the field in the message.
        field: String,
        limit: usize,
    },
    /// The service exceeds the memory budget for instances and checks.
    #[error("Nodes[{entry}] exceeds the limit of about {limit} instances per service")]
    TooManyInstances {
        entry: usize,
        /// Maximum number of instances, assuming they have no checks.
        limit: usize,
    },
    /// A whole service, or all parts of a delta together, cannot be staged.
    #[error("the service's rows exceed {limit} bytes; reduce its instances or metadata")]
    UpdateTooLarge { limit: usize },
    #[error("Delta.After must have 16 bytes, and Delta.Before 16 or none")]
    InvalidDigest,
    #[error("Delta.RangeBits must be at most 12, and Delta.Replace must have one bit per range")]
    InvalidRanges,
    #[error("Delta is valid only with the payload of a service")]
    UnexpectedDelta,
    /// The service list has too many names.
    #[error("Services contains more than {limit} names")]
    TooManyNames { limit: usize },
    #[error("ResourceID must be a service name, but it is empty")]
    NoResourceId,
    #[error("Nodes[{entry}].{field} must be set")]
    MissingField {
        entry: usize,
        /// Path of the field in the entry.
        field: &'static str,
    },
    /// A port is outside the range 0 to 65535.
    #[error("Nodes[{entry}].{field} must be a port from 0 to 65535, but it is {actual}")]
    InvalidPort {
        entry: usize,
        /// Path of the field in the entry.
        field: &'static str,
        actual: i32,
    },
    /// The instance's named ports fail the validation that applies to local registrations.
    #[error("Nodes[{entry}].Service: {cause}")]
    InvalidPorts { entry: usize, cause: model::catalog::PortsError },
    /// An instance belongs to a different service than the resource.
    #[error(
        "Nodes[{entry}].Service.Service must be {expected:?} to match ResourceID, not {actual:?}"
    )]
    ServiceMismatch {
        entry: usize,
        /// Service name in the resource ID.
        expected: String,
        /// Service name found in the instance.
        actual: String,
    },
    /// A check refers to a different node or instance than the one it was sent with.
    #[error(
        "Nodes[{entry}].Checks.{field} must be {expected:?} to match the instance, not \
         {actual:?}"
    )]
    CheckOwnerMismatch {
        entry: usize,
        /// Name of the mismatched field: `Node` or `ServiceID`.
        field: &'static str,
        /// Value of the field in the service instance.
        expected: String,
        /// Value of the field in the health check.
        actual: String,
    },
    /// See `ListReader::is_alias`.
    #[error("the name reads as another service of the default namespace; rename the service")]
    Alias,
    #[error("TrustDomain must be set")]
    NoTrustDomain,
    #[error(
        "TrustDomain and ExportedPartition may contain only letters, digits, '.', '-' and '_', and at most 253 of them"
    )]
    InvalidTrustDomain,
    #[error("RootPEMs must contain at least one certificate")]
    NoRoots,
    #[error("Removals must list at most {limit} hosts, in ascending order of their IDs")]
    InvalidRemovals { limit: usize },
    /// The address list is empty or contains an empty address.
    #[error("Addresses must contain at least one address, and none may be empty")]
    NoAddresses,
    /// The acceptor received server addresses, which only a dialer accepts.
    #[error("Cannot switch peering dialing mode from false to true")]
    DialingMode,
}

impl ImportError {
    /// Returns `true` if the error concerns one instance, so that the others can be imported.
    pub(super) const fn is_of_one_instance(&self) -> bool {
        matches!(
            self,
            Self::InstanceTooLarge { .. }
                | Self::NameTooLong { .. }
                | Self::MissingField { .. }
                | Self::InvalidPort { .. }
                | Self::InvalidPorts { .. }
                | Self::CheckOwnerMismatch { .. }
        )
    }
}
