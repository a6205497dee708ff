//! The findings about the lasting failures that an agent's components have raised.

use std::time::Duration;

use super::format_span;
use crate::report::{Code, Finding};

const MAX_QUOTED: usize = 5;
/// The text between a quoted message's age and the message. Released agents send it too.
const AFTER_AGE: &str = " ago: ";

/// Reports one kind of failure with the age and the text of its messages, or `None` without any.
pub fn finding(code: Code, summary: String, messages: &[(Duration, &str)]) -> Option<Finding> {
    let mut finding = Finding::new(code, summary);
    for (age, text) in messages.iter().take(MAX_QUOTED) {
        finding.evidence.push(format!("Logged {}{AFTER_AGE}{text}", format_span(age.as_secs())));
    }
    if let more @ 1.. = messages.len().saturating_sub(MAX_QUOTED) {
        finding.evidence.push(format!("Its log has {more} more."));
    }
    (!messages.is_empty()).then_some(finding)
}

/// Returns `true` if a finding with the code `cause` explains the `failure`.
fn explains(cause: &Code, failure: &Code) -> bool {
    let is_outage = matches!(cause, Code::QuorumNoLeader | Code::QuorumNoServers);
    match failure {
        Code::FailureRepeated
        | Code::FailureJoin
        | Code::FailureTokenRotation
        | Code::FailureWatch
        | Code::FailureAutoEncrypt
        | Code::FailureProxy => is_outage,
        Code::FailureSync => {
            is_outage || matches!(cause, Code::ServerLink | Code::ServerCannotWrite)
        }
        Code::FailureLeaf => is_outage || *cause == Code::CaCannotSign,
        Code::FailureGossip => matches!(
            cause,
            Code::GossipUdpBlocked
                | Code::GossipUndecryptable
                | Code::GossipKeyMissing
                | Code::MemberFailed
        ),
        Code::FailureRpc => {
            matches!(cause, Code::AgentDisconnected | Code::ServerUnreachable | Code::ServerLink)
        }
        _ => false,
    }
}

/// Removes the failures that another of the `findings` explains, and those that several agents
/// report alike, as when all servers refuse one join.
pub(super) fn drop_consequences(findings: &mut Vec<Finding>) {
    let codes: Vec<Code> = findings.iter().map(|finding| finding.code.clone()).collect();
    for finding in std::mem::take(findings) {
        if codes.iter().any(|cause| explains(cause, &finding.code)) {
            continue;
        }
        let quoted = messages(&finding);
        let is_alike = |other: &&mut Finding| {
            other.code == finding.code
                && !quoted.is_empty()
                && quoted.iter().all(|text| messages(other).contains(text))
        };
        match findings.iter_mut().find(is_alike) {
            Some(first) => first.absorb("Likewise", &finding),
            None => findings.push(finding),
        }
    }
}

/// Returns the messages that [`finding`] has quoted.
fn messages(finding: &Finding) -> Vec<&str> {
    finding.evidence.iter().filter_map(|line| Some(line.split_once(AFTER_AGE)?.1)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn full_connection_limit_is_broken_until_the_failure_ends() {
        let messages = [(Duration::from_secs(30), "127.0.0.1 holds 200 HTTP connections")];
        assert!(finding(Code::FailureConnections, String::new(), &messages).unwrap().is_broken());
        assert_eq!(finding(Code::FailureConnections, String::new(), &[]), None);
    }

    #[test]
    fn one_refused_join_is_one_finding() {
        let rejections = [("s1", 0, "c1"), ("s2", 3, "c1"), ("s3", 3, "c2")];
        let found = rejections.map(|(node, age, text)| {
            let messages = [(Duration::from_secs(age), text)];
            finding(Code::JoinRefused, format!("{node} refuses"), &messages).unwrap()
        });
        let mut findings = found.to_vec();
        drop_consequences(&mut findings);
        assert_eq!(findings.len(), 2);
        assert_eq!(findings[0].evidence.last().unwrap(), "Likewise, s2 refuses.");
    }
}
