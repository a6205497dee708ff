//! Rejects bare `tokio::spawn` in production code, so that every task is joined.

use super::Finding;
use super::files::SourceFile;
use super::mask::{line_of, mask, without_tests};

/// Files that may call `tokio::spawn`, as pairs of path and reason.
const ALLOWED: &[(&str, &str)] = &[
    ("crates/shell/raft/src/rt.rs", "the runtime wrapper; callers keep the handle or a task set"),
    ("crates/shell/cli/src/client/request.rs", "a command's own runtime ends with the command"),
];

pub(super) fn check(files: &[SourceFile]) -> Vec<Finding> {
    let mut findings = Vec::new();
    for file in files.iter().filter(|f| f.is_production_code()) {
        let code = without_tests(&mask(&file.text));
        if ALLOWED.iter().any(|(path, _)| *path == file.path) {
            continue;
        }
        for (offset, _) in code.match_indices("tokio::spawn(") {
            let location = format!("{}:{}", file.path, line_of(&code, offset));
            findings.push(Finding::new(
                location,
                "bare tokio::spawn: use a task set that is joined, or `raft::rt`",
            ));
        }
    }
    findings
}

#[cfg(test)]
mod tests {
    use super::*;

    fn count_findings(path: &str, text: &str) -> usize {
        check(&[SourceFile::new(path, text)]).len()
    }

    #[test]
    fn a_bare_spawn_is_found_in_product_code_only() {
        let spawn = "fn f() { tokio::spawn(async {}); }";
        assert_eq!(count_findings("crates/shell/agent/src/a.rs", spawn), 1);
        assert_eq!(count_findings("crates/shell/agent/src/a/tests.rs", spawn), 0);
        assert_eq!(
            count_findings(
                "crates/shell/agent/src/a.rs",
                &format!("#[cfg(test)]\nmod tests {{ {spawn} }}")
            ),
            0
        );
        assert_eq!(count_findings(ALLOWED[0].0, spawn), 0);
    }
}
