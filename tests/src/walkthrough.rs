//! Executes docs/start/walkthrough.md: runs its commands as written and checks that they print the
//! documented output.
//!
//! `page` parses the document, `names` randomizes names and ports, `shell` runs a command,
//! `expectation` and `output_pattern` check its output, and `run` executes the steps in order.

mod expectation;
mod json_path;
mod names;
mod output_pattern;
mod page;
mod run;
mod shell;

pub use run::{Failure, Outcome, Settings, run};
