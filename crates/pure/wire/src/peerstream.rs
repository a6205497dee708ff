//! Messages of the peering stream: the `ReplicationMessage` frame, its payloads, and the request
//! and response of `ExchangeSecret`.
// Generated code; see `proto/peerstream.proto` for documentation.
#![allow(unreachable_pub, unused_qualifications, clippy::all)]

include!(concat!(env!("OUT_DIR"), "/hashicorp.consul.internal.peerstream.rs"));
