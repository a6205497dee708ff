//! Release metadata: version, date and target platform.

use std::process::Command;

use product_tests::project::root;

use super::executable::Executable;

/// The Consul version that this release is compatible with, as `consul version` reports it.
pub(super) const COMPATIBLE_VERSION: &str = "1.22.0";

#[derive(Debug, Clone)]
pub(super) struct Release {
    pub(super) version: String,
    /// Modification time of every file in the archives, in Unix seconds. The build time is not
    /// used, so that the archives are reproducible.
    pub(super) date: u64,
    pub(super) executable: Executable,
}

impl Release {
    pub(super) fn from_binary(binary: &[u8]) -> Result<Self, String> {
        Ok(Self {
            version: env!("CARGO_PKG_VERSION").to_owned(),
            date: release_date()?,
            executable: Executable::read(binary)?,
        })
    }
}

/// Returns `SOURCE_DATE_EPOCH` if set, or else the time of the last commit.
fn release_date() -> Result<u64, String> {
    if let Ok(value) = std::env::var("SOURCE_DATE_EPOCH") {
        return value
            .parse()
            .map_err(|_| format!("SOURCE_DATE_EPOCH={value} is not a number of seconds"));
    }
    let git = Command::new("git")
        .args(["log", "-1", "--format=%ct"])
        .current_dir(root())
        .output()
        .map_err(|e| format!("cannot start git: {e}"))?;
    String::from_utf8_lossy(&git.stdout)
        .trim()
        .parse()
        .map_err(|_| "cannot get the time of the last commit; set SOURCE_DATE_EPOCH".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn compatible_version_matches_model() {
        assert_eq!(COMPATIBLE_VERSION, model::release::COMPATIBLE_VERSION);
    }
}
