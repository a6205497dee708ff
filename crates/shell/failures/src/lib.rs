//! The lasting failures of an agent, which `consul doctor` reports.
//!
//! A component calls [`raise!`] with a [`Failure`] when it fails, and [`Failure::clear`] when it
//! works again. Both emit `tracing` events, so that no component needs a handle. The agent reads
//! each event's [`Signal`], and keeps the result in a [`FailureRecord`].
//!
//! The log is only the fallback: any other warning or error is [`Failure::Repeated`] while it keeps
//! repeating, unless it is a [`notice!`]. Neither the module nor the wording of an event decides
//! its kind.
//!
//! A component that waits to retry also waits for [`retry_requested`], so that a diagnosis does not
//! report a failure whose cause has been repaired.

mod failure;
mod record;
mod retry;
mod signal;

pub use failure::Failure;
pub use record::FailureRecord;
pub use retry::{request_retry, retry_requested, sleep_until_retry};
pub use signal::{CLEARED, Signal, encode};
