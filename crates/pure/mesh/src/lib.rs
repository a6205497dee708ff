//! Service mesh logic: proxy configuration and intention-based authorization, without I/O, keys or
//! clocks.
//!
//! [`planner`] computes a [`plan::Plan`], the configuration of one sidecar or gateway, from the
//! state store. It reads only through the store's reader, so plans and their endpoints support
//! blocking queries and shared watches like any other read.
//!
//! ```text
//! PlanQuery ──► Plan ─┬─ listeners: TLS, intentions, routes ──► authorize, request
//!                     ├─ clusters ──► EndpointsQuery ──► Endpoints ──► endpoint_health
//!                     └─ trust: local and peer CA roots
//! ```
//!
//! [`builtin`] lists the parts of a plan that need Envoy, and [`released`] projects a plan for the
//! built-in proxy of an earlier release. [`consul_agent`] has the queries from which Consul's own
//! agents configure their proxies.
//!
//! [`authorize`] is the single implementation of intention matching. It serves the proxies, the
//! HTTP endpoints `agent/connect/authorize` and `intentions/check`, and `consul intention explain`.
//! The cases in `tests/data/calls.json` apply to all of them.

// Identities and trust.
pub mod identity;
mod trust;

// Authorization.
pub mod jwt;
mod rule;

mod authorize;

// Proxy configuration.
mod sidecar;

pub mod plan;
pub mod request;

mod inbound;
pub mod planner;
pub mod released;

pub mod access_log;
pub mod builtin;
mod choose;
pub mod endpoint_health;
pub mod failover;
pub mod flow_control;
pub mod traffic;

// Authorization for the API and the CLI.
mod callers;
pub mod peer_access;

pub mod consul_agent;

pub use authorize::{Decision, DefaultPolicy, authorize, decide};
pub use callers::{CallersQuery, InboundPolicy};
pub use inbound::{rules_for, trust_for};
pub use rule::{Rule, rules};
pub use sidecar::{
    ApplicationAddress, BindAddress, HostPort, ServiceAccess, Sidecar, UpstreamSpec,
};
pub use trust::{IdentityError, Trust};
