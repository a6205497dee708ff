//! The commands of the `consul` binary except `agent`: flag parsing, the HTTP client, and output.
//!
//! A command lives in `src/commands/<group>/<verb>.rs` and returns a [`report::Report`], which only
//! `report.rs` prints.

mod client;
mod commands;
mod completion;
mod config_files;
mod environment;
mod flags;
mod help;
mod input;
mod manual;
mod output;
mod reference;
mod registry;
mod run;
mod subcommand;
mod system;
mod unknown;

// Public for the fuzz targets, which parse command lines with it.
pub mod goflag;
pub mod report;

pub use commands::lock::{SUPERVISOR, supervise};
pub use environment::Environment;
pub use reference::reference;
pub use run::{commands, run, run_in};
