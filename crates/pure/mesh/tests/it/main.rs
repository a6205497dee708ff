//! Tests of plans and authorization against a real state store.

mod api_gateway;
mod built_in;
mod calls;
mod chains;
mod cluster;
mod consul_agent;
mod default_intention;
mod edge_gateways;
mod endpoint_deltas;
mod extensions;
mod gateway_fixture;
mod ipv6;
mod jwt;
mod locality;
mod mesh_gateway;
mod peer_access;
mod plans;
mod references;
mod registrations;
mod requests;
mod sidecar;
mod stalls;
mod traffic;
mod transparent;
mod upstreams;
mod warnings;
