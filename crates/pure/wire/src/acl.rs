//! Messages and method paths of `ACLService`.
// Generated code; see `proto/acl.proto` for documentation.
#![allow(unreachable_pub, unused_qualifications, clippy::all, clippy::use_self)]

pub const SERVICE: &str = "hashicorp.consul.acl.ACLService";
pub const LOGIN: &str = "/hashicorp.consul.acl.ACLService/Login";
pub const LOGOUT: &str = "/hashicorp.consul.acl.ACLService/Logout";

include!(concat!(env!("OUT_DIR"), "/hashicorp.consul.acl.rs"));
