//! Ask a peer to prove that the data imported from it is current.

use model::Str;
use serde::{Deserialize, Serialize};

use crate::peers::PeeringManager;

/// A request for such a proof.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct AskForProof {
    /// Our partition.
    pub partition: Str,
    /// Our UUID for the peering.
    pub peering_id: Str,
}

/// Asks the peer, if there is a stream. Returns the question's number, which
/// [`model::peering::Live::answered`] reaches when the answer comes.
pub(crate) fn ask_for_proof(peerings: &PeeringManager, request: &AskForProof) -> u64 {
    peerings.streams.ask(&request.peering_id)
}
