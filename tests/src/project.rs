//! Locates the project root.

use std::path::PathBuf;

/// Returns the project root. Prefers the run-time `CARGO_MANIFEST_DIR`, since the checkout may have
/// moved after compilation.
pub fn root() -> PathBuf {
    let package = std::env::var_os("CARGO_MANIFEST_DIR").map(PathBuf::from);
    let package = package.unwrap_or_else(|| PathBuf::from(env!("CARGO_MANIFEST_DIR")));
    package.parent().map(PathBuf::from).unwrap_or(package)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn root_contains_workspace() {
        assert!(root().join("xtask/Cargo.toml").is_file(), "{}", root().display());
    }
}
