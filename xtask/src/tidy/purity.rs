//! Checks that no pure crate depends on an async runtime, a network library or a source of
//! randomness.

use std::path::Path;
use std::process::Command;

use super::Finding;
use super::files::SourceFile;
use super::layers::pure_packages;

/// Packages that no pure crate may link, directly or transitively.
const BANNED: [&str; 8] =
    ["tokio", "hyper", "tonic", "rcgen", "aws-lc-rs", "aws-lc-sys", "rand", "getrandom"];

/// Exemptions that allow a pure crate to link a banned package: (crate, package, reason).
const EXEMPT: &[(&str, &str, &str)] = &[
    ("dns", "rand", "hickory-proto links it for message IDs, which dns never generates"),
    ("dns", "getrandom", "a dependency of rand"),
];

pub(super) fn check(root: &Path, files: &[SourceFile]) -> Result<Vec<Finding>, String> {
    let mut findings = Vec::new();
    for package in pure_packages(files) {
        findings.extend(check_tree(package, &cargo_tree(root, package)?, EXEMPT));
    }
    Ok(findings)
}

/// Returns the names and versions of all packages that `package` links, one per line.
fn cargo_tree(root: &Path, package: &str) -> Result<String, String> {
    let cargo = std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into());
    let output = Command::new(cargo)
        .args(["tree", "--edges", "normal", "--prefix", "none", "--package", package])
        .current_dir(root)
        .output()
        .map_err(|e| format!("tidy: cannot start cargo: {e}"))?;
    if output.status.success() {
        Ok(String::from_utf8_lossy(&output.stdout).into_owned())
    } else {
        let stderr = String::from_utf8_lossy(&output.stderr);
        Err(format!("tidy: cargo tree --package {package}: {}", stderr.trim()))
    }
}

fn check_tree(package: &str, tree: &str, exempt: &[(&str, &str, &str)]) -> Vec<Finding> {
    let linked: Vec<&str> = tree.lines().filter_map(|line| line.split(' ').next()).collect();
    let mut findings = Vec::new();
    for banned in BANNED {
        let allowed = exempt.iter().any(|(krate, name, _)| (*krate, *name) == (package, banned));
        match (linked.contains(&banned), allowed) {
            (true, false) => {
                findings.push(Finding::new(package, format!("is pure and may not link {banned}")))
            }
            (false, true) => findings
                .push(Finding::new(package, format!("remove the unused exemption for {banned}"))),
            _ => {}
        }
    }
    findings
}

#[cfg(test)]
mod tests {
    use super::*;

    const SAMPLE_CARGO_TREE: &str =
        "model v0.1.0\nserde v1.0.0\ntokio v1.54.0\ntokio-macros v2.0.0 (proc-macro)\n";

    #[test]
    fn reports_runtime_dependency_of_pure_crate() {
        let findings = check_tree("model", SAMPLE_CARGO_TREE, &[]);
        assert_eq!(findings.len(), 1);
        assert!(findings[0].text.contains("tokio"));
    }

    #[test]
    fn exemption_is_per_package_and_must_be_used() {
        assert_eq!(check_tree("model", SAMPLE_CARGO_TREE, &[("model", "tokio", "x")]), []);
        assert_eq!(check_tree("model", SAMPLE_CARGO_TREE, &[("state", "tokio", "x")]).len(), 1);
        assert_eq!(check_tree("model", "model v0.1.0\n", &[("model", "tokio", "x")]).len(), 1);
    }
}
