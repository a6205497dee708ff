//! Classification of a peer's stream rejection. Consul and Proconsul send the same error texts.

use model::{Str, peering::Finding};

use crate::takeover::HELD_ERROR;

/// Prefix of the error for a peering that is unknown to the acceptor.
const UNKNOWN_PEER_ERROR: &str = "initial subscription for unknown PeerID";
/// Error returned for an invalid or superseded stream secret.
const INVALID_SECRET_ERROR: &str = "invalid peering stream secret";
/// Error returned when the acceptor has no secret for the peering.
const NO_SECRET_ERROR: &str = "peering must be re-established";

/// Converts a stream rejection to a finding. `text` is the error message returned by the peer's
/// server at `address`.
pub fn classify_rejection(address: &str, text: &str) -> Finding {
    let address: Str = address.into();
    if text.contains(UNKNOWN_PEER_ERROR) {
        Finding::UnknownToPeer { address }
    } else if text.contains(INVALID_SECRET_ERROR) || text.contains(NO_SECRET_ERROR) {
        Finding::Superseded { address }
    } else if text.starts_with(HELD_ERROR) {
        Finding::CompetingDialers { reason: text.to_owned() }
    } else {
        Finding::StreamRejected { address, reason: text.to_owned() }
    }
}
