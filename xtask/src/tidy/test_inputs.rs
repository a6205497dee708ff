//! Rejects paths into the repository that the test runner cannot see. A test that used one would be
//! skipped after a change to that file.

use super::Finding;
use super::files::SourceFile;
use super::mask::line_of;

// Split with `concat!` so that this file does not match it.
const VARIABLE: &str = concat!("\"CARGO_MANIFEST", "_DIR\"");
const ALLOWED: [&str; 2] = ["tests/project/src/lib.rs", "xtask/src/gate/runner.rs"];

pub(super) fn check(files: &[SourceFile]) -> Vec<Finding> {
    let mut findings = Vec::new();
    for file in files.iter().filter(|file| file.is_rust() && !ALLOWED.contains(&&*file.path)) {
        for (offset, _) in file.text.match_indices(VARIABLE) {
            findings.push(Finding::new(
                format!("{}:{}", file.path, line_of(&file.text, offset)),
                "use project::path, so that the test runs again when the file changes",
            ));
        }
    }
    findings
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_project_crate_may_locate_the_repository() {
        let text = format!("env!({VARIABLE})");
        assert_eq!(check(&[SourceFile::new("crates/a/tests/it.rs", &text)]).len(), 1);
        assert_eq!(check(&[SourceFile::new(ALLOWED[0], &text)]), []);
    }
}
