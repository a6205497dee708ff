//! The health of endpoints as the built-in proxy sees it, and the choice of one for each call.
//!
//! A health check shows only what the endpoint's own host sees, so the proxy also judges by its
//! dials and requests:
//!
//! ```text
//!            late or reset dial           failed probe
//! Reachable ───────────────────► Suspect ──────────────► Ejected ◄── refused dial
//!     ▲                             │                       │
//!     └─────────────────────────────┴───────────────────────┘
//!                     successful probe or dial
//! ```
//!
//! A probe shows neither HTTP errors nor a wrong certificate. Those eject an endpoint until a trial
//! call succeeds.
//!
//! Each cluster has its own [`ClusterHealth`], because a gateway may forward one server name and
//! refuse another. [`Liveness`] judges one shared connection. All times are on the caller's clock.

mod outcome;
mod round_trip;

mod liveness;
mod policy;

mod endpoint;

mod cluster;

mod choice;

pub use choice::{Choice, Dial, Pick};
pub use cluster::{ClusterHealth, Effect, PROBE_INTERVAL};
pub use endpoint::DialEvent;
pub use liveness::Liveness;
pub use outcome::RequestOutcome;
pub use policy::Policy;

#[cfg(test)]
mod tests;
