//! Listeners and their limits: socket binding, DNS, gRPC, connection counts and rate limiting.

pub(crate) mod bind;
pub(crate) mod connections;
pub(crate) mod dns;
pub(crate) mod grpc;
pub(crate) mod listeners;
pub(crate) mod preface;
pub(crate) mod rate_limiter;
mod rewound;
pub(crate) mod rpc;
pub(crate) mod socket_files;
mod unix_socket;
