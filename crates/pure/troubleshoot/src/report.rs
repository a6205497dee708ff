//! Findings, which every diagnostic endpoint and command reports.

use std::fmt;

use serde::{Deserialize, Serialize};

/// Exit code of a diagnostic command that could not run. See [`Status::exit_code`] for the others.
pub const EXIT_COULD_NOT_RUN: u8 = 2;

/// The outcome of a check.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Status {
    Ok,
    /// Working, but at risk or not as configured.
    Warning,
    Broken,
    /// Not checked. A status that only a later version knows is also read as this one.
    #[default]
    #[serde(other)]
    Unknown,
}

impl Status {
    /// Returns the most severe status of `findings`, or `Ok` if there are none.
    pub fn of<'a>(findings: impl IntoIterator<Item = &'a Finding>) -> Self {
        findings.into_iter().map(|finding| finding.status).fold(Self::Ok, Self::worse)
    }

    /// Returns the more severe status. An unchecked part may be broken, so it outranks a warning.
    #[must_use]
    pub const fn worse(self, other: Self) -> Self {
        if other.severity() > self.severity() { other } else { self }
    }

    /// Returns a rank for sorting, from 0 for `Ok` to 3 for `Broken`.
    pub const fn severity(self) -> u8 {
        match self {
            Self::Ok => 0,
            Self::Warning => 1,
            Self::Unknown => 2,
            Self::Broken => 3,
        }
    }

    pub const fn exit_code(self) -> u8 {
        match self {
            Self::Ok | Self::Warning => 0,
            Self::Broken => 1,
            Self::Unknown => 3,
        }
    }
}

impl fmt::Display for Status {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::Ok => "OK",
            Self::Warning => "WARNING",
            Self::Broken => "BROKEN",
            Self::Unknown => "UNKNOWN",
        })
    }
}

/// The result of one check, with its remedy. The text is not escaped for a terminal or for HTML.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct Finding {
    /// Stable identifier for scripts, as `hop.condition`: `upstream.missing`. A check that passed
    /// has the name of its hop alone.
    pub code: String,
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
    pub fn new(status: Status, code: impl Into<String>, summary: impl Into<String>) -> Self {
        Self { code: code.into(), status, summary: summary.into(), ..Self::default() }
    }

    pub fn ok(code: impl Into<String>, summary: impl Into<String>) -> Self {
        Self::new(Status::Ok, code, summary)
    }

    pub fn warning(code: impl Into<String>, summary: impl Into<String>) -> Self {
        Self::new(Status::Warning, code, summary)
    }

    pub fn broken(code: impl Into<String>, summary: impl Into<String>) -> Self {
        Self::new(Status::Broken, code, summary)
    }

    pub fn unknown(code: impl Into<String>, summary: impl Into<String>) -> Self {
        Self::new(Status::Unknown, code, summary)
    }

    /// Reports that `subject` was not checked because the token lacks `permission`.
    pub fn needs(code: impl Into<String>, subject: &str, permission: &str) -> Self {
        Self::unknown(code, format!("{subject} is unknown: needs {permission}"))
    }

    #[must_use]
    pub fn detail(mut self, line: impl Into<String>) -> Self {
        self.details.push(line.into());
        self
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

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn unknown_outranks_warning_but_not_broken() {
        let mut findings = vec![Finding::ok("a", ""), Finding::warning("b", "")];
        assert_eq!(Status::of(&findings).exit_code(), 0);
        findings.insert(0, Finding::unknown("c", ""));
        assert_eq!(Status::of(&findings).exit_code(), 3);
        findings.insert(0, Finding::broken("d", ""));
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
        let finding = Finding::broken("a.b", "cause").detail("more").actor("east").command("fix");
        let expected = json!({
            "Code": "a.b", "Status": "broken", "Summary": "cause", "Details": ["more"],
            "Actor": "east", "Commands": ["fix"],
        });
        assert_eq!(serde_json::to_value(finding).unwrap(), expected);
    }
}
