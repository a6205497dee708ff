//! A watch: a question that is asked again for as long as somebody wants to hear of changes. The
//! entries of `watches` and the flags of `consul watch` are read by the same rules.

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
