//! Soak test: runs two peered clusters under continuous changes (churn) for an hour and checks for
//! leaks.
//!
//! The run passes if memory usage stays within its growth limit, no tasks or file descriptors are
//! leaked, no acknowledged write is lost, and each cluster imports exactly what the other exports.

mod stop;
mod tally;

mod side;

mod churn;

mod worker_pool;

mod sample;

mod convergence;
mod settle;

mod minute;
mod report;

mod run;

pub use minute::MinuteStats;
pub use report::{FinalState, IdleUsage, Report};
pub use run::run;
pub use sample::Sample;
pub use side::Settings;
pub use stop::StopSignal;
pub use tally::Counts;
