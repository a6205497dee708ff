//! The reports of all client agents, which a server collects for the agent that was asked.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::{
    agents::{Outcome, Probe},
    list_names, own_findings,
};
use crate::report::{Code, Finding};

/// Maximum number of findings with the same code that are shown in full. The rest are summarized.
const MAX_DETAILED: usize = 3;

/// The result of asking client agents for their reports. It covers the living agents that run
/// Proconsul and that the caller may read.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ClientSurvey {
    /// Name of the server that asked the client agents. The times in `probes` are from its clock.
    pub server: String,
    pub probes: Vec<Probe>,
    /// The reason why no agent was asked.
    pub error: Option<String>,
}

impl ClientSurvey {
    /// Returns the names of the agents that did not respond, and so may just have stopped.
    pub fn unreachable(&self) -> Vec<String> {
        self.probes.iter().filter(|it| it.is_unreachable()).map(|it| it.name.clone()).collect()
    }
}

/// Returns the finding that is shown in place of an agent's own, if the caller lacks `agent:read`.
pub fn hidden(name: &str) -> Finding {
    Finding::needs(Code::AgentNotChecked, &format!("the state of {name}"), "agent:read")
}

/// Returns the finding that is shown if an agent withheld its own findings, because it could not
/// verify that the request came from a server.
pub fn withheld(name: &str, cause: &str) -> Finding {
    let summary = format!("{name} has findings, but could not give them to the server that asked");
    Finding::new(Code::AgentNotChecked, summary).evidence(format!("Cause: {cause}")).on_host(name)
}

pub(super) fn findings(survey: &ClientSurvey, asked: &str) -> Vec<Finding> {
    let mut groups: BTreeMap<_, Vec<(&str, Finding)>> = BTreeMap::new();
    for probe in survey.probes.iter().filter(|probe| probe.name != asked) {
        for finding in own_findings(probe, asked).into_iter().chain(silence(probe, &survey.server))
        {
            // An unreachable agent's finding may become a warning, so it must not stand for others.
            let key = (finding.code.clone(), finding.status.severity(), probe.is_unreachable());
            groups.entry(key).or_default().push((&probe.name, finding));
        }
    }
    let mut findings = Vec::new();
    for mut group in groups.into_values() {
        let rest = group.split_off(group.len().min(MAX_DETAILED));
        findings.extend(group.into_iter().map(|(_, finding)| finding));
        let mut names: Vec<&str> = rest.iter().map(|(name, _)| *name).collect();
        names.dedup();
        if let Some(last) = findings.last_mut().filter(|_| !names.is_empty()) {
            last.evidence
                .push(format!("Findings of this kind also concern {}.", list_names(&names)));
        }
    }
    findings.extend(survey.error.iter().map(|cause| {
        Finding::new(
            Code::AgentNotChecked,
            format!("the other client agents were not checked: {cause}"),
        )
        .fix("Run `consul doctor` on a server.")
    }));
    findings
}

fn silence(probe: &Probe, server: &str) -> Option<Finding> {
    let name = &probe.name;
    match &probe.outcome {
        // An agent that does not support the request is already reported by `version.skew`.
        Outcome::Responded { .. } | Outcome::Unsupported => None,
        Outcome::Rejected(cause) => Some(
            Finding::new(Code::AgentNotChecked, format!("{name} was not checked: {cause}"))
                .on_host(name),
        ),
        Outcome::Unreachable(cause) => {
            let summary = format!("{name} is alive in gossip, but does not respond to {server}");
            let remedy = format!(
                "If it still runs, allow TCP from {server} to its gossip port (ports.serf_lan, \
                 8301)."
            );
            let finding = Finding::new(Code::AgentNotChecked, summary).fix(remedy).on_host(name);
            Some(finding.evidence(format!("Cause: {cause}")))
        }
    }
}
