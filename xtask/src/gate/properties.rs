//! Finds the property tests, and chooses a new seed for them.

use std::collections::BTreeMap;
use std::path::Path;
use std::process::Command;

use product_tests::project::root;

use super::catalog::Test;
use super::inventory;
use crate::tidy::files::SourceFile;
use crate::tidy::mask;

pub(super) const SEED_ENV: &str = "PROPTEST_RNG_SEED";

/// Keeps all tests of the product's files that use proptest, since any of them may start a runner.
pub(super) fn narrow<'c>(mut tests: Vec<&'c Test>, sources: &[SourceFile]) -> Vec<&'c Test> {
    let mut files_by_function: BTreeMap<String, Vec<&Path>> = BTreeMap::new();
    for file in sources.iter().filter(|file| file.uses_proptest()) {
        for name in inventory::declared_test_names(&mask::mask(&file.text)) {
            files_by_function.entry(name.to_owned()).or_default().push(file.path.as_ref());
        }
    }
    tests.retain(|test| {
        let files = test.name.rsplit("::").next().and_then(|name| files_by_function.get(name));
        let mut files = files.into_iter().flatten();
        !test.suite.is_tool() && files.any(|file| file.starts_with(&test.suite.package))
    });
    tests
}

/// Prints and returns the caller's seed, or else one from the commit's hash. With a random seed, a
/// second run would hide the failure of the first.
pub(super) fn choose_seed() -> Result<u64, String> {
    let seed = match std::env::var_os(SEED_ENV) {
        Some(text) => text.to_str().and_then(|text| text.parse().ok()),
        None => seed_of_commit(),
    };
    let seed = seed.ok_or_else(|| format!("cannot choose a seed; set {SEED_ENV} to a number"))?;
    println!("The property tests run with {SEED_ENV}={seed}; set it to repeat a failure.");
    Ok(seed)
}

fn seed_of_commit() -> Option<u64> {
    let git = Command::new("git").args(["rev-parse", "HEAD"]).current_dir(root()).output().ok()?;
    u64::from_str_radix(str::from_utf8(git.stdout.get(..8)?).ok()?, 16).ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::gate::build::Suite;
    use crate::gate::tier::Tier;

    #[test]
    fn keeps_the_tests_of_files_with_the_macro_or_a_runner() {
        let sources = [
            SourceFile::new("a/src/x.rs", "proptest! { #[test] fn one(n in 0..9) {} }"),
            SourceFile::new("a/src/y.rs", "#[test] fn two() { TestRunner::default(); }"),
            SourceFile::new("a/src/z.rs", "#[test] fn plain() {}"),
        ];
        let tests = [("a", "x::one"), ("a", "y::two"), ("a", "z::plain"), ("b", "x::one")];
        let catalog = tests.map(|(package, name)| Test {
            suite: Suite::new(package, "lib", "suite".into()).into(),
            name: name.to_owned(),
            tier: Tier::Gate,
        });
        let ids = narrow(catalog.iter().collect(), &sources).into_iter().map(Test::id);
        assert_eq!(ids.collect::<Vec<_>>(), ["a/lib::x::one", "a/lib::y::two"]);
    }
}
