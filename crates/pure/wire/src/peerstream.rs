//! The stream's frames (`ReplicationMessage`), its payloads, and the secret exchange.
// Generated code; see `proto/peerstream.proto` for documentation.
#![allow(unreachable_pub, unused_qualifications, clippy::all)]

include!(concat!(env!("OUT_DIR"), "/hashicorp.consul.internal.peerstream.rs"));
