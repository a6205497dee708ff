//! Turns an agent's logged warnings and errors into findings.
//!
//! [`FailureLog`] receives every warning and error, so a new log site is covered without further
//! work: its event is a finding while it keeps repeating. A site that logs a failure only once,
//! although the failure continues, names its kind in the field `doctor.code`. An event with the
//! target `recovered` ends that failure. The table in `kinds` has each kind's rule.

mod kinds;
#[cfg(test)]
mod tests;

use std::{collections::BTreeMap, time::Duration};

use self::kinds::{Kind, Rule};
use super::{format_span, one_line};
use crate::report::Finding;

/// Maximum number of entries of one kind. It bounds memory, because other hosts can cause failures
/// with any number of subjects.
const MAX_ENTRIES: usize = 32;
const MAX_QUOTED: usize = 5;
const MIN_REPEATS: u32 = 3;
/// Duration up to which repeated errors are expected, as during an election.
const MIN_SPAN: Duration = Duration::from_secs(5);
/// Bounds of the time without an event after which a repeating failure has ended. The maximum
/// allows for sites that log only once a minute.
const MIN_SILENCE: Duration = Duration::from_secs(10);
const MAX_SILENCE: Duration = Duration::from_secs(150);
/// Time for which [`Rule::Recent`] reports an event.
const RETENTION: Duration = Duration::from_secs(90);
/// Time for which [`Rule::Retried`] reports an event.
const RETRY_RETENTION: Duration = Duration::from_secs(180);

/// A warning or an error.
#[derive(Clone, Copy, Debug, Default)]
pub struct Logged<'a> {
    /// The module path, which selects the kind unless `code` is set.
    pub target: &'a str,
    pub code: Option<&'a str>,
    /// The object that fails, or else an identifier of the log site.
    pub subject: &'a str,
    pub text: &'a str,
}

/// The failures of one agent, by code and subject. Times are those of a monotonic clock.
#[derive(Debug, Default)]
pub struct FailureLog(BTreeMap<&'static str, BTreeMap<String, Entry>>);

#[derive(Debug, Default)]
struct Entry {
    first: Duration,
    last: Duration,
    /// The recent interval between events. The events of one burst do not shorten it.
    interval: Duration,
    count: u32,
    text: String,
}

impl Entry {
    fn has_ended(&self, rule: Rule, now: Duration) -> bool {
        let silence = now.saturating_sub(self.last);
        match rule {
            Rule::Repeating if self.is_lasting(rule, now) => {
                silence > (self.interval * 5 / 2).clamp(MIN_SILENCE, MAX_SILENCE)
            }
            Rule::Repeating => silence > MAX_SILENCE,
            Rule::Recent => silence > RETENTION,
            Rule::Retried => silence > RETRY_RETENTION,
            Rule::UntilRecovered => false,
        }
    }

    fn is_lasting(&self, rule: Rule, now: Duration) -> bool {
        rule != Rule::Repeating
            || self.count >= MIN_REPEATS && self.last.min(now) >= self.first + MIN_SPAN
    }
}

impl FailureLog {
    pub fn record(&mut self, event: Logged<'_>, now: Duration) {
        let Some(kind) = kinds::of_event(event.target, event.code) else { return };
        let entries = self.0.entry(kind.code.as_str()).or_default();
        entries.retain(|_, entry| !entry.has_ended(kind.rule, now));
        let mut subject = one_line(event.subject);
        if kind.rule == Rule::Repeating {
            // Add the text to the subject, because one site may log unrelated incidents. Omit words
            // with digits, because addresses, IDs and times vary within one incident.
            let text = one_line(event.text);
            subject.extend(
                text.split(' ').filter(|word| !word.contains(|it: char| it.is_ascii_digit())),
            );
        }
        if entries.len() >= MAX_ENTRIES && !entries.contains_key(&subject) {
            let oldest =
                entries.iter().min_by_key(|(_, it)| (it.is_lasting(kind.rule, now), it.last));
            let oldest = oldest.map(|(subject, _)| subject.clone()).unwrap_or_default();
            entries.remove(&oldest);
        }
        let new = || Entry { first: now, last: now, count: 1, ..Entry::default() };
        let entry = entries.entry(subject).or_insert_with(new);
        entry.text = one_line(event.text);
        // Count events less than a second apart as one, so that two isolated bursts do not reach
        // `MIN_REPEATS` and become a finding.
        let gap = now.saturating_sub(entry.last);
        if gap >= Duration::from_secs(1) {
            entry.interval = gap.max(entry.interval / 2);
            entry.count = entry.count.saturating_add(1);
            entry.last = now;
        }
    }

    /// Ends the failure of one subject, or of all subjects of the code.
    pub fn recover(&mut self, code: &str, subject: Option<&str>) {
        let Some(entries) = self.0.get_mut(code) else { return };
        match subject {
            Some(subject) => drop(entries.remove(&one_line(subject))),
            None => entries.clear(),
        }
    }

    /// Returns one finding for each kind of failure that the agent `node` currently has. A
    /// repeating failure counts only after `MIN_REPEATS` events that span at least `MIN_SPAN`.
    pub fn findings(&self, node: &str, now: Duration) -> Vec<Finding> {
        kinds::KINDS.iter().filter_map(|kind| self.finding(kind, node, now)).collect()
    }

    fn finding(&self, kind: &Kind, node: &str, now: Duration) -> Option<Finding> {
        let is_current =
            |entry: &&Entry| entry.is_lasting(kind.rule, now) && !entry.has_ended(kind.rule, now);
        let entries: Vec<&Entry> =
            self.0.get(kind.code.as_str())?.values().filter(is_current).collect();
        let mut finding = Finding::new(kind.code.clone(), format!("{node} {}", kind.summary));
        for entry in entries.iter().take(MAX_QUOTED) {
            let age = format_span(now.saturating_sub(entry.last).as_secs());
            finding.details.push(format!("Logged {age} ago: {}", entry.text));
        }
        if let more @ 1.. = entries.len().saturating_sub(MAX_QUOTED) {
            finding.details.push(format!("Its log has {more} more."));
        }
        finding.details.push(kind.code.remedy().to_owned());
        if kind.rule == Rule::Recent {
            finding.details.push("This finding ends at most 90 s after the last message.".into());
        }
        (!entries.is_empty()).then_some(finding)
    }
}

/// Removes the failures that another of the `findings` explains, and those that several agents
/// report alike, as when all servers refuse one join.
pub(super) fn drop_consequences(findings: &mut Vec<Finding>) {
    for kind in kinds::KINDS {
        if kind.is_explained_by(findings) {
            findings.retain(|finding| finding.code != kind.code);
        }
    }
    let mut distinct: Vec<Finding> = Vec::new();
    for finding in findings.drain(..) {
        let is_logged = kinds::KINDS.iter().any(|kind| kind.code == finding.code);
        let is_alike = |other: &&mut Finding| {
            is_logged
                && other.code == finding.code
                && messages(&finding).all(|line| messages(other).any(|it| it == line))
        };
        match distinct.iter_mut().find(is_alike) {
            Some(first) => first.details.push(format!("Likewise, {}.", finding.summary)),
            None => distinct.push(finding),
        }
    }
    *findings = distinct;
}

/// Returns the details without the ages of the quoted messages.
fn messages(finding: &Finding) -> impl Iterator<Item = &str> {
    finding.details.iter().map(|line| line.split_once(" ago: ").map_or(&**line, |(_, text)| text))
}
