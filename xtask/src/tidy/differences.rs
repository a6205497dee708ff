//! Checks that every documented difference from Consul has a classification (one of `CLASSES`) and
//! cites an existing test.

use super::files::SourceFile;
use super::{Finding, links, traps};

const DOCUMENTS: [&str; 2] = ["docs/reference/differences.md", "tests/data/golden/differences.md"];
const WALKTHROUGH: &str = "docs/start/walkthrough.md";
const CLASSES: [&str; 4] = ["better", "stricter", "later:", "cannot matter:"];

pub(super) fn check(files: &[SourceFile]) -> Vec<Finding> {
    DOCUMENTS.iter().flat_map(|path| check_document(files, path)).collect()
}

fn check_document(files: &[SourceFile], path: &str) -> Vec<Finding> {
    let Some(document) = files.iter().find(|f| f.path == path) else {
        return vec![Finding::new(path, "is missing")];
    };
    let mut findings = Vec::new();
    for (number, line) in document.text.lines().enumerate() {
        let Some((class, test)) = parse_row(line) else { continue };
        let location = format!("{path}:{}", number + 1);
        if !CLASSES.iter().any(|known| class.starts_with(known)) {
            findings.push(Finding::new(
                &location,
                format!("class `{class}` is not one of {}", CLASSES.join(", ")),
            ));
        }
        let names: Vec<&str> = test.split('`').skip(1).step_by(2).collect();
        if names.is_empty() {
            findings.push(Finding::new(&location, "names no test"));
        }
        for name in names.iter().filter(|name| !test_exists(files, name)) {
            findings.push(Finding::new(
                &location,
                format!("names the test `{name}`, which does not exist"),
            ));
        }
    }
    findings
}

/// Returns the class and test cells of a table row. Returns `None` for header rows, the legend and
/// lines that are not table rows.
fn parse_row(line: &str) -> Option<(&str, &str)> {
    let cells: Vec<&str> =
        line.trim().strip_prefix('|')?.strip_suffix('|')?.split(" | ").map(str::trim).collect();
    let [_, _, .., class, test] = cells.as_slice() else { return None };
    let is_header = class.eq_ignore_ascii_case("class") || class.starts_with("---");
    (!is_header).then_some((class, test))
}

/// Returns `true` if `name` identifies an existing test: `crate::module::function`, or a section of
/// the walkthrough.
fn test_exists(files: &[SourceFile], name: &str) -> bool {
    match name.split_once('#') {
        Some((WALKTHROUGH, section)) => {
            files.iter().any(|f| f.path == WALKTHROUGH && links::anchors(&f.text).contains(section))
        }
        _ => traps::find_test_source(files, name).is_some(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn findings(rows: &str) -> usize {
        let table =
            format!("| Subject | Behavior | Class | Test |\n| --- | --- | --- | --- |\n{rows}");
        check(&[
            SourceFile::new(DOCUMENTS[0], &table),
            SourceFile::new(DOCUMENTS[1], ""),
            SourceFile::new("crates/pure/model/src/a.rs", "#[test]\nfn both_names_are_read() {}"),
            SourceFile::new("docs/start/walkthrough.md", "## Export a service\n"),
        ])
        .len()
    }

    #[test]
    fn rows_with_a_class_and_a_test_pass() {
        assert_eq!(findings("| x | y | stricter | `model::a::both_names_are_read` |\n"), 0);
        assert_eq!(findings("| x | y | better | `model::a::both_names_are_read` |\n"), 0);
        assert_eq!(
            findings("| x | y | later: acl | `docs/start/walkthrough.md#export-a-service` |\n"),
            0
        );
    }

    #[test]
    fn reports_bad_class_and_missing_test() {
        assert_eq!(findings("| x | y | nicer | `model::a::both_names_are_read` |\n"), 1);
        assert_eq!(findings("| x | y | better | by hand |\n"), 1);
        assert_eq!(findings("| x | y | better | `model::a::lost` |\n"), 1);
        assert_eq!(findings("| x | y | better | `state::a::both_names_are_read` |\n"), 1);
        assert_eq!(findings("| x | y | better | `docs/start/walkthrough.md#lost` |\n"), 1);
    }
}
