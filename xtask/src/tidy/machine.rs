//! Rejects machine-specific paths and package registry hosts in tracked files.

use super::Finding;
use super::files::SourceFile;

// The patterns are split with `concat!` so that this file does not match them.
const MACHINE_PATH_PREFIXES: [&str; 4] =
    [concat!("/wo", "rk/"), concat!("/ro", "ot/"), concat!("/ho", "me/"), concat!("/Us", "ers/")];
const REGISTRY_HOSTS: [&str; 7] = [
    concat!("crates", ".io/api"),
    concat!("static.", "crates.io"),
    concat!("index.", "crates.io"),
    concat!("pypi", ".org"),
    concat!("registry.", "npmjs"),
    concat!("proxy.", "golang"),
    concat!("deb.", "debian.org"),
];

pub(super) fn check(files: &[SourceFile]) -> Vec<Finding> {
    let mut findings = Vec::new();
    // Cargo generates the lock file and records the registry's URL in it.
    for file in files.iter().filter(|f| f.path != "Cargo.lock") {
        for (number, line) in file.text.lines().enumerate() {
            let location = || format!("{}:{}", file.path, number + 1);
            if let Some(path) =
                MACHINE_PATH_PREFIXES.iter().find(|path| contains_absolute_path(line, path))
            {
                findings.push(Finding::new(
                    location(),
                    format!("contains a machine-specific path ({path}…)"),
                ));
            }
            if let Some(host) = REGISTRY_HOSTS.iter().find(|host| line.contains(**host)) {
                findings
                    .push(Finding::new(location(), format!("names a package registry ({host})")));
            }
        }
    }
    findings
}

/// Returns `true` if `line` contains `path` at the start of an absolute path, rather than in the
/// middle of a longer path.
fn contains_absolute_path(line: &str, path: &str) -> bool {
    let inside = |c: char| c.is_alphanumeric() || "_-.}~*/".contains(c);
    line.match_indices(path).any(|(offset, _)| !line[..offset].ends_with(inside))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn count_findings(path: &str, text: &str) -> usize {
        check(&[SourceFile::new(path, text)]).len()
    }

    #[test]
    fn reports_machine_specific_paths() {
        for path in MACHINE_PATH_PREFIXES {
            assert_eq!(count_findings("docs/a.md", &format!("see {path}someone/x")), 1, "{path}");
            assert_eq!(
                count_findings("docs/a.md", &format!("see `crates/pki{path}tests.rs`")),
                0,
                "{path}"
            );
        }
    }

    #[test]
    fn registry_hosts_are_found_outside_the_lock_file() {
        for host in REGISTRY_HOSTS {
            assert_eq!(count_findings("docs/a.md", &format!("https://{host}/x")), 1, "{host}");
            assert_eq!(count_findings("Cargo.lock", &format!("https://{host}/x")), 0, "{host}");
        }
    }
}
