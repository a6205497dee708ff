//! The `Status` message, which carries the error when a peer rejects a replicated resource (a
//! NACK).
// Generated code; see `proto/status.proto` for documentation.
#![allow(unreachable_pub, unused_qualifications, clippy::all)]

include!(concat!(env!("OUT_DIR"), "/hashicorp.consul.internal.status.rs"));
