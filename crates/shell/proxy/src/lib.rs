//! The built-in proxy, which runs a [`mesh::plan::Plan`] as a sidecar or as a gateway.
//!
//! The proxy knows listeners, filter chains and clusters, but not the kinds of proxy:
//!
//! ```text
//! accept ──► ClientHello ──► filter chain ──► TLS ─┬─ TCP: authorize ──► dial ──► relay
//!            (if chains have names or ports)       └─ HTTP: authorize and route each request
//! ```
//!
//! If one end of a relayed connection fails, the other end is reset, so that a truncated stream is
//! never mistaken for a complete stream. [`mesh::builtin`] lists the parts of a plan that the proxy
//! does not support. A mesh gateway may also hold tunnels, whose streams take the place of sockets.
//!
//! The crate neither calls the HTTP API nor issues certificates. The caller provides:
//!
//! * a channel of [`Update`](mesh::plan::Update)s with the plan, the endpoints and the leaf
//!   certificates. Connections that are still authorized stay open across updates. If the sender is
//!   dropped, the last configuration remains in effect.
//! * an [`Authority`] that authorizes each TCP client, with the plan as the fallback.
//! * optionally, a flag that suspends the proxy ([`Proxy::with_suspension`]).
//! * optionally, a [`Handover`], through which another process replaces this one.
//! * a cancellation token for shutdown.
//!
//! ```no_run
//! # async fn run(first: mesh::plan::Update) {
//! let (updates, receiver) = tokio::sync::mpsc::channel(1);
//! let _ = updates.send(first).await;
//! let stop = tokio_util::sync::CancellationToken::new();
//! let proxy = proxy::Proxy::new(receiver, proxy::PlanOnlyAuthority);
//! let counters = proxy.counters();
//! // Runs until `stop` is cancelled and the last connection has ended.
//! proxy.run(stop).await;
//! println!("{:?}", counters.read());
//! # }
//! ```

// Inputs.
mod authorizer;
mod endpoints;
mod limits;
mod removals;
mod suspension;

// Metrics and logging.
mod flows;
mod log_throttle;

mod stats;
mod tcp_call;

mod access_log;

mod prometheus;

// Sockets and I/O.
mod buffer;
mod client_hello;
mod handover;
mod records;
mod shared_link;
mod socket;
mod tunnel_stream;
mod unix_listener;

mod read_ahead;

mod relay;
mod stream;

// The running form of a plan.
mod jwt;

mod http_rules;
mod tls;

mod chain;
mod cluster;

// Connection handling.
mod clients;
mod connection;
mod listener;

mod reverse;

mod dialer;

mod logged_connection;
mod peer_servers;

mod http;

mod serve;

// Main loop.
mod tunnel_plan;

mod configuration;

mod run;

pub use authorizer::{Authority, PendingDecision, PlanOnlyAuthority};
pub use flows::is_out_of_files;
pub use handover::{Handover, SharedSocket, Stage};
pub use limits::Limits;
pub use run::{MAX_RETIREMENT, Proxy};
pub use stats::{CounterSnapshot, Counters, Status};
