//! Workloads of the soak test. Each workload repeats one kind of operation on a separate set of
//! names and has its own random number generator.

mod bad_clients;
mod catalog;
mod dns_queries;
mod entries;
mod keys;
mod peerings;
mod readers;
mod services;

pub(super) use bad_clients::BadClient;
pub(super) use catalog::CatalogWorkload;
pub(super) use dns_queries::DnsWorkload;
pub(super) use entries::ConfigEntryWorkload;
pub(super) use keys::KvWorkload;
pub(super) use peerings::PeeringWorkload;
pub(super) use readers::BlockingQueryWorkload;
pub(super) use services::ServiceWorkload;

use std::time::Duration;

use super::stop::StopSignal;
use super::tally::{Counter, Tally};

/// Shared state passed to each workload step.
#[derive(Debug, Clone, Copy)]
pub(super) struct StepContext<'a> {
    pub(super) stop: &'a StopSignal,
    pub(super) tally: &'a Tally,
}

impl StepContext<'_> {
    /// Increments the counter for a completed operation.
    pub(super) fn count(&self, counter: Counter) {
        self.tally.increment(counter);
    }

    /// Increments the write counter if `outcome` is `Ok`. Returns `outcome` unchanged.
    pub(super) fn count_write(&self, outcome: Result<(), String>) -> Result<(), String> {
        outcome.inspect(|()| self.count(Counter::Write))
    }
}

/// A workload: one kind of operation that a worker thread performs repeatedly.
pub(super) trait Workload: Send {
    fn name(&self) -> &'static str;

    /// Returns the pause between steps.
    fn interval(&self) -> Duration;

    /// Performs one operation. Errors are counted and do not stop the worker.
    fn step(&mut self, context: StepContext<'_>) -> Result<(), String>;

    /// Removes everything this workload may have created.
    fn clean_up(&mut self) -> Result<(), String> {
        Ok(())
    }
}
