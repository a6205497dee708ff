//! The table and the verdict with which `cargo xtask test --release` ends.

use std::fmt::Write;
use std::process::Command;
use std::time::Duration;

use product_tests::project::root;

use crate::gate::summary::Summary;
use crate::gate::tier::Part;
use crate::step::format_duration;

/// Starts of the names of variables that change the seeds, cases or duration of tests.
const TUNING_VARIABLES: [&str; 9] = [
    "ACL_POLICY_",
    "CONSUL_ORACLE_",
    "DIFFERENTIAL_",
    "FLEET_",
    "FUZZ_",
    "GENERATED_",
    "LOGINS_",
    "PAIR_",
    "PROPTEST_",
];

#[derive(Debug)]
pub(super) struct Row {
    pub(super) part: Part,
    pub(super) summary: Summary,
    /// A failure that is not a test's, such as a missing program.
    pub(super) error: Option<String>,
    pub(super) elapsed: Duration,
}

impl Row {
    fn has_passed(&self) -> bool {
        self.error.is_none() && self.summary.failures.is_empty() && self.summary.skipped() == 0
    }
}

/// A commit that the working tree equals.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Checkout(String);

impl Checkout {
    pub(super) fn read() -> Result<Self, String> {
        let git = |arguments: &[&str]| {
            let output = Command::new("git").args(arguments).current_dir(root()).output();
            let output = output.ok().filter(|output| output.status.success());
            let output = output.ok_or("git cannot read the checkout")?;
            Ok::<_, String>(String::from_utf8_lossy(&output.stdout).trim().to_owned())
        };
        if !git(&["status", "--porcelain"])?.is_empty() {
            return Err("the working tree has uncommitted changes".to_owned());
        }
        git(&["rev-parse", "HEAD"]).map(Self)
    }

    /// Checks that the checkout has not changed, and that the binary was built from it.
    pub(super) fn confirm(self, built_from: Option<&str>) -> Result<Self, String> {
        if Self::read()? != self {
            return Err("the commit changed during the run".to_owned());
        }
        match built_from {
            Some(revision) if self.0.starts_with(revision) => Ok(self),
            Some(revision) => Err(format!("the binary was built from {revision}, not from HEAD")),
            None => Err("the binary names no commit".to_owned()),
        }
    }
}

/// Fails if one of the environment's variables may have made the tests cover less.
pub(super) fn require_default_inputs(
    mut names: impl Iterator<Item = String>,
) -> Result<(), String> {
    let tuning = names.find(|name| TUNING_VARIABLES.iter().any(|start| name.starts_with(start)));
    tuning.map_or(Ok(()), |name| Err(format!("{name} changes what the tests cover; unset it")))
}

/// Lists the failures, followed by one row for each part.
pub(super) fn table(rows: &[Row]) -> String {
    let mut text = String::new();
    for Row { part, summary, error, .. } in rows {
        text += &summary.details();
        if let Some(error) = error {
            let _ = writeln!(text, "FAILED {part}: {}", error.trim());
        }
    }
    text += "\nPart          Result  Passed  Unchanged  Failed         Time\n";
    for row @ Row { part, summary, elapsed, .. } in rows {
        let result = if row.has_passed() { "ok" } else { "FAILED" };
        let Summary { passed, remembered, failures, .. } = summary;
        let (failed, time) = (failures.len(), format_duration(*elapsed));
        let _ = writeln!(
            text,
            "{part:<12}  {result:<6}  {passed:>6}  {remembered:>9}  {failed:>6}  {time:>11}"
        );
    }
    text
}

/// Names the commit only if every part has passed on exactly that commit.
pub(super) fn verdict(
    rows: &[Row],
    is_complete: bool,
    checkout: Result<Checkout, String>,
    build: &str,
) -> Result<String, String> {
    let failed = rows.iter().filter(|row| !row.has_passed()).map(|row| row.part.to_string());
    let failed: Vec<String> = failed.collect();
    if !failed.is_empty() {
        return Err(format!("Failed: {}. The same command resumes.", failed.join(", ")));
    }
    if !is_complete {
        return Ok(format!(
            "Nothing failed with {build}, but only a full run qualifies a release."
        ));
    }
    match checkout {
        Ok(Checkout(commit)) => Ok(format!("Commit {commit} passed every part with {build}.")),
        Err(cause) => Err(format!(
            "Every part passed, but no commit is qualified: {cause}. The same command resumes."
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn row() -> Row {
        Row {
            part: Part::Consul,
            summary: Summary::default(),
            error: None,
            elapsed: Duration::ZERO,
        }
    }

    #[test]
    fn only_a_complete_run_on_a_clean_checkout_names_the_commit() {
        let clean = || Ok(Checkout("abc123".to_owned()));
        assert!(verdict(&[row()], true, clean(), "x").unwrap().contains("Commit abc123 passed"));
        assert!(!verdict(&[row()], false, clean(), "x").unwrap().contains("abc123"));
        assert!(verdict(&[row()], true, Err("dirty".into()), "x").unwrap_err().contains("dirty"));
    }

    #[test]
    fn a_leftover_variable_qualifies_no_commit() {
        let check = |name: &str| require_default_inputs([name.to_owned()].into_iter());
        assert!(check("PAIR_SEEDS").is_err() && check("CONSUL_ORACLE").is_ok());
    }

    #[test]
    fn a_skip_or_a_missing_program_fails_the_part() {
        let mut skipped = row();
        skipped.summary.add_skip("a".to_owned(), "no IPv6".to_owned());
        let missing = Row { error: Some("no vault".to_owned()), ..row() };
        for (row, cause) in [(skipped, "no IPv6"), (missing, "no vault")] {
            let rows = [row];
            assert!(table(&rows).contains(cause) && table(&rows).contains("consul        FAILED"));
            let verdict = verdict(&rows, true, Ok(Checkout("abc123".to_owned())), "x");
            assert!(verdict.unwrap_err().starts_with("Failed: consul."));
        }
    }
}
