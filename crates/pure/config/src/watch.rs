//! Watches: blocking queries that are repeated to report changes to a handler.
//!
//! The `watches` setting and the flags of `consul watch` are validated by the same rules.

mod definition;
mod error;
mod handler;
mod question;
mod seen;
mod zero_values;

pub use definition::Watch;
pub use error::WatchError;
pub use handler::{HttpHandler, WatchHandler};
pub use question::{Parameters, Question};
pub use seen::{Seen, pause};
