//! Envoy's reports of its calls. `docs/internals/envoy-reports.md` explains the design.
//!
//! Each filter chain has three OpenTelemetry access logs: of all calls, of those that may have
//! failed, and of those that are still open. Their configuration is constant, because a change
//! would drain connections. All that varies is in [`Reporting`]: the key and the address are in the
//! cluster of each log, and the sampling is in the routes. A [`Decoder`] turns reports into
//! batches, and a [`Sampler`] adapts the sampling to them.

mod decoder;
pub(crate) mod dependency;
pub(crate) mod entry;
mod open_calls;
mod reporting;
mod sampling;

pub use decoder::{Decoded, Decoder};
pub use reporting::{
    AGENT_CLUSTER, CHECK_PATH, EXPORT_PATH, KEY_HEADER, OPEN_CALLS_CLUSTER, Reporting, Target,
};
pub use sampling::{HostId, Log, Sampler, Sampling};
