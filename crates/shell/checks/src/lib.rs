//! Health check execution. Pure functions (`ttl`, `alias`, `thresholds`, `reap`) take the time as
//! an argument and determine the status. Probes (`http`, `tcp`, `grpc`, `script`, …) perform the
//! I/O, and [`Runners`] schedules them.
//!
//! Results are delivered to a [`Sink`].

mod outcome;
mod output;

mod alias;
mod reap;
mod thresholds;
mod ttl;

mod dial;
mod tls;

mod launcher;
mod program;
mod route;
mod url;

mod docker;
mod grpc;
mod h2ping;
mod http;
mod os_service;
mod script;
mod single_request;
mod tcp;
mod udp;

mod plan;

mod expose;
mod runners;

pub use self::http::HttpProbe;
pub use alias::alias_outcome;
pub use expose::exposable_path;
pub use launcher::{LAUNCHER_ARGV0, launch, raise_open_file_limit};
pub use outcome::Outcome;
pub use output::TailBuffer;
pub use output::{truncate_output, truncate_ttl_output};
pub use plan::output_limit;
pub use plan::{MIN_INTERVAL, Plan, Probe};
pub use program::{ProcessGroup, Program};
pub use reap::is_overdue;
pub use reap::{MIN_DEREGISTRATION_DELAY, deregistration_delay};
pub use runners::{Generation, Runners, Sink};
pub use single_request::OutboundRequest;
pub use thresholds::{Streak, Thresholds};
pub use tls::AgentTls;
pub use ttl::TtlClock;
pub use url::COMPONENT_ENCODE_SET;

#[cfg(test)]
mod test_tls;
