//! End-to-end tests of the service mesh, with real Envoy and the built-in proxy.
//!
//! `product_tests::mesh` runs the clusters and proxies. `backend` and `call` are the two ends of
//! every call.

mod backend;
mod call;
mod page;
mod test_ca;
mod tls_client;

// One module for each topic.
mod ads;
mod agentless;
mod api_gateway;
mod bootstrap;
mod builtin;
mod caller_header;
mod consul;
mod continuity;
mod control_plane;
mod dataplane;
mod default_intention;
mod differential;
mod ecosystem;
mod edge;
mod envoy_reports;
mod extensions;
mod faults;
mod gateways;
mod generated;
mod intentions;
mod jwt;
mod locality;
mod namespaces;
mod pairwise;
mod peer_limits;
mod ports;
mod preview;
mod proxy_status;
mod reasons;
mod renderings;
mod restores;
mod shared_data;
mod sidecar;
mod suspension;
mod tls;
mod traffic;
mod transparent;
