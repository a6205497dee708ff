//! Findings, which every diagnostic endpoint and command reports.

pub(crate) mod audience;
mod code;
mod encoding;
mod prose;
mod remedy;
mod status;

use model::{Scope, Str, Timestamp};
use serde::{Deserialize, Serialize};

use crate::commands::Command;

pub use code::{Code, Group, Unlisted};
pub use prose::sentence;
pub use remedy::Remedy;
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
#[serde(from = "encoding::Encoded", into = "encoding::Encoded")]
pub struct Finding {
    pub code: Code,
    /// One of the statuses of `code`. Change it with [`Self::set_status`].
    pub status: Status,
    /// The cause, in one line.
    pub summary: String,
    /// The resulting failures, in one line, or empty.
    pub effect: String,
    /// When the effect began, if that is known.
    pub since: Option<Timestamp>,
    /// The observations, one line each. Never advice.
    pub evidence: Vec<String>,
    pub remedy: Remedy,
    /// The peering whose end is near. Other findings have none.
    pub peering: Option<Box<Scope>>,
    /// The partition of the subject, if it need not be that of the reporting agent and is known.
    /// Unused beside `peering`, which has its own.
    pub partition: Option<Str>,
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
    pub fn effect(mut self, effect: impl Into<String>) -> Self {
        self.effect = effect.into();
        self
    }

    #[must_use]
    pub fn since(mut self, start: impl Into<Option<Timestamp>>) -> Self {
        self.since = start.into();
        self
    }

    #[must_use]
    pub fn evidence(mut self, line: impl Into<String>) -> Self {
        self.evidence.push(line.into());
        self
    }

    #[must_use]
    pub fn evidence_lines(mut self, lines: impl IntoIterator<Item = String>) -> Self {
        self.evidence.extend(lines);
        self
    }

    /// Sets the remedy's sentence, which replaces the table's and any earlier one.
    #[must_use]
    pub fn fix(mut self, sentence: impl Into<String>) -> Self {
        self.remedy.text = sentence.into();
        self
    }

    /// Adds the next step of the remedy.
    #[must_use]
    pub fn command(mut self, command: Command<'_>) -> Self {
        self.remedy.push(command);
        self
    }

    /// Names the peer that must act. An empty name is this cluster.
    #[must_use]
    pub fn in_peer(mut self, peer: impl Into<String>) -> Self {
        self.remedy.peer = peer.into();
        self
    }

    #[must_use]
    pub fn about_peering(mut self, partition: &str, name: &str) -> Self {
        self.peering = Some(Box::new(Scope { partition: partition.into(), peer: name.into() }));
        self
    }

    /// Names the node on which to act.
    #[must_use]
    pub fn on_host(mut self, node: impl Into<String>) -> Self {
        self.remedy.host = node.into();
        self
    }

    /// Reports the same cause under another code, with the remedy that it had.
    #[must_use]
    pub fn restated(mut self, code: Code, summary: impl Into<String>) -> Self {
        self.remedy.text = self.advice().unwrap_or_default();
        Self { code, summary: summary.into(), ..self }
    }

    /// Notes a finding that this one accounts for, after a `relation` such as "Likewise". Its
    /// remedy is dropped.
    pub fn absorb(&mut self, relation: &str, other: &Self) {
        let line = format!("{relation}, {}.", other.summary);
        if other.summary != self.summary && !self.evidence.contains(&line) {
            self.evidence.push(line);
        }
        if self.effect.is_empty() && !other.effect.is_empty() {
            self.effect.clone_from(&other.effect);
            self.since = other.since;
        }
    }

    /// Returns the remedy's sentence, or the table's for a problem without a remedy of its own.
    pub fn advice(&self) -> Option<String> {
        let Remedy { text, commands, .. } = &self.remedy;
        let is_general = self.status != Status::Ok && text.is_empty() && commands.is_empty();
        Some(if is_general { self.code.advice() } else { text.clone() }).filter(|it| !it.is_empty())
    }

    fn effect_line(&self) -> Option<String> {
        let start = self.since.map(|at| Timestamp(at.0 - at.0 % 1_000_000_000));
        match (self.effect.trim_end_matches('.'), start) {
            ("", None) => None,
            ("", Some(start)) => Some(format!("Since {start}.")),
            (_, None) => Some(self.effect.clone()),
            (effect, Some(start)) => Some(format!("{effect} since {start}.")),
        }
    }

    /// Returns the effect, the evidence and the advice without labels, as in the field `Details`.
    pub fn details(&self) -> Vec<String> {
        let has_host = !self.remedy.host.is_empty();
        let host = has_host.then(|| format!("Do this on {}.", self.remedy.host));
        let facts = self.effect_line().into_iter().chain(self.evidence.iter().cloned());
        facts.chain(self.advice()).chain(host).collect()
    }

