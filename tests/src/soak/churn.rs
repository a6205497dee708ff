//! Soak workloads. Each repeats one kind of operation on its own set of names, driven by its own
//! random generator.

mod catalog;
mod entries;
mod keys;
mod peerings;
mod questions;
mod readers;
mod services;
mod strangers;

pub(super) use catalog::Catalog;
pub(super) use entries::Entries;
pub(super) use keys::Keys;
pub(super) use peerings::Peerings;
pub(super) use questions::Questions;
pub(super) use readers::Reader;
pub(super) use services::Services;
pub(super) use strangers::Stranger;

use std::time::Duration;

use super::stop::Stop;
use super::tally::{Count, Tally};

/// Shared state passed to each workload step.
#[derive(Debug, Clone, Copy)]
pub(super) struct Turn<'a> {
    pub(super) stop: &'a Stop,
    pub(super) tally: &'a Tally,
}

impl Turn<'_> {
    /// Increments the counter for a completed operation.
    pub(super) fn count(&self, what: Count) {
        self.tally.add(what);
    }

    /// Counts `outcome` as a write if it succeeded, and returns it.
    pub(super) fn written(&self, outcome: Result<(), String>) -> Result<(), String> {
        outcome.inspect(|()| self.count(Count::Write))
    }
}

/// A kind of load that a worker generates.
pub(super) trait Work: Send {
    /// Returns the name under which errors are reported.
    fn name(&self) -> &'static str;

    /// Returns the pause between steps.
    fn rest(&self) -> Duration;

    /// Performs one operation. Errors are counted and do not stop the worker.
    fn step(&mut self, turn: Turn<'_>) -> Result<(), String>;

    /// Removes everything this workload may have created.
    fn clear(&mut self) -> Result<(), String> {
        Ok(())
    }
}
