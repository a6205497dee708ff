//! Messages and method paths of `DataplaneService`.
// Generated code; see `proto/dataplane.proto` for documentation.
#![allow(unreachable_pub, unused_qualifications, clippy::all, clippy::use_self)]

pub const SERVICE: &str = "hashicorp.consul.dataplane.DataplaneService";
pub const FEATURES: &str =
    "/hashicorp.consul.dataplane.DataplaneService/GetSupportedDataplaneFeatures";
pub const BOOTSTRAP_PARAMS: &str =
    "/hashicorp.consul.dataplane.DataplaneService/GetEnvoyBootstrapParams";

include!(concat!(env!("OUT_DIR"), "/hashicorp.consul.dataplane.rs"));
