//! Soak test: runs two peered clusters under an hour of churn and checks for leaks.
//!
//! The run passes if memory does not grow, no tasks or file descriptors are leaked, and both
//! clusters converge to the same data.

mod stop;
mod tally;

mod side;

mod churn;

mod crew;

mod sample;

mod equal;
mod settle;

mod minute;
mod report;

mod run;

pub use minute::Minute;
pub use report::{After, Report, Rest};
pub use run::run;
pub use sample::Sample;
pub use side::Settings;
pub use stop::Stop;
pub use tally::Counts;
