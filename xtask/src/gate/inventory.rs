//! Finds tests that exist in the sources but are not compiled into any test binary, for example
//! because they are behind a feature that is never enabled, or in a file that no `mod` declaration
//! includes.

use std::collections::BTreeMap;
use std::path::Path;

use super::catalog::Test;
use crate::tidy::files::SourceFile;
use crate::tidy::mask;

/// The names of a package's test functions, by the package's directory.
type Listings<'a> = BTreeMap<&'a str, Vec<&'a str>>;

/// Fails if a test function in a package's sources is missing from that package's test binaries.
pub(super) fn check(sources: &[SourceFile], catalog: &[Test]) -> Result<(), String> {
    let mut listings = Listings::new();
    for test in catalog {
        listings.entry(&test.suite.package).or_default().extend(test.name.rsplit("::").next());
    }
    let sources = sources.iter().filter(|file| file.is_rust() && file.text.contains("test"));
    match find_missing_tests(sources.map(|file| (&*file.path, &*file.text)), listings).as_slice() {
        [] => Ok(()),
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
    mut unmatched: Listings<'_>,
) -> Vec<String> {
    let mut missing = Vec::new();
    for (path, text) in sources {
        let package =
            unmatched.keys().copied().rfind(|package| Path::new(path).starts_with(package));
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
        let listings = BTreeMap::from([("a", vec!["one", "two"])]);
        let sources = [
            ("a/src/m.rs", "#[test]\nfn one() {}\n// #[test] fn comment()\n#[test] fn $name() {}"),
            ("a/tests/it.rs", "#[tokio::test(start_paused = true)]\nasync fn two() {}"),
            ("a/tests/gated.rs", "#[test]\nfn one() {}"),
            ("ab/src/lib.rs", "#[test]\nfn two() {}"),
        ];
        let expected = ["a/tests/gated.rs: one", "ab/src/lib.rs: two"];
        assert_eq!(find_missing_tests(sources.into_iter(), listings), expected);
    }
}
