//! gRPC service and client of the peering stream, using the messages from `wire`.
//!
//! Callers must set the message size limits; see [`MAX_MESSAGE_BYTES`].

pub mod peer_stream;

pub use peer_stream::MAX_MESSAGE_BYTES;
pub use peer_stream::peer_stream_service_client::PeerStreamServiceClient;
pub use peer_stream::peer_stream_service_server::{PeerStreamService, PeerStreamServiceServer};
