//! `PeerStreamService`: the bidirectional resource stream and the unary secret exchange.
// Generated code; see `proto/peerstream.proto` in `wire` for documentation.
#![allow(missing_debug_implementations, unreachable_pub, unused_qualifications)]
#![allow(clippy::all)]

/// Maximum size of a received message, in bytes; pass it to `max_decoding_message_size` on servers
/// and clients. Consul's servers have the same limit, and its dialers accept 8 MiB.
pub const MAX_MESSAGE_BYTES: usize = 50 * 1024 * 1024;

include!(concat!(env!("OUT_DIR"), "/hashicorp.consul.internal.peerstream.rs"));
