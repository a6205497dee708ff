//! Outbound connections, shared by health checks, auth methods, peering and the CLI.
//!
//! [`connect`] opens a TCP connection with Happy Eyeballs. [`proxy`] selects the forward proxy for
//! a URL and opens `CONNECT` tunnels through it.
//!
//! TLS and HTTP stay with the callers, whose requirements conflict. Health checks negotiate HTTP/2,
//! tolerate malformed headers and disable session resumption. Auth methods trust a CA of their own
//! and refuse redirects away from HTTPS. The CLI reuses one connection, also over Unix sockets.
//! Each caller also words its own errors, which are part of its output.

mod once;
mod tcp;

pub mod proxy;

pub use once::once;
pub use tcp::connect;
