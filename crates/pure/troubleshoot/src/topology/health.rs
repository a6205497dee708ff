//! The combined status of several health checks.

use std::sync::Arc;

use model::{CheckStatus, HealthCheck, StoredStatus};
use serde::{Deserialize, Serialize};

/// Aggregate health status, ordered from best to worst.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Health {
    /// No checks are registered. An instance without checks counts as healthy, as it does in DNS.
    Unchecked,
    Passing,
    Warning,
    Critical,
}

impl Health {
    /// Returns the name that Consul's UI uses for the status.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Unchecked => "empty",
            Self::Passing => "passing",
            Self::Warning => "warning",
            Self::Critical => "critical",
        }
    }

    /// Parses a check status. Unknown values count as critical.
    pub fn from_status(status: &StoredStatus) -> Self {
        match status.known() {
            Some(CheckStatus::Passing) => Self::Passing,
            Some(CheckStatus::Warning) => Self::Warning,
            _ => Self::Critical,
        }
    }

    /// Returns the worst status among `checks`.
    pub fn worst<'c>(checks: impl IntoIterator<Item = &'c Arc<HealthCheck>>) -> Self {
        checks
            .into_iter()
            .map(|check| Self::from_status(&check.status))
            .max()
            .unwrap_or(Self::Unchecked)
    }

    /// Returns `true` if the status is warning or critical.
    pub const fn is_failing(self) -> bool {
        matches!(self, Self::Warning | Self::Critical)
    }
}
