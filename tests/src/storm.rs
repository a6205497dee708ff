//! Crash-recovery test.
//!
//! Each round runs eight writers against one data directory, kills the agent with SIGKILL
//! mid-write, restarts it and checks its very first responses. They must reflect every write
//! acknowledged in any round.
//!
//! The peered variant runs two servers and kills them during a full sync. Each must eventually have
//! imported exactly what the other exports.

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
pub use peered::{DEFAULT_SERVICE_COUNT, PeeredStorm, run_peered};
pub use report::Report;
pub use run::{Settings, Storm, run};
pub use syncs::SyncStats;
pub use view::{View, collect_first_responses};
