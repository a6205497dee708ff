//! Routes for the server's gRPC services.

mod first_message;

use tonic::service::{LayerExt, Routes};
use tower::util::MapRequestLayer;
use wire_grpc::{MAX_MESSAGE_BYTES, PeerStreamServiceServer};

use crate::peers::{PeerStreamHandler, PeeringManager};

/// Builds the services for the gRPC ports, for both plaintext and TLS listeners.
pub(crate) fn routes(peerings: &PeeringManager) -> Routes {
    let peer_stream = PeerStreamServiceServer::new(PeerStreamHandler::new(peerings.clone()))
        .max_decoding_message_size(MAX_MESSAGE_BYTES)
        .max_encoding_message_size(MAX_MESSAGE_BYTES);
    Routes::new(MapRequestLayer::new(first_message::apply_limit).named_layer(peer_stream))
}
