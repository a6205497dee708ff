//! Turns the calls that a proxy observes into its recent traffic.
//!
//! The plan names the flow of each call ([`Plan::flow`](crate::plan::Plan::flow)). Calls of one
//! flow are summed in a [`Batch`], and the agent adds the batches to the proxy's [`Window`].
//! [`Baseline`], [`BodyKind`] and [`Dialogue`] decide for both proxies whether a call is stalled.

mod batch;
mod dialogue;
mod failures;
mod flow;
mod histogram;
mod history;
mod slowdown;
mod stall;
mod window;

pub use batch::{Batch, Report, is_wait, response_failure};
pub use dialogue::Dialogue;
pub use flow::{PROBE_USER_AGENT, caller};
pub use histogram::Histogram;
pub use history::{Histories, Observation, PairUse, RecentPairs, Survey};
pub use stall::{Baseline, BodyKind, MIN_WAIT, PROMPT_TIME, STALL_TIME};
pub use window::Window;
