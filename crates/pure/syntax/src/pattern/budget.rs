//! A bound on the work that untrusted input can cause.

/// Work that may still be done, in steps. A step is one state of a pattern at one byte of a text,
/// or comparable work: at most some tens of nanoseconds. Counting steps instead of time gives the
/// same result on every machine.
#[derive(Clone, Copy, Debug)]
pub struct Budget {
    limit: u64,
    left: u64,
}

/// The work would exceed a [`Budget`] of this many steps.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("matching takes more than {0} steps; use fewer or simpler patterns, or shorter values")]
pub struct TooCostly(pub u64);

impl Budget {
    /// A budget of `limit` steps.
    pub const fn new(limit: u64) -> Self {
        Self { limit, left: limit }
    }

    /// Steps that are not spent yet.
    pub const fn left(&self) -> u64 {
        self.left
    }

    /// Charges work that is about to be done.
    ///
    /// # Errors
    /// When fewer steps are left; the work must not be done then.
    pub fn spend(&mut self, steps: u64) -> Result<(), TooCostly> {
        self.left = self.left.checked_sub(steps).ok_or(TooCostly(self.limit))?;
        Ok(())
    }
}
