//! docs/start/walkthrough.md as a program: its commands are run as they stand there, and print what
//! it shows.
//!
//! Read in this order: `page` takes the document apart, `names` draws this run's names and ports,
//! `shell` runs one command, `expectation` and `shown` judge its output, `run` does it all.

mod expectation;
mod json_path;
mod names;
mod page;
mod run;
mod shell;
mod shown;

pub use run::{Outcome, Settings, Stop, run};
