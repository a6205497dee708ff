//! Version and build information. Clients use the reported Consul version to detect server
//! capabilities.

use std::sync::OnceLock;

/// The Consul version reported to clients.
pub const COMPATIBLE_VERSION: &str = "1.22.0";

/// The commit that a binary was built from. Its date is the commit's, so builds are reproducible.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Build {
    /// Abbreviated commit hash.
    pub revision: &'static str,
    /// RFC 3339, in UTC.
    pub date: &'static str,
}

static BUILD: OnceLock<Build> = OnceLock::new();

impl Build {
    /// Consul's defaults for a build without version control information.
    pub const UNKNOWN: Self = Self { revision: "", date: "1970-01-01T00:00:01Z" };

    /// Sets the process-wide value; called by `main`. The commit is compiled into the binary crate
    /// only, so that a new commit rebuilds no library.
    pub fn install(self) {
        BUILD.get_or_init(|| self);
    }

    /// Returns the installed value, or [`Self::UNKNOWN`].
    pub fn current() -> Self {
        BUILD.get().copied().unwrap_or(Self::UNKNOWN)
    }
}
