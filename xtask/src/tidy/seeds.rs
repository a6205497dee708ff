//! Rejects property tests that choose their own seed, and so ignore the seed of the run.

use super::Finding;
use super::files::SourceFile;
use super::mask::{line_of, mask};

const FIXED_SEEDS: [&str; 3] = ["TestRunner::deterministic", "TestRng::", "RngSeed::Fixed"];

pub(super) fn check(files: &[SourceFile]) -> Vec<Finding> {
    let mut findings = Vec::new();
    for file in files.iter().filter(|file| file.uses_proptest()) {
        let code = mask(&file.text);
        for (offset, _) in FIXED_SEEDS.iter().flat_map(|call| code.match_indices(call)) {
            findings.push(Finding::new(
                format!("{}:{}", file.path, line_of(&code, offset)),
                "this ignores PROPTEST_RNG_SEED; use proptest's default configuration",
            ));
        }
    }
    findings
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reports_a_runner_with_its_own_seed() {
        for (runner, expected) in [("deterministic", 1), ("default", 0)] {
            let text = format!("fn f() {{ TestRunner::{runner}(); }}");
            assert_eq!(check(&[SourceFile::new("crates/a/src/b.rs", &text)]).len(), expected);
        }
    }
}
