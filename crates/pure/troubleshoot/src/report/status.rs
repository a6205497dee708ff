//! The status of a finding.

use std::fmt;

use serde::{Deserialize, Serialize};

/// The outcome of a check.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Status {
    Ok,
    /// Working, but at risk or not as configured.
    Warning,
    Broken,
    /// Not checked. A status that only a later version knows is also read as this one.
    #[default]
    #[serde(other)]
    Unknown,
}

impl Status {
    /// Returns the more severe status. An unchecked part may be broken, so it outranks a warning.
    #[must_use]
    pub const fn worse(self, other: Self) -> Self {
        if other.severity() > self.severity() { other } else { self }
    }

    /// Returns a rank for sorting, from 0 for `Ok` to 3 for `Broken`.
    pub const fn severity(self) -> u8 {
        match self {
            Self::Ok => 0,
            Self::Warning => 1,
            Self::Unknown => 2,
            Self::Broken => 3,
        }
    }

    pub const fn exit_code(self) -> u8 {
        match self {
            Self::Ok | Self::Warning => 0,
            Self::Broken => 1,
            Self::Unknown => 3,
        }
    }
}

impl fmt::Display for Status {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::Ok => "OK",
            Self::Warning => "WARNING",
            Self::Broken => "BROKEN",
            Self::Unknown => "UNKNOWN",
        })
    }
}
