//! `PeerStreamService`: the bidirectional resource stream and the unary secret exchange.
// Generated code; see `proto/peerstream.proto` in `wire` for documentation.
#![allow(missing_debug_implementations, unreachable_pub, unused_qualifications)]
#![allow(clippy::all)]

/// Maximum size of a received message, in bytes. Servers and clients must pass it to
/// `max_decoding_message_size`.
///
/// Consul has the same limit when it accepts a peering stream, and a limit of 8 MiB when it dials.
pub const MAX_MESSAGE_BYTES: usize = 50 * 1024 * 1024;

include!(concat!(env!("OUT_DIR"), "/hashicorp.consul.internal.peerstream.rs"));
