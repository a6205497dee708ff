//! Tests of pool members on loopback sockets.

mod consul;
mod keyring;
mod member;
mod pool;
