//! Executes docs/start/walkthrough.md: runs its commands as written and checks that they print what
//! it shows.
//!
//! `page` parses the document, `names` randomizes names and ports, `shell` runs a command,
//! `expectation` and `shown` check its output, and `run` drives the whole run.

mod expectation;
mod json_path;
mod names;
mod page;
mod run;
mod shell;
mod shown;

pub use run::{Failure, Outcome, Settings, run};
