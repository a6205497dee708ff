//! The proxy with real sockets on loopback and real certificates.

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
