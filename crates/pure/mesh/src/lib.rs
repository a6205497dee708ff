//! Who may call whom, through what: from the store to the plan that a proxy follows. No keys, no
//! clock.
//!
//! A server answers [`plan`] with a reader of the store, so that the plan is watched and shared as
//! a row is. It travels as JSON. What decides about a call is [`authorize`], for everybody who
//! asks: the proxies, the HTTP endpoints `agent/connect/authorize` and `intentions/check`, and
//! `consul intention explain`. The cases in `tests/data/calls.json` hold for all of them.
//!
//! ```text
//! Question ──► plan(reader) ──► Plan ─┬─ inbound: listener, application, rules   ──► authorize
//!                                     ├─ upstreams: local listener, callees      ──► choose
//!                                     └─ trust: our roots and those of peers
//! ```
#![warn(missing_docs)]

// Who is who.
pub mod identity;
mod trust;

// Who may call.
mod rule;

mod authorize;

// What a proxy does.
mod sidecar;

mod plan;

mod choose;
mod read;

// Who may call, without a proxy.
mod callers;

pub use authorize::{Decision, DefaultPolicy, authorize, decide};
pub use callers::{Callers, CallersQuery};
pub use choose::choose;
pub use plan::{Callee, Endpoint, Inbound, Obstacle, Plan, Upstream};
pub use read::{NoPlan, Question, Who, plan, rules_for, trust_for};
pub use rule::{Rule, rules};
pub use sidecar::{Application, Bind, Listen, Sidecar, Wanted};
pub use trust::{Stranger, Trust};
