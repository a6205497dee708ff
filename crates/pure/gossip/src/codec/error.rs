//! Errors of decoding packets and streams.

/// Undecodable input. The messages about encryption match Consul's.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DecodeError {
    #[error("the gossip message is truncated")]
    Truncated,
    #[error("the gossip message is malformed; check that the address is a LAN gossip port")]
    Malformed,
    #[error("the gossip message exceeds a size limit")]
    TooLarge,
    #[error("the checksum of the gossip message does not match")]
    Checksum,
    #[error("the gossip message has the label of another pool")]
    Label,
    #[error("No installed keys could decrypt the message")]
    WrongKey,
    #[error("Remote state is encrypted and encryption is not configured")]
    Encrypted,
    #[error("Encryption is configured but remote state is not encrypted")]
    NotEncrypted,
}
