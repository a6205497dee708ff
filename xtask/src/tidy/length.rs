//! Limits file length: a median of 150 lines, 350 at the 90th percentile, and 600 at most.

use std::fmt;

use super::Finding;
use super::files::SourceFile;

const MAX_MEDIAN_LINES: usize = 150;
const MAX_P90_LINES: usize = 350;
const MAX_LINES: usize = 600;

/// Files that may exceed `MAX_LINES`, as pairs of path and reason.
pub(super) const ALLOWED: &[(&str, &str)] = &[];

/// Line count statistics of the production source files.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Summary {
    median: usize,
    p90: usize,
    max: usize,
}

impl Summary {
    pub(super) fn from_files(files: &[SourceFile]) -> Self {
        let product = files.iter().filter(|f| f.is_production_code());
        let mut lengths: Vec<usize> = product.map(|f| f.text.lines().count()).collect();
        lengths.sort_unstable();
        Self {
            median: percentile(&lengths, 50),
            p90: percentile(&lengths, 90),
            max: lengths.last().copied().unwrap_or(0),
        }
    }
}

impl fmt::Display for Summary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { median, p90, max } = self;
        write!(f, "product code: median {median} lines, p90 {p90}, longest {max}")
    }
}

/// Returns the nearest-rank percentile of the sorted values, or 0 if there are none.
pub(super) fn percentile(sorted: &[usize], percent: usize) -> usize {
    let rank = (sorted.len() * percent).div_ceil(100).max(1) - 1;
    sorted.get(rank).copied().unwrap_or(0)
}

pub(super) fn check(files: &[SourceFile], allowed: &[(&str, &str)]) -> Vec<Finding> {
    let mut findings = Vec::new();
    for file in files.iter().filter(|f| f.is_rust()) {
        let lines = file.text.lines().count();
        let exempt = allowed.iter().any(|(path, _)| *path == file.path);
        if lines > MAX_LINES && !exempt {
            findings.push(Finding::new(
                &file.path,
                format!(
                    "{lines} lines, the maximum is {MAX_LINES}: extract a type or move a table"
                ),
            ));
        }
    }
    for (path, _) in allowed {
        let long = |f: &SourceFile| f.path == *path && f.text.lines().count() > MAX_LINES;
        if !files.iter().any(long) {
            findings
                .push(Finding::new(*path, "remove the unused exemption from the file length rule"));
        }
    }
    let summary = Summary::from_files(files);
    if summary.median > MAX_MEDIAN_LINES || summary.p90 > MAX_P90_LINES {
        findings.push(Finding::new(
            "crates",
            format!("{summary}; the targets are {MAX_MEDIAN_LINES} and {MAX_P90_LINES}"),
        ));
    }
    findings
}

#[cfg(test)]
mod tests {
    use super::*;

    fn file(path: &str, lines: usize) -> SourceFile {
        SourceFile::new(path, &"x\n".repeat(lines))
    }

    #[test]
    fn reports_overlong_file_unless_allowed() {
        let short = (0..20).map(|n| file(&format!("crates/pure/a/src/f{n}.rs"), 10));
        let mut files: Vec<SourceFile> = short.collect();
        files.push(file("crates/pure/a/src/long.rs", 601));
        assert_eq!(check(&files, &[]).len(), 1);
        assert_eq!(check(&files, &[("crates/pure/a/src/long.rs", "a flat table")]), []);
    }

    #[test]
    fn reports_unused_exemption() {
        let files = [file("crates/pure/a/src/lib.rs", 10)];
        let findings = check(&files, &[("crates/pure/a/src/lib.rs", "was long once")]);
        assert_eq!(findings.len(), 1);
    }

    #[test]
    fn the_median_counts_product_code_only() {
        let product = file("crates/pure/a/src/lib.rs", 151);
        let tests = [file("crates/pure/a/src/tests.rs", 400), file("tests/src/lib.rs", 400)];
        assert_eq!(check(&tests, &[]), []);
        let [one, two] = tests;
        assert_eq!(check(&[product, one, two], &[]).len(), 1);
    }

    #[test]
    fn percentiles_are_by_rank() {
        let sorted: Vec<usize> = (1..=100).collect();
        assert_eq!((percentile(&sorted, 50), percentile(&sorted, 99)), (50, 99));
        assert_eq!(percentile(&[7], 90), 7);
        assert_eq!(percentile(&[], 50), 0);
    }
}
