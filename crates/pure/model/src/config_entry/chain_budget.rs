//! A budget for the discovery chain compilation needed to validate one write. It exists because
//! validation blocks other writes.
//!
//! The limits determine which writes are rejected, so changing them requires a new apply version of
//! the state machine.

use std::cell::Cell;

use super::validation::{InvalidEntry, reject};

/// Maximum size of a chain that is exempt from the budget, so that any number of ordinary chains
/// may reference a service. A chain's size is its total number of services, failover targets,
/// redirects and nested splits.
const FREE_CHAIN_SIZE: usize = 200;

/// Budget for one write. Each compiled chain is charged for its size in excess of
/// `FREE_CHAIN_SIZE`. The budget suffices to compile a maximum-size chain several times.
const MAX_EXCESS_SIZE: usize = 60_000;

/// A work budget that tracks the cost of the large chains compiled so far.
#[derive(Debug, Default)]
pub struct ChainBudget(Cell<usize>);

impl ChainBudget {
    /// Returns an error if the budget is exceeded. The caller must not compile further chains in
    /// that case.
    pub fn check(&self) -> Result<(), InvalidEntry> {
        if self.0.get() <= MAX_EXCESS_SIZE {
            return Ok(());
        }
        reject(format!(
            "this change affects too many large discovery chains: their combined size exceeds {MAX_EXCESS_SIZE} services, failover targets, redirects and nested splits (excluding the first {FREE_CHAIN_SIZE} per chain); simplify or delete the routers, splitters and resolvers that reference this service first"
        ))
    }

    pub(crate) fn charge(&self, size: usize) {
        self.0.set(self.0.get().saturating_add(size.saturating_sub(FREE_CHAIN_SIZE)));
    }
}
