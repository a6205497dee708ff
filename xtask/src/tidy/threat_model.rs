//! Checks that every restriction in the threat model cites an existing test.

use super::files::SourceFile;
use super::{Finding, traps};

const DOCUMENT: &str = "docs/reference/threat-model.md";

pub(super) fn check(files: &[SourceFile]) -> Vec<Finding> {
    let Some(document) = files.iter().find(|file| file.path == DOCUMENT) else {
        return vec![Finding::new(DOCUMENT, "is missing")];
    };
    let mut findings = Vec::new();
    let mut lists_restrictions = false;
    for (index, line) in document.text.lines().enumerate() {
        lists_restrictions =
            line.starts_with("| Cannot |") || (lists_restrictions && line.starts_with('|'));
        let Some(test) = cited_test(line).filter(|_| lists_restrictions) else { continue };
        if traps::find_test_source(files, test).is_none() {
            let location = format!("{DOCUMENT}:{}", index + 1);
            findings.push(Finding::new(location, format!("`{test}` is not an existing test")));
        }
    }
    findings
}

/// Returns the last cell of a table row, or `None` for a header or any other line.
fn cited_test(line: &str) -> Option<&str> {
    let (_, cell) = line.strip_suffix('|')?.rsplit_once('|')?;
    Some(cell.trim().trim_matches('`')).filter(|cell| !["Test", "---"].contains(cell))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reports_rows_without_an_existing_test() {
        for (cell, expected) in [("`rpc::tls::rejects`", 0), ("`rpc::tls::renamed`", 1), ("", 1)] {
            let other = "| Keeps | Until |\n| --- | --- |\n| A key | Later |\n";
            let table = format!("| Cannot | Test |\n| --- | --- |\n| Join | {cell} |\n\n{other}");
            let findings = check(&[
                SourceFile::new(DOCUMENT, &table),
                SourceFile::new("crates/shell/rpc/src/tls.rs", "#[test]\nfn rejects() {}"),
            ]);
            assert_eq!(findings.len(), expected, "{cell}");
        }
    }
}
