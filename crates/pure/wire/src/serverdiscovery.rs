//! Messages and method paths of `ServerDiscoveryService`.
// Generated code; see `proto/serverdiscovery.proto` for documentation.
#![allow(unreachable_pub, unused_qualifications, clippy::all, clippy::use_self)]

pub const SERVICE: &str = "hashicorp.consul.serverdiscovery.ServerDiscoveryService";
pub const WATCH_SERVERS: &str =
    "/hashicorp.consul.serverdiscovery.ServerDiscoveryService/WatchServers";

include!(concat!(env!("OUT_DIR"), "/hashicorp.consul.serverdiscovery.rs"));
