//! gRPC status codes used to end a stream or reject a resource.

/// The subset of gRPC status codes that the peering stream uses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Code {
    /// Unclassified error. Consul also uses it to end a stream after a timeout.
    Unknown = 2,
    /// The peer violated the protocol.
    InvalidArgument = 3,
    /// The peer sent more data than the importer can buffer, or than its quota admits.
    ResourceExhausted = 8,
    /// The stream must restart. Dialers retry this status without delay.
    FailedPrecondition = 9,
    /// The stream was superseded by a newer stream of the same peering.
    Aborted = 10,
    /// The import failed locally.
    Internal = 13,
    /// This server cannot currently accept writes.
    Unavailable = 14,
}

impl Code {
    /// Returns the numeric wire value.
    pub const fn number(self) -> i32 {
        self as i32
    }
}
