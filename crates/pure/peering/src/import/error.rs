//! Why a payload is refused; the exporter reads it in our NACK.

use thiserror::Error;
use wire::fields::Malformed;

impl From<Malformed> for ImportError {
    fn from(Malformed: Malformed) -> Self {
        Self::Malformed
    }
}

/// What is wrong with a payload. `entry` counts from 0 in the message.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum ImportError {
    /// The payload is of another type than the response says.
    #[error("mismatched resourceURL {expected:?} and Any typeUrl {found:?}")]
    PayloadType {
        /// The response's `ResourceURL`.
        expected: &'static str,
        /// The payload's type.
        found: String,
    },
    /// The payload's bytes are not such a message.
    #[error("cannot decode the payload: {0}")]
    Decode(#[from] wire::DecodeError),
    /// The same, seen before a part of it is decoded.
    #[error("cannot decode the payload: a field is cut off, or of no known kind")]
    Malformed,
    /// A payload that no entry of the log can hold.
    #[error("the payload is larger than {limit} bytes")]
    LargePayload {
        /// The limit.
        limit: usize,
    },
    /// An instance that no entry of the log can hold, on the wire or as rows.
    #[error("Nodes[{entry}] is larger than {limit} bytes")]
    LargeInstance {
        /// Index in `Nodes`.
        entry: usize,
        /// The limit.
        limit: usize,
    },
    /// A name that is longer than any that makes sense; names are part of many keys.
    #[error("{field} is longer than {limit} bytes")]
    LongName {
        /// Path of the field in the message.
        field: String,
        /// The limit.
        limit: usize,
    },
    /// More instances and checks than are taken of one service.
    #[error("Nodes[{entry}] is one too many: a service may have some {limit} instances")]
    ManyInstances {
        /// Index in `Nodes`.
        entry: usize,
        /// The limit, for instances without checks.
        limit: usize,
    },
    /// More names than are taken of one list.
    #[error("Services holds more than {limit} names")]
    ManyNames {
        /// The limit.
        limit: usize,
    },
    /// A service without a name.
    #[error("ResourceID must be the service's name, but it is empty")]
    NoResourceId,
    /// A field that must be there.
    #[error("Nodes[{entry}].{field} must be set")]
    Missing {
        /// Index in `Nodes`.
        entry: usize,
        /// Path of the field in the entry.
        field: &'static str,
    },
    /// A port outside 0 to 65535.
    #[error("Nodes[{entry}].{field} must be a port from 0 to 65535, but it is {found}")]
    Port {
        /// Index in `Nodes`.
        entry: usize,
        /// Path of the field in the entry.
        field: &'static str,
        /// The number sent.
        found: i32,
    },
    /// Named ports that no registration could have.
    #[error("Nodes[{entry}].Service: {cause}")]
    Ports {
        /// Index in `Nodes`.
        entry: usize,
        /// The rule that they break.
        cause: model::catalog::PortsError,
    },
    /// An instance of another service than the resource.
    #[error(
        "Nodes[{entry}].Service.Service must be {expected:?} as ResourceID says, not {found:?}"
    )]
    OtherService {
        /// Index in `Nodes`.
        entry: usize,
        /// Name in the resource's id.
        expected: String,
        /// Name in the instance.
        found: String,
    },
    /// A check of another node or instance than the one it comes with.
    #[error(
        "Nodes[{entry}].Checks.{field} must be {expected:?} as the instance says, not {found:?}"
    )]
    OtherOwner {
        /// Index in `Nodes`.
        entry: usize,
        /// `Node` or `ServiceID`.
        field: &'static str,
        /// Value in the instance.
        expected: String,
        /// Value in the check.
        found: String,
    },
    /// A list with an empty name.
    #[error("Services[{entry}] must be a service's name, but it is empty")]
    EmptyListedName {
        /// Index in `Services`.
        entry: usize,
    },
    /// A bundle without a trust domain.
    #[error("TrustDomain must be set")]
    NoTrustDomain,
    /// A bundle without roots.
    #[error("RootPEMs must hold at least one certificate")]
    NoRoots,
    /// No addresses, or an empty one.
    #[error("Addresses must hold at least one address and no empty one")]
    NoAddresses,
    /// Addresses sent to the side that never dials.
    #[error("Cannot switch peering dialing mode from false to true")]
    DialingMode,
}
