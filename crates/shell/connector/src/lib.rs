//! Outbound connections, shared by health checks, auth methods, peering and the CLI.
//!
//! [`connect`] opens a TCP connection with Happy Eyeballs. [`proxy`] selects the forward proxy for
//! a URL and opens `CONNECT` tunnels through it. [`forward`] does both for the address of a peer.
//!
//! [`client`] sends HTTP requests, and [`redirect`] resolves their redirects. Trust, retries and
//! the wording of errors are left to the callers, because their requirements conflict.
//! [`tls_probe`] tests whether an endpoint answers TLS. [`system_roots`] reads the system's CAs.
//!
//! [`delegate_io!`] writes the forwarding methods of a type that wraps a stream.

mod delegate;
mod http_stream;
mod once;
mod roots;
mod tcp;

pub mod client;
pub mod forward;
pub mod proxy;
pub mod redirect;
pub mod tls_probe;

pub use http_stream::HttpStream;
pub use once::once;
pub use roots::system_roots;
pub use tcp::{connect, connect_routable};
