//! Why a regular expression cannot be used.

use super::{MAX_DEPTH, TooCostly};

/// What is wrong with a pattern.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PatternError {
    /// It is not valid in Go.
    #[error("{0}")]
    Syntax(&'static str),
    /// It nests too deeply.
    #[error("groups and repetitions nest deeper than {MAX_DEPTH} levels")]
    TooDeep,
    /// It needs too much memory, alone or with the other patterns of its request.
    #[error(
        "the compiled patterns exceed the size limit; use fewer or smaller repetitions and Unicode classes"
    )]
    TooLarge,
    /// Matching it against a given text is too much work.
    #[error(transparent)]
    TooCostly(#[from] TooCostly),
}
