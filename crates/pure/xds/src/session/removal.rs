//! Closes the listeners of an Envoy whose stream cannot be served.
//!
//! Envoy keeps its configuration when a stream ends, and would go on admitting callers that are
//! denied later. The response is built from Envoy's own request, so it needs no authorization,
//! reveals nothing, and affects no other client.

use crate::{
    proto::{DeltaDiscoveryRequest, DeltaDiscoveryResponse},
    resource::ResourceType,
};

/// Responds to Envoy's first request for listeners by removing all that it has, because their names
/// do not tell which enforce intentions. Returns `None` for a request of another type.
pub fn remove_listeners(request: &DeltaDiscoveryRequest) -> Option<DeltaDiscoveryResponse> {
    (request.type_url == ResourceType::Listener.type_url()).then(|| DeltaDiscoveryResponse {
        type_url: request.type_url.clone(),
        nonce: "removal".into(),
        removed_resources: request.initial_resource_versions.keys().cloned().collect(),
        ..DeltaDiscoveryResponse::default()
    })
}
