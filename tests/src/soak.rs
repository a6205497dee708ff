//! Soak test: runs two peered clusters under an hour of churn and checks for leaks.
//!
//! The run passes if memory does not grow, no tasks or file descriptors are leaked, and both
//! clusters converge to the same data.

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
