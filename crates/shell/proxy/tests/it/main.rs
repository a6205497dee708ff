//! Integration tests with loopback sockets and real certificates.

mod backend;
mod calls;
mod changes;
mod cluster;
mod delivery;
mod endings;
mod patience;
mod sidecar;
mod strangers;
mod suspension;
mod table;
mod unix_upstream;
