//! Outbound connections, shared by health checks, auth methods, peering and the CLI.
//!
//! [`connect`] opens a TCP connection with Happy Eyeballs. [`proxy`] selects the forward proxy for
//! a URL and opens `CONNECT` tunnels through it. [`forward`] does both for the address of a peer.
//! [`gateway_report`] tells a server why its mesh gateway could not reach one.
//!
//! [`client`] sends HTTP requests, and [`redirect`] resolves their redirects. Trust, retries and
//! the wording of errors are left to the callers, because their requirements conflict.
//! [`tls_probe`] tests whether an endpoint answers TLS. [`system_roots`] reads the system's CAs.
//!
//! [`delegate_io!`] writes the forwarding methods of a type that wraps a stream.

mod delegate;
mod http_stream;
mod once;
mod password_guard;
mod roots;
mod tcp;

pub mod client;
pub mod forward;
pub mod gateway_report;
pub mod proxy;
pub mod redirect;
pub mod tls_probe;

pub use http_stream::HttpStream;
pub use once::once;
pub use roots::system_roots;
pub use tcp::{ATTEMPT_DELAY, connect, connect_routable, race};
