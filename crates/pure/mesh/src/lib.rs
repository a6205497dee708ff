//! Service mesh logic: proxy configuration and intention-based authorization, without I/O, keys or
//! clocks.
//!
//! [`plan`] computes a [`Plan`], the complete configuration of one proxy, from the state store. It
//! reads only through the store's reader, so a plan supports blocking queries and shared watches
//! like any other read. Plans are sent to proxies as JSON.
//!
//! ```text
//! query ──► plan(reader) ──► Plan ─┬─ inbound: listener, application, rules   ──► authorize
//!                                  ├─ upstreams: local listener, endpoints    ──► choose
//!                                  └─ trust: local and peer CA roots
//! ```
//!
//! [`authorize`] is the single implementation of intention matching. It serves the proxies, the
//! HTTP endpoints `agent/connect/authorize` and `intentions/check`, and `consul intention explain`.
//! The cases in `tests/data/calls.json` apply to all of them.

// Identities and trust.
pub mod identity;
mod trust;

// Authorization.
mod rule;

mod authorize;

// Proxy configuration.
mod sidecar;

mod old_plan;
pub mod plan;
pub mod request;

mod inbound;
pub mod planner;
pub mod released;

pub mod builtin;
mod choose;
mod read;

// Authorization for the API and the CLI.
mod callers;

pub use authorize::{Decision, DefaultPolicy, authorize, decide};
pub use callers::{CallersQuery, InboundPolicy};
pub use choose::{choose, choose_by_hash};
pub use inbound::{rules_for, trust_for};
pub use old_plan::{Endpoint, EndpointGroup, Inbound, Plan, Upstream, UpstreamError};
pub use read::{PlanError, PlanQuery, ProxyRef, plan};
pub use rule::{Rule, rules};
pub use sidecar::{
    ApplicationAddress, BindAddress, HostPort, ServiceAccess, Sidecar, UpstreamSpec,
};
pub use trust::{IdentityError, Trust};
