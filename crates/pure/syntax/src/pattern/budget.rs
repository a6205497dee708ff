//! Step budgets that bound the work done on untrusted input.

/// A work budget, counted in steps.
///
/// A step is the work of processing one input byte in one automaton state, or an equivalent amount,
/// and takes at most tens of nanoseconds. Counting steps instead of time gives the same result on
/// every machine.
#[derive(Clone, Copy, Debug)]
pub struct Budget {
    limit: u64,
    remaining: u64,
}

/// Error returned when work would exceed a [`Budget`]. Holds the budget's limit, in steps.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("matching takes more than {0} steps; use fewer or simpler patterns, or shorter values")]
pub struct BudgetExceeded(pub u64);

impl Budget {
    pub const fn new(limit: u64) -> Self {
        Self { limit, remaining: limit }
    }

    /// Returns the number of unspent steps.
    pub const fn remaining(&self) -> u64 {
        self.remaining
    }

    /// Deducts `steps` from the budget. Call this method before doing the work.
    ///
    /// # Errors
    /// Fails if fewer steps remain. The caller must then skip the work.
    pub fn spend(&mut self, steps: u64) -> Result<(), BudgetExceeded> {
        self.remaining = self.remaining.checked_sub(steps).ok_or(BudgetExceeded(self.limit))?;
        Ok(())
    }
}
