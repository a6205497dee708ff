//! Scripts match on finding codes, so `finding_codes.txt` declares them all. These tests compare it
//! with the codes that the sources report and with those that the manual lists.
#![allow(clippy::disallowed_methods, reason = "the tests read the sources and the manual")]

use std::{collections::BTreeSet, fs, path::Path};

const REPORTING_CRATES: [&str; 4] =
    ["pure/troubleshoot", "shell/agent", "shell/cli", "shell/server"];
const MANUAL_PAGE: &str = "docs/reference/findings.md";

fn declared() -> BTreeSet<String> {
    include_str!("finding_codes.txt").lines().map(str::to_owned).collect()
}

/// Returns `true` for text of the form `hop.condition`.
fn is_code(text: &str) -> bool {
    let is_word = |word: &str| {
        word.starts_with(|c: char| c.is_ascii_lowercase())
            && word.chars().all(|c| matches!(c, 'a'..='z' | '0'..='9' | '-'))
    };
    text.split_once('.').is_some_and(|(hop, condition)| is_word(hop) && is_word(condition))
}

/// Adds the string literals that are codes, from the files under `path` that use findings.
fn collect_reported(path: &Path, codes: &mut BTreeSet<String>) {
    if path.file_stem().is_some_and(|stem| stem == "tests") {
        return;
    }
    if path.is_dir() {
        for entry in path.read_dir().unwrap() {
            collect_reported(&entry.unwrap().path(), codes);
        }
    } else if path.extension().is_some_and(|extension| extension == "rs") {
        let source = fs::read_to_string(path).unwrap();
        if source.contains("Finding") {
            let literals = source.split("mod tests {").next().unwrap().split('"');
            // The faults of a proxy are worded once for both hops.
            let expand = |text: &str| ["sidecar", "gateway"].map(|it| text.replace("{hop}", it));
            codes.extend(literals.flat_map(expand).filter(|text| is_code(text)));
        }
    }
}

#[test]
fn sources_report_exactly_the_declared_codes() {
    let mut reported = BTreeSet::new();
    for name in REPORTING_CRATES {
        collect_reported(&project::path(format!("crates/{name}/src")), &mut reported);
    }
    let differences = &reported ^ &declared();
    assert!(differences.is_empty(), "declare new codes, and keep released ones: {differences:?}");
}

/// Returns the code spans in the first column of the manual's tables.
fn manual_entries() -> BTreeSet<String> {
    let text = fs::read_to_string(project::path(MANUAL_PAGE)).unwrap();
    let first_cells = text.lines().filter_map(|line| line.strip_prefix("| `")?.split('|').next());
    first_cells.flat_map(|cell| cell.split('`').step_by(2)).map(str::to_owned).collect()
}

#[test]
fn manual_lists_only_declared_codes() {
    let listed: BTreeSet<String> = manual_entries().into_iter().filter(|it| is_code(it)).collect();
    assert!(!listed.is_empty(), "{MANUAL_PAGE} lists no codes");
    assert_eq!(&listed - &declared(), BTreeSet::new(), "{MANUAL_PAGE}");
}

#[test]
fn manual_lists_every_declared_code_or_its_group() {
    let entries = manual_entries();
    let mut missing = declared();
    missing.retain(|code| {
        let (hop, condition) = code.split_once('.').unwrap();
        let spellings = [code.clone(), format!("{hop}.*"), format!("*.{condition}")];
        !spellings.iter().any(|spelling| entries.contains(spelling))
    });
    assert!(missing.is_empty(), "add these codes to {MANUAL_PAGE}: {missing:?}");
}
