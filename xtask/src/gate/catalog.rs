//! Lists the tests of the compiled test binaries.

use std::collections::BTreeMap;
use std::process::Command;
use std::sync::Arc;

use super::build::Suite;
use super::tier::Tier;
use crate::tidy::files::SourceFile;

/// Name of the one test that runs all examples in a crate's doc comments.
pub(super) const DOC_EXAMPLES: &str = "doc-examples";

/// Languages of the code blocks that rustdoc does not compile.
const OTHER_LANGUAGES: [&str; 4] = ["text", "sh", "hcl", "json"];

#[derive(Debug, Clone)]
pub(super) struct Test {
    pub(super) suite: Arc<Suite>,
    /// The path of the function in its binary, or [`DOC_EXAMPLES`].
    pub(super) name: String,
    pub(super) tier: Tier,
}

impl Test {
    /// Returns a unique name, such as `tests/it::walkthrough::runs`.
    pub(super) fn id(&self) -> String {
        format!("{}::{}", self.suite.name, self.name)
    }

    /// Returns `true` for the browser tests and the test of the published clients, each of which
    /// runs a whole suite in another language.
    pub(super) fn is_whole_suite(&self) -> bool {
        self.suite.name == "tests/clients"
    }

    pub(super) fn is_end_to_end(&self) -> bool {
        self.suite.package == "tests" && self.suite.target != "lib"
    }
}

pub(super) fn list(suites: Vec<Suite>, sources: &[SourceFile]) -> Result<Vec<Test>, String> {
    let mut tests = Vec::new();
    for suite in suites.into_iter().map(Arc::new) {
        let test = |name: &str, tier| Test { suite: suite.clone(), name: name.to_owned(), tier };
        let reasons = read_ignore_reasons(&suite)?;
        for name in list_names(&suite, &[])? {
            let tier = reasons.get(&name).map_or(Ok(Tier::Gate), |reason| Tier::of_ignored(reason));
            tests.push(test(&name, tier.map_err(|e| format!("{}::{name}: {e}", suite.name))?));
        }
        let source_dir = format!("{}/src/", suite.package);
        let mut own = sources.iter().filter(|file| file.path.starts_with(&source_dir));
        if suite.target == "lib" && own.any(|file| file.is_rust() && has_doc_example(&file.text)) {
            tests.push(test(DOC_EXAMPLES, Tier::Gate));
        }
    }
    Ok(tests)
}

fn run_harness(suite: &Suite, arguments: &[&str]) -> Result<String, String> {
    let output = Command::new(&suite.executable).args(arguments).output();
    match output.map_err(|e| format!("cannot list the tests of {}: {e}", suite.name))? {
        output if output.status.success() => Ok(String::from_utf8_lossy(&output.stdout).into()),
        output => Err(format!("cannot list the tests of {} ({})", suite.name, output.status)),
    }
}

fn list_names(suite: &Suite, filter: &[&str]) -> Result<Vec<String>, String> {
    let listing = run_harness(suite, &[&["--list", "--format=terse"], filter].concat())?;
    Ok(listing.lines().filter_map(|line| line.strip_suffix(": test")).map(str::to_owned).collect())
}

/// The harness prints the reasons only when it is asked to run the ignored tests by name.
fn read_ignore_reasons(suite: &Suite) -> Result<BTreeMap<String, String>, String> {
    let names = list_names(suite, &["--ignored"])?;
    if names.is_empty() {
        return Ok(BTreeMap::new());
    }
    let mut arguments = vec!["--color=never", "--exact"];
    arguments.extend(names.iter().map(String::as_str));
    let output = run_harness(suite, &arguments)?;
    let reason = |name: &str| {
        let line = output.lines().find(|line| line.split(' ').nth(1) == Some(name))?;
        Some(line.split_once(" ... ignored, ")?.1.to_owned())
    };
    Ok(names.iter().map(|name| (name.clone(), reason(name).unwrap_or_default())).collect())
}

/// Starting rustdoc for a crate takes over a second, and few crates have examples.
fn has_doc_example(source: &str) -> bool {
    // Fast path: few files have a code block.
    if memchr::memmem::find(source.as_bytes(), b"```").is_none() {
        return false;
    }
    let lines = source.lines().map(str::trim_start);
    let comments =
        lines.filter_map(|line| line.strip_prefix("///").or_else(|| line.strip_prefix("//!")));
    let fences = comments.filter_map(|text| text.trim_start().strip_prefix("```"));
    fences.step_by(2).any(|language| !OTHER_LANGUAGES.contains(&language))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_rust_blocks_are_doc_examples() {
        assert!(!has_doc_example("//! ```text\n//! a\n//! ```\n// ```\nfn f() {}"));
        assert!(has_doc_example("//! ```text\n//! ```\n    /// ```\n    /// f();\n    /// ```"));
        assert!(has_doc_example("//! ```no_run\n//! ```"));
    }
}
