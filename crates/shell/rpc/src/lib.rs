//! The transport between agents and servers: HTTP/2 on the server RPC port.
//!
//! A [`Client`] keeps one connection for each server address and [`Lane`]. An [`Acceptor`] serves
//! one connection and passes each call to a [`Handler`]. Bodies are opaque bytes.
//!
//! A connection starts with the byte `0x40`, or with `0x03`, a TLS handshake and then `0x40`. Both
//! ends exchange a [`Hello`] and continue with HTTP/2, on which each call is one stream
//! (docs/internals/rpc.md). Connections of Consul's client agents go to a [`ConsulHandler`].
//!
//! Invariants:
//!
//! - Dropping a call or its response body drops the handler's future or response stream.
//! - A call to a server that falls silent fails within [`SILENCE_TIMEOUT`].
//! - [`CallError::NotSent`] means that no handler saw the call.
//! - Only [`Client::call_unproven`] sends a request to a server that [`Trust`] rejects.
//! - A connection ends as soon as the server's [`Exclusions`] cover its other end.
//! - A body ends without an error only if its sender finished it.
//! - The crate opens sockets only through [`Dial`] and uses only Tokio's clock, so that it runs
//!   under simulation.

mod acceptor;
mod body;
pub mod budget;
mod client;
mod connection;
mod consul_agent;
mod dial;
mod error;
mod exclusion;
mod handler;
mod handshake;
mod keep_alive;
mod log_limiter;
mod proof;
#[cfg(feature = "test-util")]
pub mod simulation;
mod tls;
mod trust;

pub use acceptor::{Acceptor, Limits};
pub use body::{Body, MAX_REQUEST_BYTES, MAX_RESPONSE_BYTES, Meter};
pub use client::{Client, Lane};
pub use consul_agent::{ConsulConnection, ConsulHandler, ConsulProtocol};
pub use dial::{Dial, Io, TcpDial};
pub use error::{BodyError, CallError, Rejection, RejectionKind};
pub use exclusion::{Exclusions, KnownServers, RemovalNotice};
pub use handler::{
    AUTO_CONFIG_METHOD, AUTO_ENCRYPT_METHOD, Handler, JOIN_METHOD, KEYRING_METHOD, LocalServer,
    Peer,
};
pub use handshake::Hello;
pub use keep_alive::SILENCE_TIMEOUT;
pub use proof::{Mac, Nonce};
pub use tls::Tls;
pub use trust::{ClusterInfo, Trust};
