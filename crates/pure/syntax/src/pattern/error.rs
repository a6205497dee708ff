//! Regular expression errors.

use super::{BudgetExceeded, MAX_DEPTH};

/// An error compiling or matching a pattern.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PatternError {
    /// The pattern is not valid Go syntax.
    #[error("{0}")]
    Syntax(&'static str),
    #[error("groups and repetitions nest deeper than {MAX_DEPTH} levels")]
    TooDeep,
    /// The pattern exceeds the memory budget, alone or together with others in the request.
    #[error(
        "the compiled patterns exceed the size limit; use fewer or smaller repetitions and Unicode classes"
    )]
    TooLarge,
    /// Matching the given input would exceed the step budget.
    #[error(transparent)]
    TooCostly(#[from] BudgetExceeded),
}
