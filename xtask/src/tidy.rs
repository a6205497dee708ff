//! Project-specific lints. Each rule is a function that maps source files to findings, and has a
//! test that triggers a violation.

mod citations;
mod comment_width;
mod comments;
mod cycles;
mod differences;
pub(crate) mod files;
mod first_line;
mod functions;
mod hostile;
mod layers;
mod length;
mod links;
mod machine;
pub(crate) mod mask;
mod methods;
mod names;
mod paths;
mod purity;
mod seeds;
mod sleeps;
mod spawns;
mod test_inputs;
mod text_branches;
mod threat_model;
mod traps;
mod vocabulary;

use std::collections::BTreeSet;
use std::fmt;

/// A violation of a rule.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Finding {
    /// Path relative to the workspace root, followed by `:line` if known.
    location: String,
    /// Description of the problem and how to fix it.
    text: String,
}

impl Finding {
    fn new(place: impl Into<String>, text: impl Into<String>) -> Self {
        Self { location: place.into(), text: text.into() }
    }
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.location, self.text)
    }
}

/// Runs every rule; the error lists all findings.
pub(crate) fn run() -> Result<(), String> {
    let root = product_tests::project::root();
    let files = files::read_all(&root)?;
    let mut findings = BTreeSet::new();
    findings.extend(length::check(&files, length::ALLOWED));
    findings.extend(functions::check(&files, functions::ALLOWED));
    findings.extend(methods::check(&files));
    findings.extend(first_line::check(&files));
    findings.extend(names::check(&files));
    findings.extend(vocabulary::check(&files));
    findings.extend(seeds::check(&files));
    findings.extend(sleeps::check(&files));
    findings.extend(spawns::check(&files));
    findings.extend(test_inputs::check(&files));
    findings.extend(text_branches::check(&files, text_branches::BOUNDARIES));
    findings.extend(cycles::check(&files));
    findings.extend(paths::check(&files));
    findings.extend(links::check(&files, |path| root.join(path).exists()));
    findings.extend(differences::check(&files));
    findings.extend(threat_model::check(&files));
    findings.extend(traps::check(&files));
    findings.extend(hostile::check(&files));
    findings.extend(citations::check(&files, citations::EXEMPT));
    findings.extend(comment_width::check(&files, comment_width::EXEMPT));
    findings.extend(machine::check(&files));
    findings.extend(layers::check(&files));
    findings.extend(purity::check(&root, &files)?);
    if findings.is_empty() {
        let product = length::Summary::from_files(&files);
        println!("{} files, {product}", files.len());
        return Ok(());
    }
    let lines: Vec<String> = findings.iter().map(ToString::to_string).collect();
    Err(format!("{}\n\ntidy: {} findings", lines.join("\n"), lines.len()))
}
