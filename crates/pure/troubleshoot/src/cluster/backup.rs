//! Evaluates the backups of one server.

use std::time::Duration;

use super::{format_span, one_line};
use crate::report::{Code, Finding};

/// The finding codes for which every agent reports the gauge `doctor.findings`, even if it is 0.
pub const GAUGE_CODES: [Code; 4] =
    [Code::BackupFailing, Code::BackupOverdue, Code::BackupDamaged, Code::BackupNotCopied];

/// Maximum number of damaged files that a finding names.
const MAX_NAMED: usize = 3;

/// Bounds of the delay after which a backup is overdue. The delay is one backup interval, clamped
/// to these bounds.
const MIN_DELAY: Duration = Duration::from_secs(5);
const MAX_DELAY: Duration = Duration::from_secs(600);

/// The cause of a failed attempt.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum BackupError {
    /// No leader confirmed that the server's data is current.
    NoLeader,
    Storage(String),
}

#[derive(Clone, Debug, Default)]
pub struct BackupFacts {
    pub interval: Duration,
    /// Age of the newest verified backup.
    pub age: Option<Duration>,
    /// Time for which the server has been trying to save the next backup.
    pub delay: Duration,
    pub error: Option<BackupError>,
    /// Number of retained files, including the damaged ones.
    pub retained: usize,
    /// The path and the fault of each retained file that cannot be read back.
    pub damaged: Vec<String>,
    /// The reason that the last run of `backup.command` failed.
    pub copy_error: Option<String>,
}

/// Reports the problems of the schedule, of the retained files and of `backup.command`.
pub fn findings(node: &str, facts: &BackupFacts, may_read_agent: bool) -> Vec<Finding> {
    let damaged = (!facts.damaged.is_empty()).then(|| {
        let count = facts.damaged.len();
        let total = facts.retained;
        let summary = format!("{node} cannot read back {count} of its {total} retained backups");
        let named = facts.damaged.iter().take(if may_read_agent { MAX_NAMED } else { 0 });
        let details = named.map(|file| format!("{}.", one_line(file)));
        Finding::new(Code::BackupDamaged, summary).evidence_lines(details)
    });
    let not_copied = facts.copy_error.as_ref().map(|cause| {
        Finding::new(Code::BackupNotCopied, format!("backup.command fails on {node}"))
            .evidence(format!("Cause: {}.", one_line(cause)))
    });
    let found = [finding(node, facts, may_read_agent), damaged, not_copied];
    found.into_iter().flatten().map(|finding| finding.on_host(node)).collect()
}

/// Reports that a leader has raised the apply version from `version` without a backup.
pub fn upgrade_finding(node: &str, version: u32, cause: &str, may_read_agent: bool) -> Finding {
    let cause = if may_read_agent { cause } else { "shown with agent:read" };
    let summary = format!("{node} saved no backup before the apply version rose from {version}");
    Finding::new(Code::BackupBeforeUpgrade, summary)
        .effect("The previous release can restore only an older backup.")
        .evidence(format!("Cause: {}.", one_line(cause)))
        .on_host(node)
}

/// Reports a failing or overdue backup. A storage error names paths from the configuration, so it
/// is quoted only if the caller `may_read_agent`.
fn finding(node: &str, facts: &BackupFacts, may_read_agent: bool) -> Option<Finding> {
    let overdue = || Finding::new(Code::BackupOverdue, format!("the backup of {node} is overdue"));
    let finding = match &facts.error {
        Some(BackupError::Storage(cause)) => {
            let cause = if may_read_agent { cause.as_str() } else { "shown with agent:read" };
            Finding::new(Code::BackupFailing, format!("the backups of {node} fail"))
                .evidence(format!("Cause: {}.", one_line(cause)))
                .evidence("It retries every minute, and at once after consul reload.")
        }
        _ if facts.delay < facts.interval.clamp(MIN_DELAY, MAX_DELAY) => return None,
        Some(BackupError::NoLeader) => {
            overdue().evidence("No leader confirms that its data is current.").fix(
                "Restore the quorum or its connection to the leader. To save its data as it is, \
                 run `consul snapshot save -stale`.",
            )
        }
        None => overdue().evidence("The backup has not finished.").fix(
            "Check that the file system of backup.directory responds, or raise backup.interval.",
        ),
    };
    Some(finding.evidence(match facts.age {
        Some(age) => format!("Its newest backup is {} old.", format_span(age.as_secs())),
        None => "It has no verified backup.".to_owned(),
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn backup_is_overdue_after_one_interval_or_ten_minutes() {
        for (interval, limit) in [(1, 5), (60, 60), (86_400, 600)] {
            for error in [None, Some(BackupError::NoLeader)] {
                let code = |delay| {
                    let interval = Duration::from_secs(interval);
                    let delay = Duration::from_secs(delay);
                    let facts = BackupFacts {
                        interval,
                        delay,
                        error: error.clone(),
                        ..BackupFacts::default()
                    };
                    finding("s1", &facts, true).map(|finding| finding.code)
                };
                assert_eq!(code(limit - 1), None);
                assert_eq!(code(limit), Some(Code::BackupOverdue));
            }
        }
    }

    #[test]
    fn damaged_files_and_failed_copies_are_reported_beside_a_working_schedule() {
        let facts = BackupFacts {
            retained: 24,
            damaged: vec!["/mnt/a.snap: truncated".to_owned()],
            copy_error: Some("exit status: 7".to_owned()),
            ..BackupFacts::default()
        };
        for may_read in [false, true] {
            let found = findings("s1", &facts, may_read);
            let codes: Vec<Code> = found.iter().map(|finding| finding.code.clone()).collect();
            assert_eq!(codes, [Code::BackupDamaged, Code::BackupNotCopied]);
            assert_eq!(found[0].evidence.concat().contains("/mnt"), may_read);
        }
        assert!(findings("s1", &BackupFacts::default(), true).is_empty());
    }

    #[test]
    fn storage_error_is_reported_at_once_and_quoted_only_with_agent_read() {
        let error = Some(BackupError::Storage("/mnt is full".to_owned()));
        let facts = BackupFacts { error, ..BackupFacts::default() };
        for may_read in [false, true] {
            let finding = finding("s1", &facts, may_read).unwrap();
            assert_eq!(finding.code, Code::BackupFailing);
            assert_eq!(finding.evidence.concat().contains("/mnt"), may_read);
        }
    }
}
