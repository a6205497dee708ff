//! The result of one check run.

use model::CheckStatus;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Outcome {
    pub status: CheckStatus,
    /// Human-readable check output.
    pub output: String,
}

impl Outcome {
    pub fn passing(output: impl Into<String>) -> Self {
        Self { status: CheckStatus::Passing, output: output.into() }
    }

    pub fn warning(output: impl Into<String>) -> Self {
        Self { status: CheckStatus::Warning, output: output.into() }
    }

    pub fn critical(output: impl Into<String>) -> Self {
        Self { status: CheckStatus::Critical, output: output.into() }
    }
}
