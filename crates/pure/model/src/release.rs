//! Version and build information. Clients use the reported Consul version to detect server
//! capabilities.

use std::sync::OnceLock;

/// The Consul version reported to clients.
pub const COMPATIBLE_VERSION: &str = "1.22.0";

/// The commit that a binary was built from. The date is the commit date rather than the build date,
/// so that builds are reproducible.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Build {
    /// Abbreviated commit hash.
    pub revision: &'static str,
    /// Commit date in RFC 3339 format, in UTC.
    pub date: &'static str,
}

static BUILD: OnceLock<Build> = OnceLock::new();

impl Build {
    /// Placeholder for builds without version control information. The values match Consul's
    /// defaults.
    pub const UNKNOWN: Self = Self { revision: "", date: "1970-01-01T00:00:01Z" };

    /// Sets the process-wide build information. Called from `main`: only the binary crate embeds
    /// the commit, so that a new commit does not rebuild the libraries.
    pub fn install(self) {
        BUILD.get_or_init(|| self);
    }

    /// Returns the build information set by [`Self::install`], or [`Self::UNKNOWN`] if none was
    /// set.
    pub fn current() -> Self {
        BUILD.get().copied().unwrap_or(Self::UNKNOWN)
    }
}
