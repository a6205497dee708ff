//! Routes for the server's gRPC services.

mod first_message;

use tonic::service::{LayerExt, Routes};
use tower::util::{MapRequestLayer, MapResponseLayer};
use wire_grpc::{MAX_MESSAGE_BYTES, PeerStreamServiceServer};

use crate::peers::{PeerStreamHandler, PeeringManager, outbound, progress};

/// Builds the services for the gRPC ports, for both plaintext and TLS listeners.
pub(crate) fn routes(peerings: &PeeringManager) -> Routes {
    let peer_stream = PeerStreamServiceServer::new(PeerStreamHandler::new(peerings.clone()))
        .max_decoding_message_size(MAX_MESSAGE_BYTES)
        .max_encoding_message_size(MAX_MESSAGE_BYTES);
    let peer_stream = MapResponseLayer::new(outbound::attach_to_response).named_layer(peer_stream);
    let prepare = |request| progress::observe_request(first_message::apply_limit(request));
    Routes::new(MapRequestLayer::new(prepare).named_layer(peer_stream))
}
