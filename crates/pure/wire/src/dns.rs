//! Messages and method paths of `DNSService`.
// Generated code; see `proto/dns.proto` for documentation.
#![allow(unreachable_pub, unused_qualifications, clippy::all, clippy::use_self)]

pub const SERVICE: &str = "hashicorp.consul.dns.DNSService";
pub const QUERY: &str = "/hashicorp.consul.dns.DNSService/Query";

include!(concat!(env!("OUT_DIR"), "/hashicorp.consul.dns.rs"));
