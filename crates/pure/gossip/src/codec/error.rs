//! Errors of decoding packets and streams.

use model::error_phrase::{NO_LOCAL_GOSSIP_KEY, NO_REMOTE_GOSSIP_KEY, UNKNOWN_GOSSIP_KEY};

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
    #[error("{} could decrypt the message", UNKNOWN_GOSSIP_KEY)]
    WrongKey,
    #[error("Remote state is encrypted and {}", NO_LOCAL_GOSSIP_KEY)]
    Encrypted,
    #[error("Encryption is configured but remote {}", NO_REMOTE_GOSSIP_KEY)]
    NotEncrypted,
}
