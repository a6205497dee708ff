//! The table of the cases in which a verdict may differ from the outcome of the calls.
//!
//! A row is decided by a finding's fields, and by what the test itself did and saw. No field says
//! that failures are intermittent or affect only one instance, so the caller's own record and the
//! layout must show that.

use std::time::Duration;

use product_tests::project;
use serde_json::{Value, json};

use super::caller::Call;

/// Maximum time from a call to the report that has it.
const REPORT_DELAY: Duration = Duration::from_secs(10);
/// Minimum time between two episodes. The documented 3 s lie between a proxy's reports, each of
/// which can be a second off.
const EPISODE_GAP: Duration = Duration::from_secs(1);

const FAILED_CALLS: &[&str] =
    &["traffic.*", "inbound.*", "local-gateway.cannot-reach", "local-gateway.not-forwarded"];

const TABLE: [Exception; 4] = [
    Exception {
        codes: FAILED_CALLS,
        statuses: &["warning"],
        condition: Condition::Recurred { episodes: 3, within: Duration::from_mins(5) },
        allowance: Allowance::Ignore,
        limit: ("reference/diagnosis.md", "Three episodes, and 1% of the calls"),
        is_defect: false,
    },
    Exception {
        codes: FAILED_CALLS,
        statuses: &["broken"],
        condition: Condition::Recurred { episodes: 5, within: Duration::from_mins(1) },
        allowance: Allowance::Ignore,
        limit: ("reference/diagnosis.md", "Broken if the mesh failed 5% of the last minute's"),
        is_defect: false,
    },
    Exception {
        codes: &["inbound.*"],
        statuses: &["broken"],
        condition: Condition::SeveralTcpInstances,
        allowance: Allowance::DoctorIsLate,
        limit: ("reference/diagnosis.md", "broken for about 14 seconds"),
        is_defect: false,
    },
    Exception {
        codes: &["intention.denied"],
        statuses: &["broken", "unknown"],
        condition: Condition::CallerDeniedByName,
        allowance: Allowance::DoctorOnlyWarns,
        limit: ("diagnosis/cluster.md", "Calls that a `deny` intention for that caller stops"),
        is_defect: false,
    },
];

pub(super) struct Exception {
    /// A final `*` stands for any ending.
    codes: &'static [&'static str],
    statuses: &'static [&'static str],
    condition: Condition,
    allowance: Allowance,
    /// A page under `docs`, and the words in which it states the limit.
    limit: (&'static str, &'static str),
    /// `true` if the product is wrong. Its fix deletes the row.
    pub(super) is_defect: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Allowance {
    /// While all calls succeed, the finding does not count.
    Ignore,
    /// While all calls succeed, `doctor` has more time to drop the finding.
    DoctorIsLate,
    /// While calls fail and the trace has the finding, `doctor` may exit with 0 and a warning.
    DoctorOnlyWarns,
}

enum Condition {
    /// The caller saw this many episodes after the finding's `Since`, the last `within` this time.
    Recurred {
        episodes: usize,
        within: Duration,
    },
    SeveralTcpInstances,
    CallerDeniedByName,
}

/// The facts that the test knows without asking the product.
#[derive(Default)]
pub(super) struct Facts {
    /// Start of the diagnosis, since the Unix epoch.
    pub(super) time: Duration,
    /// Age at `time` of the last failed call of each episode.
    pub(super) episodes: Vec<Duration>,
    pub(super) has_several_tcp_instances: bool,
    pub(super) is_caller_denied_by_name: bool,
}

impl Facts {
    /// Returns the row that grants `allowance` for `finding`.
    pub(super) fn exception(&self, allowance: Allowance, finding: &Value) -> Option<Exception> {
        let code = finding["Code"].as_str()?;
        let is_code = |it: &&str| it.strip_suffix('*').map_or(code == *it, |s| code.starts_with(s));
        TABLE.into_iter().find(|row| {
            row.allowance == allowance
                && row.codes.iter().any(is_code)
                && row.statuses.iter().any(|status| finding["Status"] == *status)
                && self.meets(&row.condition, finding)
        })
    }

    fn meets(&self, condition: &Condition, finding: &Value) -> bool {
        match *condition {
            Condition::Recurred { episodes, within } => {
                let count =
                    |age| self.episodes.iter().filter(|it| **it <= age + REPORT_DELAY).count();
                count(within) > 0 && self.age_of(finding).is_some_and(|age| count(age) >= episodes)
            }
            Condition::SeveralTcpInstances => self.has_several_tcp_instances,
            Condition::CallerDeniedByName => self.is_caller_denied_by_name,
        }
    }

    fn age_of(&self, finding: &Value) -> Option<Duration> {
        let since: model::Timestamp = serde_json::from_value(finding.get("Since")?.clone()).ok()?;
        self.time.checked_sub(Duration::from_nanos(since.0.try_into().ok()?))
    }
}

/// Returns the last failed call of each episode.
pub(super) fn episodes(calls: &[Call]) -> Vec<&Call> {
    let mut ends: Vec<&Call> = Vec::new();
    for run in calls.split(|call| call.error.is_none()).filter(|run| !run.is_empty()) {
        ends.pop_if(|previous| run[0].end - previous.end < EPISODE_GAP);
        ends.extend(run.last());
    }
    ends
}

#[test]
fn manual_states_the_limit_of_each_exception() {
    for Exception { limit: (page, words), .. } in TABLE {
        let text = std::fs::read_to_string(project::path(format!("docs/{page}"))).unwrap();
        let text = text.split_whitespace().collect::<Vec<_>>().join(" ");
        assert!(text.contains(words), "{page} lacks {words:?}");
    }
}

#[test]
fn recurrence_needs_enough_recent_episodes_since_the_finding_began() {
    for (code, status, ages, is_ignored) in [
        ("traffic.connect", "warning", &[90, 60, 30][..], true),
        ("traffic.connect", "warning", &[500, 60, 30], false),
        ("traffic.connect", "broken", &[90, 60, 30], false),
        ("inbound.reset", "broken", &[150, 120, 90, 60, 30], true),
        ("inbound.reset", "broken", &[200, 180, 150, 120, 90], false),
        ("sidecar.down", "warning", &[90, 60, 30], false),
    ] {
        let episodes = ages.iter().copied().map(Duration::from_secs).collect();
        let facts = Facts { time: Duration::from_mins(10), episodes, ..Facts::default() };
        let finding = json!({"Code": code, "Status": status, "Since": "1970-01-01T00:05:00Z"});
        let found = facts.exception(Allowance::Ignore, &finding);
        assert_eq!(found.is_some(), is_ignored, "{finding} after {ages:?}");
    }
}