    /// Returns the lines between the summary and the commands. The first line of each field has
    /// its label. With `names_cluster`, a sentence is given its place even if that is this cluster.
    pub fn fields(&self, names_cluster: bool) -> Vec<(&'static str, String)> {
        let remedy = &self.remedy;
        let has_place = names_cluster || !remedy.peer.is_empty() || !remedy.host.is_empty();
        let fix: Vec<String> = match (self.advice(), remedy.instruction()) {
            (Some(advice), None) if has_place => {
                let mut line = format!("{}: {advice}", remedy.place());
                if let Some(first) = line.get_mut(..1) {
                    first.make_ascii_uppercase();
                }
                vec![line]
            }
            (None, None) if has_place && self.is_broken() => {
                vec![format!("Fix this {}.", remedy.place())]
            }
            (advice, instruction) => advice.into_iter().chain(instruction).collect(),
        };
        let effect: Vec<String> = self.effect_line().into_iter().collect();
        [("Effect", effect), ("Evidence", self.evidence.clone()), ("Fix", fix)]
            .into_iter()
            .flat_map(|(label, lines)| [label].into_iter().chain(std::iter::repeat("")).zip(lines))
            .collect()
    }

    pub fn is_broken(&self) -> bool {
        self.status == Status::Broken
    }
}

/// A finding in the words of the table: the first sentence of the meaning.
impl From<Code> for Finding {
    fn from(code: Code) -> Self {
        let cause = code.meaning().split(". ").next().unwrap_or_default();
        Self::new(code, clause(cause))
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
    fn released_fields_are_derived_and_all_round_trip() {
        let finding = Finding::new(Code::NodeMaintenance, "cause")
            .effect("Calls fail.")
            .since(Timestamp(0))
            .evidence("more")
            .fix("End it.")
            .in_peer("east")
            .on_host("n1")
            .command(Command::EndNodeMaintenance);
        let expected = json!({
            "Code": "node.maintenance", "Status": "broken", "Summary": "cause",
            "Details": [
                "Calls fail since 1970-01-01T00:00:00Z.", "more", "End it.", "Do this on n1.",
            ],
            "Actor": "east", "Commands": ["consul maint -disable"],
            "Effect": "Calls fail.", "Since": "1970-01-01T00:00:00Z", "Evidence": ["more"],
            "Remedy": "End it.", "Host": "n1", "Credential": "host",
        });
        assert_eq!(json!(finding), expected);
        for sent in [finding, Finding::new(Code::SidecarDown, "")] {
            assert_eq!(serde_json::from_value::<Finding>(json!(sent)).unwrap(), sent);
        }
    }

    #[test]
    fn finding_of_an_earlier_release_keeps_its_details() {
        let sent = json!({"Code": "sidecar.down", "Details": ["seen", "Start it."]});
        let finding: Finding = serde_json::from_value(sent).unwrap();
        assert_eq!(finding.evidence, ["seen"]);
        assert_eq!(finding.details(), ["seen", "Start it."]);
    }

    #[test]
    fn merged_finding_has_only_the_remedy_of_its_cause() {
        let mut cause = Finding::new(Code::SidecarDown, "a");
        let other = Finding::new(Code::ReachFailed, "b").fix("Open it.").command(Command::Doctor);
        cause.absorb("Also", &other);
        assert!(cause.remedy.commands().is_empty());
        assert_eq!(cause.restated(Code::DnsFailing, "c").details(), ["Also, b.", "Start it."]);
    }

    #[test]
    fn code_of_another_release_is_kept_verbatim() {
        let sent = json!({
            "Code": "intention.Later_Rule", "Status": "warning", "Summary": "", "Details": [],
            "Actor": "", "Commands": [], "Evidence": [],
        });
        let finding: Finding = serde_json::from_value(sent.clone()).unwrap();
        assert_eq!(finding.code.group(), Group::Intention);
        assert_eq!(serde_json::to_value(finding).unwrap(), sent);
    }

    #[test]
    fn problem_without_advice_is_explained_by_the_table() {
        let bare = Finding::new(Code::QuorumNoLeader, "");
        assert_eq!(bare.clone().evidence("seen").details(), ["seen", "See Outage recovery."]);
        assert_eq!(bare.clone().fix("first").fix("own").details(), ["own"]);
        assert!(bare.command(Command::Doctor).details().is_empty());
        assert!(Finding::new(Code::Traffic, "").details().is_empty());
        assert!(Finding::new(Code::decode("later"), "").details().is_empty());
    }

    #[test]
    fn code_permits_only_its_statuses_and_doubt_about_a_fault() {
        assert!(Code::DiskLow.permits(Status::Broken));
        assert!(Code::ExportMissing.permits(Status::Unknown));
        assert!(!Code::ExportMissing.permits(Status::Warning));
        assert!(!Code::TraceStale.permits(Status::Unknown));
    }

    #[test]
    fn code_alone_gives_the_cause_of_its_row() {
        let summary = |code: Code| Finding::from(code).summary;
        assert_eq!(summary(Code::MigrationOldAgent), "some agents are older than Consul 1.14");
        assert_eq!(summary(Code::MigrationDataLost), "the import would lose data");
        assert!(summary(Code::MigrationVaultEnvironment).starts_with("Vault was reached"));
    }
}
