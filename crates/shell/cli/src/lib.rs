//! The commands of the `consul` binary except `agent`: flag parsing, the HTTP client, and output.
//!
//! [`run()`] looks the command up in the registry, binds its Go-style flags, and runs it on a
//! single-threaded runtime. A command lives in `src/commands/<group>/<verb>.rs` and returns a
//! [`report::Report`] or a [`report::Failure`], which only [`report::Console`] prints. Variables,
//! standard streams and the working directory come from an [`Environment`], so tests can run
//! commands in-process.
//!
//! Help pages, shell completion, the man page and the CLI reference are all generated from the
//! registry. Output, error messages and exit codes match Consul's, because scripts depend on them.

mod client;
mod commands;
mod completion;
mod config_files;
mod environment;
mod flags;
mod help;
mod host;
mod input;
mod manual;
mod outcome;
mod output;
mod reference;
mod registry;
mod run;
mod subcommand;
mod system;
mod unknown;

// `goflag` is public so that the fuzz targets can parse command lines with it.
pub mod goflag;
pub mod report;

pub use commands::lock::{SUPERVISOR_ARGV0, supervise};
pub use environment::Environment;
pub use host::{CHILD_ARGV0, exec_child};
pub use reference::reference;
pub use run::{command_paths, run, run_in};
