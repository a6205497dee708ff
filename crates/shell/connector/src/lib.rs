//! Outbound connections, shared by health checks, auth methods, peering and the CLI.
//!
//! [`connect`] opens a TCP connection with Happy Eyeballs. [`proxy`] selects the forward proxy for
//! a URL and opens `CONNECT` tunnels through it.
//!
//! TLS and HTTP are left to the callers, because their requirements conflict. Health checks
//! negotiate HTTP/2, tolerate malformed headers and disable session resumption. Auth methods trust
//! a custom CA and reject redirects away from HTTPS. The CLI reuses one connection and also
//! supports Unix sockets. Each caller also formats its own errors, because they are part of its
//! output.

mod once;
mod tcp;

pub mod proxy;
pub mod tls_probe;

pub use once::once;
pub use tcp::{connect, connect_routable};
