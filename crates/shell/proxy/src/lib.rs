//! The built-in sidecar: it listens beside a service, lets in who may call it, and calls others for
//! it. Bytes pass through it as they are.
//!
//! It knows no HTTP API and makes no certificate. Whoever runs it gives it
//!
//! * [`Settings`] in a [`tokio::sync::watch`] channel: the plan ([`mesh::plan`]) and the service's
//!   certificate with its key ([`pki::ServiceIdentity`]). Send new ones when either changes:
//!   listeners follow, connections stay. The last settings hold when the sender is gone.
//! * an [`Authority`], which is asked about each caller; the plan decides when there is no answer.
//! * optionally a flag that suspends it ([`Proxy::suspended_while`]).
//! * a token that ends it.
//!
//! ```no_run
//! # async fn run(first: proxy::Settings) {
//! let (settings, receiver) = tokio::sync::watch::channel(first);
//! let stop = tokio_util::sync::CancellationToken::new();
//! let proxy = proxy::Proxy::new(receiver, proxy::PlanAlone);
//! let counters = proxy.counters();
//! proxy.run(stop).await; // until `stop` is cancelled and the last connection has ended
//! println!("{:?}", counters.read());
//! # drop(settings); }
//! ```
#![warn(missing_docs)]

// What it is told.
mod authorizer;
mod limits;
mod settings;
mod suspension;

// What it tells.
mod counters;
mod log_throttle;

// Sockets and bytes.
mod buffer;
mod records;
mod socket;
mod unix_listener;

mod read_ahead;

mod relay;

// Connections.
mod clients;
mod connection;
mod listener;

mod inbound;

mod outbound;

// All of it.
mod run;

pub use authorizer::{Authority, PlanAlone};
pub use counters::{Counters, Figures};
pub use limits::Limits;
pub use run::Proxy;
pub use settings::Settings;
