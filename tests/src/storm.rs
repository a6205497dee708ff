//! Crash-recovery test.
//!
//! Each round runs eight writers against one agent, kills the agent with SIGKILL mid-write, and
//! restarts it on the same data directory. The first responses after the restart must reflect every
//! write acknowledged in any round.
//!
//! The peered variant runs two servers and kills them during a full sync. Each server must
//! eventually import exactly what the other exports.

mod ledger;

mod value;
mod view;

mod write;
mod writer;

mod disk;
mod syncs;

mod report;

mod side;

mod pair;

mod peered;
mod run;

pub use ledger::{Content, Ledger, Loss, Table, find_losses};
pub use peered::{DEFAULT_SERVICE_COUNT, PeeredCrashTest, run_peered};
pub use report::Report;
pub use run::{CrashTest, Settings, run};
pub use syncs::SyncStats;
pub use view::{View, collect_first_responses};
