//! Findings, which every diagnostic endpoint and command reports.

mod code;
mod status;

use serde::{Deserialize, Serialize};

pub use code::{Code, Group, Unlisted};
pub use status::Status;

/// Exit code of a diagnostic command that could not run. See [`Status::exit_code`] for the others.
pub const EXIT_COULD_NOT_RUN: u8 = 2;

impl Status {
    /// Returns the most severe status of `findings`, or `Ok` if there are none.
    pub fn of<'a>(findings: impl IntoIterator<Item = &'a Finding>) -> Self {
        findings.into_iter().map(|finding| finding.status).fold(Self::Ok, Self::worse)
    }
}

/// The result of one check, with its remedy. The text is not escaped for a terminal or for HTML.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct Finding {
    pub code: Code,
    /// One of the statuses of `code`. Change it with [`Self::set_status`].
    pub status: Status,
    /// The cause, in one line.
    pub summary: String,
    /// Evidence and advice, one line each.
    pub details: Vec<String>,
    /// Name of the peer that must act, or empty for the cluster that reports the finding.
    pub actor: String,
    /// Shell commands to run in the actor's cluster, in order, with their arguments quoted.
    pub commands: Vec<String>,
}

impl Finding {
    /// Returns a finding with the default status of `code`.
    pub fn new(code: Code, summary: impl Into<String>) -> Self {
        let status = code.statuses().first().copied().unwrap_or_default();
        Self { code, status, summary: summary.into(), ..Self::default() }
    }

    /// Reports that `subject` was not checked because the token lacks `permission`.
    pub fn needs(code: Code, subject: &str, permission: &str) -> Self {
        Self::new(code, format!("{subject} is unknown: needs {permission}"))
            .with_status(Status::Unknown)
    }

    /// Selects another status, which the code should [permit](Code::permits). Only this crate's
    /// tests enforce that, because a status can come from a peer, and must not stop an agent.
    pub fn set_status(&mut self, status: Status) {
        #[cfg(test)]
        assert!(self.code.permits(status), "the row of {} lacks {status}", self.code);
        self.status = status;
    }

    /// See [`Self::set_status`].
    #[must_use]
    pub fn with_status(mut self, status: Status) -> Self {
        self.set_status(status);
        self
    }

    #[must_use]
    pub fn detail(mut self, line: impl Into<String>) -> Self {
        self.details.push(line.into());
        self
    }

    #[must_use]
    pub fn details(mut self, lines: impl IntoIterator<Item = String>) -> Self {
        self.details.extend(lines);
        self
    }

    /// Adds the remedy of the table as a detail.
    #[must_use]
    pub fn with_remedy(self) -> Self {
        let advice = self.code.advice();
        self.details(Some(advice).filter(|it| !it.is_empty()))
    }

    /// Returns the lines to show below the summary: the details, or the remedy of the table for a
    /// problem that has neither details nor commands.
    pub fn explanation(&self) -> Vec<String> {
        if self.status == Status::Ok || !self.details.is_empty() || !self.commands.is_empty() {
            return self.details.clone();
        }
        self.clone().with_remedy().details
    }

    #[must_use]
    pub fn actor(mut self, peer: impl Into<String>) -> Self {
        self.actor = peer.into();
        self
    }

    /// Adds a command. Quote its arguments with [`syntax::shell::quoted`].
    #[must_use]
    pub fn command(mut self, command: impl Into<String>) -> Self {
        self.commands.push(command.into());
        self
    }

    pub fn is_broken(&self) -> bool {
        self.status == Status::Broken
    }
}

/// A finding in the words of the table: the first sentence of the meaning, and the remedy.
impl From<Code> for Finding {
    fn from(code: Code) -> Self {
        let cause = code.meaning().split(". ").next().unwrap_or_default();
        let summary = format!("{}; {}", clause(cause), clause(&code.advice()));
        Self::new(code, summary)
    }
}

/// Turns a sentence into a part of a summary.
fn clause(sentence: &str) -> String {
    let is_name = ["Consul", "Proconsul", "Vault"].iter().any(|it| sentence.starts_with(it));
    let (first, rest) = sentence.split_at_checked(usize::from(!is_name)).unwrap_or(("", sentence));
    first.to_lowercase() + rest.trim_end_matches('.')
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn unknown_outranks_warning_but_not_broken() {
        let mut findings = vec![Finding::new(Code::Source, ""), Finding::new(Code::TraceStale, "")];
        assert_eq!(Status::of(&findings).exit_code(), 0);
        findings.insert(0, Finding::new(Code::TraceFailed, ""));
        assert_eq!(Status::of(&findings).exit_code(), 3);
        findings.insert(0, Finding::new(Code::ExportMissing, ""));
        assert_eq!(Status::of(&findings).exit_code(), 1);
    }

    #[test]
    fn unrecognized_or_missing_status_is_unknown() {
        for finding in [json!({"Status": "degraded"}), json!({"Code": "a"})] {
            let finding: Finding = serde_json::from_value(finding).unwrap();
            assert_eq!(finding.status, Status::Unknown);
        }
    }

    #[test]
    fn serializes_with_stable_names() {
        let finding =
            Finding::new(Code::ExportMissing, "cause").detail("more").actor("east").command("fix");
        let expected = json!({
            "Code": "export.missing", "Status": "broken", "Summary": "cause",
            "Details": ["more"], "Actor": "east", "Commands": ["fix"],
        });
        assert_eq!(serde_json::to_value(finding).unwrap(), expected);
    }

    #[test]
    fn code_of_another_release_is_kept_verbatim() {
        let sent = json!({
            "Code": "intention.Later_Rule", "Status": "warning", "Summary": "", "Details": [],
            "Actor": "", "Commands": [],
        });
        let finding: Finding = serde_json::from_value(sent.clone()).unwrap();
        assert_eq!(finding.code.group(), Group::Intention);
        assert_eq!(serde_json::to_value(finding).unwrap(), sent);
    }

    #[test]
    fn problem_without_advice_is_explained_by_the_table() {
        let bare = Finding::new(Code::QuorumNoLeader, "");
        assert_eq!(bare.explanation(), ["See Outage recovery."]);
        assert_eq!(bare.clone().detail("own").explanation(), ["own"]);
        assert!(bare.command("fix").explanation().is_empty());
        assert!(Finding::new(Code::Traffic, "").explanation().is_empty());
        assert!(Finding::new(Code::decode("later"), "").explanation().is_empty());
    }

    #[test]
    fn code_permits_only_its_statuses_and_doubt_about_a_fault() {
        assert!(Code::DiskLow.permits(Status::Broken));
        assert!(Code::ExportMissing.permits(Status::Unknown));
        assert!(!Code::ExportMissing.permits(Status::Warning));
        assert!(!Code::TraceStale.permits(Status::Unknown));
    }

    #[test]
    fn code_alone_gives_the_cause_and_the_remedy_of_its_row() {
        let summary = |code: Code| Finding::from(code).summary;
        assert_eq!(
            summary(Code::MigrationOldAgent),
            "some agents are older than Consul 1.14; upgrade them"
        );
        assert_eq!(
            summary(Code::MigrationDataLost),
            "the import would lose data; change or delete it in Consul first"
        );
        assert!(summary(Code::MigrationVaultEnvironment).starts_with("Vault was reached"));
    }
}
