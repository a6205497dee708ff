//! Integration tests with loopback sockets and real certificates.

mod access_log;
mod backend;
mod calls;
mod changes;
mod cluster;
mod clusters;
mod delivery;
mod endings;
mod flows;
mod gateway;
mod http1;
mod http2;
mod http_fixture;
mod http_opaque;
mod http_tolerance;
mod removals;
mod sidecar;
mod suspension;
mod table;
mod tunnel_fixture;
mod tunnel_peers;
mod tunnel_streams;
mod unix_upstream;
mod unsupported;
mod untrusted_clients;
mod wait;
