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

pub use run::{Failure, Outcome, Running, Settings, run};

/// The pages of `cargo xtask demo --keep`: the walkthrough, then more services and steady calls.
pub const PAGES_WITH_TRAFFIC: [&str; 3] =
    ["docs/start/walkthrough.md", "tests/data/pages/shop.md", STEADY_CALLS_PAGE];

/// The page that repeats the last call of either walkthrough.
pub const STEADY_CALLS_PAGE: &str = "tests/data/pages/steady-calls.md";
