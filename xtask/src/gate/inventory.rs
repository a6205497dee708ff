//! Finds tests that exist in the sources but are not compiled into any test binary, for example
//! because they are behind a feature that is never enabled, or in a file that no `mod` declaration
//! includes.

use std::collections::BTreeMap;
use std::path::Path;
use std::process::Command;

use super::build::Suite;
use crate::tidy::{files, mask};

/// Fails if a test function in a package's sources is missing from that package's test binaries.
/// Returns the total number of tests in the binaries.
pub(super) fn check(root: &Path, suites: &[Suite]) -> Result<usize, String> {
    let mut listings: BTreeMap<&str, String> = BTreeMap::new();
    for suite in suites {
        let output = Command::new(&suite.executable).args(["--list", "--format=terse"]).output();
        let output = output.map_err(|e| format!("{}: {e}", suite.executable.display()))?;
        *listings.entry(&suite.package).or_default() += &String::from_utf8_lossy(&output.stdout);
    }
    let sources = files::read_all(root)?;
    let sources = sources.iter().filter(|file| file.is_rust());
    match find_missing_tests(sources.map(|file| (&*file.path, &*file.text)), &listings).as_slice() {
        [] => Ok(listings.values().map(|listing| listed_test_names(listing).count()).sum()),
        missing => Err(format!(
            "{}\n\nThese tests are not compiled into any test binary; check their `cfg` and \
             `mod` lines.",
            missing.join("\n")
        )),
    }
}

/// Returns `path: name` for each test in `sources` (pairs of path and text) that is missing from
/// its package's listing.
fn find_missing_tests<'a>(
    sources: impl Iterator<Item = (&'a str, &'a str)>,
    listings: &BTreeMap<&str, String>,
) -> Vec<String> {
    let mut unmatched: BTreeMap<&str, Vec<&str>> = listings
        .iter()
        .map(|(package, listing)| (*package, listed_test_names(listing).collect()))
        .collect();
    let mut missing = Vec::new();
    for (path, text) in sources {
        let package = listings.keys().rfind(|package| Path::new(path).starts_with(package));
        for name in declared_test_names(&mask::mask(text)) {
            let names = package.and_then(|package| unmatched.get_mut(package));
            let matched = names.and_then(|names| {
                names
                    .iter()
                    .position(|listed| *listed == name)
                    .map(|index| names.swap_remove(index))
            });
            if matched.is_none() {
                missing.push(format!("{path}: {name}"));
            }
        }
    }
    missing
}

/// Yields the test function names in the output of `--list`.
fn listed_test_names(listing: &str) -> impl Iterator<Item = &str> {
    listing.lines().filter_map(|line| line.strip_suffix(": test")?.rsplit("::").next())
}

/// Yields the names of functions with a test attribute, except macro-generated names (`fn $name`).
fn declared_test_names(code: &str) -> impl Iterator<Item = &str> {
    let attributes = code.match_indices("#[test]").chain(code.match_indices("#[tokio::test"));
    attributes.filter_map(|(index, _)| {
        let (_, signature) = code[index..].split_once("fn ")?;
        let name = signature.split(|c: char| c != '_' && !c.is_alphanumeric()).next()?;
        (!name.is_empty()).then_some(name)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reports_uncompiled_test_despite_duplicate_name() {
        let listings = BTreeMap::from([("a", "m::one: test\ntwo: test\n".to_owned())]);
        let sources = [
            ("a/src/m.rs", "#[test]\nfn one() {}\n// #[test] fn comment()\n#[test] fn $name() {}"),
            ("a/tests/it.rs", "#[tokio::test(start_paused = true)]\nasync fn two() {}"),
            ("a/tests/gated.rs", "#[test]\nfn one() {}"),
            ("ab/src/lib.rs", "#[test]\nfn two() {}"),
        ];
        let expected = ["a/tests/gated.rs: one", "ab/src/lib.rs: two"];
        assert_eq!(find_missing_tests(sources.into_iter(), &listings), expected);
    }
}
