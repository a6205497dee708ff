//! Watches: blocking queries that are repeated to report changes to a handler.
//!
//! The `watches` setting and the flags of `consul watch` are validated by the same rules.

mod change_tracker;
mod definition;
mod error;
mod handler;
mod query;
mod zero_values;

pub use change_tracker::{ChangeTracker, backoff};
pub use definition::Watch;
pub use error::WatchError;
pub use handler::{HttpHandler, WatchHandler};
pub use query::{Parameters, WatchQuery};
