//! The built-in sidecar: a layer 4 mutual TLS proxy.
//!
//! The inbound side terminates TLS, authorizes each client and relays its bytes to the local
//! application. The outbound side opens a local listener per upstream and relays each connection
//! over TLS to a healthy instance. If one end of a relayed connection fails, the other end is
//! reset, so that a truncated stream is never mistaken for a complete stream.
//!
//! The crate neither calls the HTTP API nor issues certificates. The caller provides:
//!
//! * [`Settings`] in a [`tokio::sync::watch`] channel. They hold the plan ([`mesh::plan`]), which
//!   lists the proxy's listeners, upstreams and intentions, and the service's certificate and key
//!   ([`pki::ServiceIdentity`]). On an update, listeners are reconciled and connections that are
//!   still authorized stay open. If the sender is dropped, the last settings remain in effect.
//! * an [`Authority`] that authorizes each client, with the plan as the fallback.
//! * optionally, a flag that suspends the proxy ([`Proxy::with_suspension`]).
//! * a cancellation token for shutdown.
//!
//! ```no_run
//! # async fn run(first: proxy::Settings) {
//! let (settings, receiver) = tokio::sync::watch::channel(first);
//! let stop = tokio_util::sync::CancellationToken::new();
//! let proxy = proxy::Proxy::new(receiver, proxy::PlanOnlyAuthority);
//! let counters = proxy.counters();
//! // Runs until `stop` is cancelled and the last connection has ended.
//! proxy.run(stop).await;
//! println!("{:?}", counters.read());
//! # drop(settings); }
//! ```

// Proxy configuration and authorization.
mod authorizer;
mod limits;
mod settings;
mod suspension;

// Metrics and logging.
mod counters;
mod log_throttle;

// Sockets and I/O.
mod buffer;
mod records;
mod socket;
mod unix_listener;

mod read_ahead;

mod relay;

// Connection handling.
mod clients;
mod connection;
mod listener;

mod inbound;

mod outbound;

// Main loop.
mod run;

pub use authorizer::{Authority, PlanOnlyAuthority};
pub use counters::{CounterSnapshot, Counters};
pub use limits::Limits;
pub use run::Proxy;
pub use settings::Settings;
