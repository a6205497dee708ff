//! Checks the table in tests/inventory/fault.md. Every test of the fault suite must have a
//! row. Every row must cite existing tests, name the defense and the crate that implements it, and
//! describe the failure that the defense prevents.

use std::collections::BTreeSet;

use super::Finding;
use super::files::SourceFile;
use super::traps;

const DOCUMENT: &str = "tests/inventory/fault.md";
const FAULT_SUITE_DIR: &str = "tests/tests/hostile/";

pub(super) fn check(files: &[SourceFile]) -> Vec<Finding> {
    let Some(document) = files.iter().find(|f| f.path == DOCUMENT) else {
        return vec![Finding::new(DOCUMENT, "is missing")];
    };
    let (mut findings, mut named) = (Vec::new(), BTreeSet::new());
    for (number, line) in document.text.lines().enumerate() {
        let Some([tests, defence, failure]) = parse_row(line) else { continue };
        let mut finding =
            |text| findings.push(Finding::new(format!("{DOCUMENT}:{}", number + 1), text));
        if code_spans(tests).next().is_none() {
            finding("names no test".to_owned());
        }
        for test in code_spans(tests) {
            if traps::find_test_source(files, test).is_none() {
                finding(format!("names the test `{test}`, which does not exist"));
            }
            named.insert(test);
        }
        if defence.is_empty() || failure.is_empty() {
            finding(
                "lacks the defense, or a description of how the test fails without it".to_owned(),
            );
        }
        for name in cited_crates(defence) {
            let directory = format!("/{name}/src/");
            if !files.iter().any(|f| f.is_in("crates") && f.path.contains(&directory)) {
                finding(format!("names the crate `{name}`, which does not exist"));
            }
        }
    }
    for file in files.iter().filter(|f| f.path.starts_with(FAULT_SUITE_DIR) && f.is_rust()) {
        let module = file.path.rsplit('/').next().and_then(|name| name.strip_suffix(".rs"));
        for test in test_names(&file.text) {
            let name = format!("tests::{}::{test}", module.unwrap_or_default());
            if !named.contains(&*name) {
                findings
                    .push(Finding::new(&file.path, format!("{DOCUMENT} has no row for `{name}`")));
            }
        }
    }
    findings
}

/// Returns the test, defense and failure cells of a row, or `None` for headers and other lines.
fn parse_row(line: &str) -> Option<[&str; 3]> {
    let cells: Vec<&str> =
        line.trim().strip_prefix('|')?.strip_suffix('|')?.split(" | ").map(str::trim).collect();
    let [case, tests, defence, failure] = cells.as_slice() else { return None };
    let is_header = case.eq_ignore_ascii_case("case") || case.starts_with("---");
    (!is_header).then_some([*tests, *defence, *failure])
}

/// Yields the crate names in a row's defense cell. A crate name is a code span followed by a colon.
fn cited_crates(cell: &str) -> impl Iterator<Item = &str> {
    code_spans(cell).filter(move |name| cell.contains(&format!("`{name}`:")))
}

fn code_spans(cell: &str) -> impl Iterator<Item = &str> {
    cell.split('`').skip(1).step_by(2)
}

/// Returns the names of functions marked `#[test]` or `#[tokio::test…]`.
fn test_names(text: &str) -> Vec<&str> {
    let (mut names, mut is_test) = (Vec::new(), false);
    for line in text.lines().map(str::trim) {
        is_test |= line == "#[test]" || line.starts_with("#[tokio::test");
        let signature = line.trim_start_matches("async ").strip_prefix("fn ");
        if let Some((name, _)) = signature.filter(|_| is_test).and_then(|rest| rest.split_once('('))
        {
            names.push(name);
            is_test = false;
        }
    }
    names
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the findings for a table with this row and a fixed test suite.
    fn findings(row: &str) -> Vec<String> {
        let table = format!("| case | test | defence | says |\n| --- | --- | --- | --- |\n{row}\n");
        let suite = "#[test]\nfn it_is_refused() {\n}\n\nfn no_test() {\n}\n\n#[tokio::test(flavor = \"x\")]\nasync fn it_is_late() {\n}\n";
        let files = [
            SourceFile::new(DOCUMENT, &table),
            SourceFile::new("tests/tests/hostile/door.rs", suite),
            SourceFile::new("crates/shell/http/src/serve.rs", ""),
        ];
        check(&files).into_iter().map(|finding| finding.text).collect()
    }

    #[test]
    fn rows_with_all_their_cells_pass() {
        let row = "| x | `tests::door::it_is_refused`, `tests::door::it_is_late` | `http`: `accept` | \"200\" |";
        assert_eq!(findings(row), Vec::<String>::new());
    }

    #[test]
    fn reports_missing_rows_tests_and_cells() {
        for (row, words) in [
            ("", "no row for `tests::door::it_is_refused`"),
            (
                "| x | `tests::door::it_is_refused` | y | z |",
                "no row for `tests::door::it_is_late`",
            ),
            ("| x | by eye | y | z |", "names no test"),
            ("| x | `tests::door::lost` | y | z |", "`tests::door::lost`, which does not exist"),
            ("| x | `tests::door::it_is_late` | y |  |", "lacks the defense"),
            ("| x | `tests::door::it_is_late` | `lost`: `f` | z |", "the crate `lost`"),
        ] {
            assert!(findings(row).iter().any(|text| text.contains(words)), "{row}");
        }
    }
}
