//! Bounds the work of compiling many discovery chains for one write, during which other writes
//! wait. The numbers decide which writes are rejected, so changing them needs an apply version.

use std::cell::Cell;

use super::validation::{InvalidEntry, reject};

/// Chain size that is not charged, so that any number of ordinary chains may lead to a service.
/// Size is the number of services, failover targets, redirects and nested splits.
const FREE_SIZE: usize = 200;

/// Maximum total size in excess of `FREE_SIZE`. A write may compile one chain of the maximum size
/// several times.
const MAX_EXCESS: usize = 60_000;

/// Tracks the cost of the large chains compiled so far.
#[derive(Debug, Default)]
pub struct ChainBudget(Cell<usize>);

impl ChainBudget {
    /// Fails once the budget is exceeded and no further chain may be compiled.
    pub fn check(&self) -> Result<(), InvalidEntry> {
        if self.0.get() <= MAX_EXCESS {
            return Ok(());
        }
        reject(format!(
            "this change affects too many large discovery chains: beyond {FREE_SIZE} each, they have more than {MAX_EXCESS} services, failover targets, redirects and nested splits together; first simplify or delete the routers, splitters and resolvers that lead here"
        ))
    }

    pub(crate) fn charge(&self, size: usize) {
        self.0.set(self.0.get().saturating_add(size.saturating_sub(FREE_SIZE)));
    }
}
