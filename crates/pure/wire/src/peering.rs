//! Messages that describe a cluster to its peer: `PeeringTrustBundle`, `PeeringServerAddresses` and
//! `RemoteInfo`.
// Generated code; see `proto/peering.proto` for documentation.
#![allow(unreachable_pub, unused_qualifications, clippy::all)]

include!(concat!(env!("OUT_DIR"), "/hashicorp.consul.internal.peering.rs"));
