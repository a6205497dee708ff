//! Integration tests with loopback sockets and real certificates.

mod backend;
mod calls;
mod changes;
mod cluster;
mod delivery;
mod endings;
mod sidecar;
mod suspension;
mod table;
mod unix_upstream;
mod untrusted_clients;
mod wait;
