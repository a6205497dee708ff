//! The hops of a call. [`causes()`] orders those that need no dialing, for every report, and
//! `consul troubleshoot call` adds its probes.
//!
//! ```text
//! source ─► sidecar ─► upstream ─► route ─► peering ─► endpoints ─► dial ─► the destination's hops
//! ```
//!
//! Each module evaluates one hop. The agent gathers the facts and adds the findings to a [`Trail`],
//! which ends at the first broken hop. The path comes from the plan of the source's sidecar, so it
//! includes every redirect, split and failover that the proxy follows.
//!
//! The caller sees some faults only by their effect, such as an upstream without healthy instances.
//! Such a fault is a [`Verdict::Symptom`], whose cause is sought in the destination's hops.
//! Finally, [`evidence`] compares the trail with the calls that the proxies have observed.

mod causes;
mod crossing;
mod dead_end;
mod stored;
mod target;
mod trail;
mod vantage;

pub(crate) mod settings;
pub(crate) mod symptom;

pub mod dial;
pub mod dns;
pub mod endpoints;
pub mod evidence;
pub mod gateway;
pub mod listener;
pub mod lookup;
pub mod peering;
pub mod request;
pub mod route;
pub mod sidecar;
pub mod source;
pub mod upstream;

#[cfg(test)]
mod tests;

pub use causes::{PathFacts, causes, root_cause};
pub use crossing::Crossing;
pub use stored::StoredPaths;
pub(crate) use stored::source_faults;
pub use target::{Nearby, Target};
pub use trail::{CallReport, CallRequest, Stopped, Trail, Verdict, explain};
pub use vantage::Vantage;
