//! The replacement of a Consul cluster's servers, as state machines without I/O
//! (docs/internals/migration.md).
//!
//! Each server describes itself with a [`State`]. [`progress`] derives the operator's next step
//! from the states of all servers, so the command that drives a migration stores nothing.

mod cutover;
pub mod pledge;
mod progress;
mod rollback;
pub mod seal;
mod status;

pub use cutover::{Action, ConsulServer, Cutover, Event, Observation, Voter};
pub use progress::{Phase, Progress, Step, harm, progress};
pub use rollback::RollbackStep;
pub use status::{PREPARE_PATH, STATUS_PATH, ServerStatus, Standby, State, Status};

/// Name of a symbolic link in the data directory to the configuration file that stops a single
/// Consul server's writes.
///
/// If the link's target is gone, Consul may have accepted writes that the import file lacks.
pub const FENCE_LINK: &str = "import.fence";
