//! A bound on the work that untrusted input can cause.

/// A work budget, in steps. A step is one pattern state at one input byte, or comparable work: at
/// most tens of nanoseconds. Counting steps instead of time gives the same result on every machine.
#[derive(Clone, Copy, Debug)]
pub struct Budget {
    limit: u64,
    remaining: u64,
}

/// The work would exceed a [`Budget`] of this many steps.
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

    /// Charges work that is about to be done.
    ///
    /// # Errors
    /// Fails if the budget is insufficient, in which case the work must be skipped.
    pub fn spend(&mut self, steps: u64) -> Result<(), BudgetExceeded> {
        self.remaining = self.remaining.checked_sub(steps).ok_or(BudgetExceeded(self.limit))?;
        Ok(())
    }
}
