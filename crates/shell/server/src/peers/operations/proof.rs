//! Asks a peer to verify, with a round trip on the stream, that the data imported from it is
//! current.

use model::Str;
use serde::{Deserialize, Serialize};

use crate::peers::PeeringManager;

/// A request for a freshness proof: a round trip that verifies that a peer's imported data is
/// current.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct RequestProof {
    pub partition: Str,
    /// Local ID of the peering.
    pub peering_id: Str,
}

/// Requests a freshness proof from the peer if a stream is running. Returns the request's sequence
/// number. [`model::peering::LiveStatus::last_verified_request`] reaches that number when the
/// peer's response arrives.
pub(crate) fn request_proof(peerings: &PeeringManager, request: &RequestProof) -> u64 {
    peerings.streams.request_proof(&request.peering_id)
}
