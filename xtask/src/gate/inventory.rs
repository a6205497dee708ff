//! Finds tests that exist in the sources but are not compiled into any test binary, for example
//! because they are behind a feature that is never enabled, or in a file that no `mod` declaration
//! includes.

use std::collections::BTreeMap;
use std::path::Path;

use memchr::memmem;

use super::build::Scope;
use super::catalog::Test;
use crate::tidy::files::SourceFile;
use crate::tidy::mask;

/// The names of a package's test functions, by the package's directory.
type Listings<'a> = BTreeMap<&'a str, Vec<&'a str>>;

/// Fails if a test function in a package's sources is missing from that package's test binaries.
pub(super) fn check(sources: &[SourceFile], catalog: &[Test], scope: Scope) -> Result<(), String> {
    let mut listings = Listings::new();
    for test in catalog {
        listings.entry(&test.suite.package).or_default().extend(test.name.rsplit("::").next());
    }
    let sources = sources.iter().filter(|file| scope.includes(&file.path) && may_have_tests(file));
    match find_missing_tests(sources.map(|file| (&*file.path, &*file.text)), listings).as_slice() {
        [] => Ok(()),
        missing => Err(format!(
            "{}\n\nThese tests are not compiled into any test binary; check their `cfg` and \
             `mod` lines.",
            missing.join("\n")
        )),
    }
}

/// Counts the tests outside `scope` that are not ignored.
pub(super) fn count_unbuilt(sources: &[SourceFile], scope: Scope) -> usize {
    let count = |file: &SourceFile| {
        let code = mask::mask(&file.text);
        declared_test_names(&code).count().saturating_sub(code.matches("#[ignore").count())
    };
    sources
        .iter()
        .filter(|file| !scope.includes(&file.path) && may_have_tests(file))
        .map(count)
        .sum()
}

fn may_have_tests(file: &SourceFile) -> bool {
    file.is_rust() && find_test_attributes(&file.text).next().is_some()
}

/// Uses `memchr`, because the searches of `str` are generic, and therefore unoptimized here.
fn find_test_attributes(code: &str) -> impl Iterator<Item = usize> {
    ["#[test]", "#[tokio::test"].into_iter().flat_map(|it| memmem::find_iter(code.as_bytes(), it))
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
pub(super) fn declared_test_names(code: &str) -> impl Iterator<Item = &str> {
    find_test_attributes(code).filter_map(|index| {
        let (_, signature) = code[index..].split_once("fn ")?;
        let name = signature.split(|c: char| c != '_' && !c.is_alphanumeric()).next()?;
        (!name.is_empty()).then_some(name)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tests_outside_the_build_are_counted_instead_of_reported() {
        let text = "#[test] fn a() {}\n#[test]\n#[ignore = \"\"] fn b() {}\n// #[test] fn c()";
        let sources = [SourceFile { path: "sim/src/a.rs".to_owned(), text: text.to_owned() }];
        assert_eq!(count_unbuilt(&sources, Scope::Product), 1);
        assert_eq!(check(&sources, &[], Scope::Product), Ok(()));
        assert_eq!(count_unbuilt(&sources, Scope::Workspace), 0);
        assert!(check(&sources, &[], Scope::Workspace).is_err());
    }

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
