//! Tests of the table of findings.
#![allow(clippy::disallowed_methods, reason = "a test reads the sources")]

use std::{collections::BTreeSet, fs, path::Path};

use troubleshoot::report::{Code, Status};

const REPORTING_CRATES: [&str; 5] =
    ["shell/proxy-config", "pure/troubleshoot", "shell/agent", "shell/cli", "shell/server"];

fn rows() -> impl Iterator<Item = &'static Code> {
    Code::SECTIONS.iter().flat_map(|(_, codes)| codes.iter())
}

/// Scripts match on the codes in `finding_codes.txt`, so none may be renamed or removed.
#[test]
fn released_codes_keep_their_text() {
    for text in include_str!("finding_codes.txt").lines() {
        let code: Code = serde_json::from_value(text.into()).unwrap();
        assert!(rows().any(|row| *row == code), "{text} has no row");
        assert_eq!(serde_json::to_value(code).unwrap(), text);
    }
}

#[test]
fn every_problem_has_a_remedy() {
    for code in rows() {
        assert_eq!(code.remedy().is_empty(), code.statuses() == [Status::Ok], "{code}");
    }
}

/// The table's remedy is shown when a finding has no other, so it cannot refer to one.
#[test]
fn no_remedy_is_a_filler() {
    let fillers = [
        "fix the cause that",
        "fix the cause,",
        "the printed",
        "finding gives",
        "finding prints",
        "in the finding",
        "follow the steps",
        "review the",
    ];
    for code in rows() {
        let remedy = code.remedy().to_lowercase();
        assert!(!fillers.iter().any(|it| remedy.contains(it)), "{code}: {remedy}");
    }
}

/// Adds the variants that the product code under `path` uses other than in a comparison or a
/// pattern.
fn collect_variants(path: &Path, variants: &mut BTreeSet<String>) {
    if path.file_stem().is_some_and(|stem| stem == "tests") {
        return;
    }
    if path.is_dir() {
        for entry in path.read_dir().unwrap() {
            collect_variants(&entry.unwrap().path(), variants);
        }
    } else if path.extension().is_some_and(|extension| extension == "rs") {
        let source = fs::read_to_string(path).unwrap();
        let product = source.split("mod tests {").next().unwrap();
        for (start, prefix) in product.match_indices("Code::") {
            let rest = &product[start + prefix.len()..];
            let (name, after) = rest.split_at(rest.find(|c: char| !c.is_alphanumeric()).unwrap());
            let before = product[..start].trim_end();
            let is_test = ["==", "!=", " |", ".code,"].iter().any(|it| before.ends_with(it))
                || ["=>", "| ", "if "].iter().any(|it| after.trim_start().starts_with(it));
            if !is_test {
                variants.insert(name.to_owned());
            }
        }
    }
}

/// The compiler does not warn of a public variant that is never constructed.
#[test]
fn every_row_is_reported() {
    let mut variants = BTreeSet::new();
    for name in REPORTING_CRATES {
        collect_variants(&project::path(format!("crates/{name}/src")), &mut variants);
    }
    let current = Code::SECTIONS.iter().filter(|(title, _)| *title != "No longer reported");
    let unused: Vec<_> = current
        .flat_map(|(_, codes)| codes.iter())
        .filter(|code| !variants.contains(&format!("{code:?}")))
        .collect();
    assert!(unused.is_empty(), "nothing reports {unused:?}");
}
