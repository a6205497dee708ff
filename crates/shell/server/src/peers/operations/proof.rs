//! Requests a proof from a peer that the data imported from it is current.

use model::Str;
use serde::{Deserialize, Serialize};

use crate::peers::PeeringManager;

/// A request for a freshness proof.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct AskForProof {
    pub partition: Str,
    /// Local ID of the peering.
    pub peering_id: Str,
}

/// Requests a proof if a stream is running. Returns a sequence number, which
/// [`model::peering::LiveStatus::last_verified_request`] reaches when the proof arrives.
pub(crate) fn request_proof(peerings: &PeeringManager, request: &AskForProof) -> u64 {
    peerings.streams.request_proof(&request.peering_id)
}
