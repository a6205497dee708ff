//! Reports the services and checks that an agent cannot write to the catalog.

use syntax::shell::quoted;

use super::{agents::Probe, list_names};
use crate::commands::tenancy_flag;
use crate::report::{Code, Finding};

/// A service or check whose write or removal the servers denied or rejected in the last sync.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct BlockedRow {
    /// `service` or `check`, or `node` if the agent's partition is missing.
    pub kind: &'static str,
    pub id: String,
    /// The error and its remedy.
    pub reason: String,
    pub effect: Effect,
}

/// The consequence of a blocked row for the callers of its instance.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Effect {
    /// The catalog lacks the latest change.
    Outdated,
    /// A check has failed, and the instance is not in the catalog.
    Withdrawn,
    /// A check has failed, and the agent token could not take the instance out of discovery.
    FalselyHealthy,
}

pub fn finding(node: &str, rows: &[BlockedRow]) -> Option<Finding> {
    if rows.is_empty() {
        return None;
    }
    let names: Vec<String> = rows.iter().map(|row| format!("{} {}", row.kind, row.id)).collect();
    let summary = format!("{node} cannot sync {} to the catalog", list_names(&names));
    let mut finding = Finding::new(Code::SyncBlocked, summary).on_host(node);
    for (name, row) in names.iter().zip(rows) {
        let effect = match row.effect {
            Effect::Outdated => "",
            Effect::Withdrawn => " After a failed check, the instance is out of the catalog.",
            Effect::FalselyHealthy => {
                finding.remedy.text = format!(
                    "Set acl.tokens.agent to a token with node:write on {node}, and register \
                     the instance again with a valid token."
                );
                " A check has failed, but the catalog may still say passing."
            }
        };
        finding.evidence.push(format!("{name}: {}.{effect}", row.reason));
    }
    Some(finding)
}

/// Reports the nodes whose health is marked as stale.
pub fn stale_health<T: AsRef<str>>(nodes: &[T]) -> Option<Finding> {
    let names = list_names(nodes);
    (!nodes.is_empty()).then(|| {
        let summary = format!("the health of {names} is stale: the agent is alive but cannot sync");
        Finding::new(Code::HealthStale, summary)
            .effect("A failed instance there can still appear healthy, and get calls.")
            .fix(format!("For the cause, run `consul doctor` on {names}."))
    })
}

/// Reports the `stale` agents, which cannot update their health in the catalog. If a finding
/// already names an agent's cause, that finding gets a line of evidence instead.
pub(super) fn add_stale_agents(findings: &mut Vec<Finding>, stale: &[String], agents: &[Probe]) {
    let causes = [
        Code::AgentDisconnected,
        Code::AgentTokenRejected,
        Code::AgentTokenDenied,
        Code::SyncBlocked,
        Code::FailureSync,
    ];
    let mut unexplained = Vec::new();
    for name in stale {
        let probe = agents.iter().find(|probe| probe.name == *name);
        if probe.is_some_and(|it| it.address.is_some() && it.is_unreachable()) {
            continue;
        }
        let report = probe.and_then(Probe::report);
        let mut own = report.into_iter().flat_map(|report| &report.findings);
        let Some(cause) = own.find(|finding| causes.contains(&finding.code)) else {
            unexplained.push(name);
            continue;
        };
        if let Some(finding) = findings.iter_mut().find(|it| it.summary == cause.summary) {
            finding.evidence.push("Its health in the catalog is marked stale.".into());
        } else if cause.code == Code::FailureSync {
            unexplained.push(name);
        }
    }
    findings.extend(stale_health(&unexplained));
}

/// Returns advice on creating an agent token in `partition`, or `None` for the default partition.
pub fn partition_advice(partition: &str) -> Option<String> {
    let flag = tenancy_flag("partition=", partition);
    let name = quoted(partition);
    (!matches!(partition, "" | model::tenancy::DEFAULT)).then(|| {
        format!(
            "The partition must exist (consul partition create -name={name}), and the token must \
             be created with{flag}."
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::node::{Configuration, NodeFacts, findings};

    #[test]
    fn names_every_row_with_its_remedy() {
        assert!(finding("c1", &[]).is_none());
        let row = |index| BlockedRow {
            kind: "service",
            id: format!("web{index}"),
            reason: "register again".to_owned(),
            effect: Effect::Outdated,
        };
        let finding = finding("c1", &Vec::from_iter((0..12).map(row))).unwrap();
        assert!(finding.is_broken());
        assert_eq!(finding.evidence[11], "service web11: register again.");
    }

    #[test]
    fn denied_agent_token_names_the_partition() {
        let details = |partition: &str| {
            let configuration = Some(Configuration { is_node_denied: true, ..Default::default() });
            let node =
                NodeFacts { partition: partition.into(), configuration, ..Default::default() };
            findings(&node)[0].details().concat()
        };
        assert!(!details("default").contains("partition"));
        let text = details("finance");
        assert!(text.contains("create -name=finance") && text.contains("-partition=finance"));
    }
}
