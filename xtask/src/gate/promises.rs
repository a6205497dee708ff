//! Chooses the tests that CI runs however slow they are: those of the product's crates and of the
//! simulation, and those that the guarantees or the threat model cite.

use std::collections::BTreeSet;

use super::build::SIMULATION;
use super::catalog::Test;
use crate::tidy::files::SourceFile;

const PAGES: [&str; 2] = ["docs/reference/guarantees.md", "docs/reference/threat-model.md"];

/// Returns the IDs of the tests. Fails if a citation matches none, because CI would omit a renamed
/// test unnoticed.
pub(super) fn find(catalog: &[Test], sources: &[SourceFile]) -> Result<BTreeSet<String>, String> {
    let is_always_run = |test: &&Test| {
        test.suite.package.starts_with("crates/") || test.suite.package == SIMULATION
    };
    let mut ids: BTreeSet<String> = catalog.iter().filter(is_always_run).map(Test::id).collect();
    for path in PAGES {
        let page = sources.iter().find(|file| file.path == path);
        let citations = page.map(|page| list_citations(&page.text)).unwrap_or_default();
        if citations.is_empty() {
            return Err(format!("{path} is missing or cites no test; update {}", file!()));
        }
        for citation in citations {
            let mut cited = catalog.iter().filter(|test| is_cited(test, citation)).peekable();
            if cited.peek().is_none() {
                return Err(format!("{path}: no test is named `{citation}`; update the page"));
            }
            ids.extend(cited.map(Test::id));
        }
    }
    Ok(ids)
}

/// Returns the code spans that are Rust paths, and the identifiers in a column "Checked by".
fn list_citations(page: &str) -> Vec<&str> {
    let mut citations = Vec::new();
    let mut has_column = false;
    for line in page.lines() {
        has_column = line.ends_with("| Checked by |") || (has_column && line.starts_with('|'));
        let cell = line.rsplit('|').nth(1).filter(|_| has_column);
        citations.extend(names_in(cell.unwrap_or_default()));
        citations.extend(names_in(line).filter(|name| name.contains("::")));
    }
    citations
}

fn names_in(text: &str) -> impl Iterator<Item = &str> {
    let is_identifier = |part: &str| {
        !part.is_empty() && part.chars().all(|c| c.is_alphanumeric() || "_-".contains(c))
    };
    text.split('`').skip(1).step_by(2).filter(move |span| span.split("::").all(is_identifier))
}

/// A path names a package and a function, and may omit modules between them. An identifier names
/// a function or a module.
fn is_cited(test: &Test, citation: &str) -> bool {
    let mut segments = test.name.rsplit("::");
    match citation.split_once("::") {
        Some((package, path)) => {
            test.suite.package.rsplit('/').next() == Some(package)
                && segments.next() == path.rsplit("::").next()
        }
        None => segments.any(|segment| segment == citation),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::gate::build::Suite;
    use crate::gate::tier::Tier;

    fn find_in(checked_by: &str, threat_model: &str) -> Result<Vec<String>, String> {
        let tests = [
            ("crates/pure/a", "slow"),
            ("sim", "seed"),
            ("fuzz", "tls::rejects"),
            ("tests", "cluster::manual::step"),
            ("tests", "cluster::tls::rejects"),
            ("tests", "manual_other"),
        ];
        let catalog = tests.map(|(package, name)| Test {
            suite: Suite::new(package, "it", "suite".into()).into(),
            name: name.to_owned(),
            tier: Tier::Gate,
        });
        let guarantees = format!("| Limit | Checked by |\n| `fsync` | {checked_by} |\n\n| `a` |");
        let pages =
            [SourceFile::new(PAGES[0], &guarantees), SourceFile::new(PAGES[1], threat_model)];
        find(&catalog, &pages).map(Vec::from_iter)
    }

    #[test]
    fn finds_the_crates_the_simulation_and_the_cited_tests() {
        let found = find_in("`manual`, `cargo xtask sim`", "On `::1` (`tests::tls::rejects`).");
        let expected = [
            "a/it::slow",
            "sim/it::seed",
            "tests/it::cluster::manual::step",
            "tests/it::cluster::tls::rejects",
        ];
        assert_eq!(found.unwrap(), expected);
    }

    #[test]
    fn rejects_a_stale_citation_and_a_page_without_any() {
        assert!(find_in("`renamed`", "`tests::rejects`").unwrap_err().contains("`renamed`"));
        assert!(find_in("`manual`", "`a::rejects`").unwrap_err().contains("`a::rejects`"));
        assert!(find_in("`manual`", "").unwrap_err().contains("cites no test"));
    }
}
