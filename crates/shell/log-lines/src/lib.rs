//! Log formatting compatible with Consul's, so that existing log tooling keeps working.
//!
//! A `tracing` event becomes a [`Line`], with its Rust module path mapped to Consul's logger name.
//! A line renders as text or JSON. [`OutputLayer`] is the layer that writes lines to stdout and log
//! files; the HTTP monitor endpoint streams the same lines.

mod journal;
mod line;
mod module;
mod syslog;

mod event;
mod output;

pub use event::line_from_event;
pub use journal::{is_journal, with_priority};
pub use line::Line;
pub use output::OutputLayer;
pub use syslog::Syslog;
