//! Names the agents whose settings allow the calls that a server denies by default.

use super::{agents::Probe, list_names, pool::PoolFacts};
use crate::report::{Code, Finding};

pub(super) fn finding(probes: &[Probe], pool: &PoolFacts) -> Option<Finding> {
    let servers = |denies: bool| -> Vec<&str> {
        let matching = probes.iter().filter(|probe| {
            let policy = probe.report().and_then(|report| report.denies_calls_by_default);
            probe.address.is_some() && policy == Some(denies)
        });
        matching.map(|probe| probe.name.as_str()).collect()
    };
    let clients = |policy: &str| -> Vec<&str> {
        let matching = pool.default_intentions.iter().filter(|(_, tag)| tag == policy);
        matching.map(|(name, _)| name.as_str()).collect()
    };
    let groups = [
        ("Servers that allow them, also for the client agents that they serve", servers(false)),
        ("Client agents that allow them with default_intention_policy", clients("allow")),
        ("Client agents that deny them only because their server does", clients("unset")),
    ];
    let groups = groups.iter().filter(|(_, names)| !names.is_empty());
    let details: Vec<String> =
        groups.map(|(group, names)| format!("{group}: {}", list_names(names))).collect();
    if details.is_empty() || servers(true).is_empty() {
        return None;
    }
    let summary = "the agents disagree about calls that match no intention";
    Some(Finding::new(Code::IntentionDefaultMismatch, summary).evidence_lines(details))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::agents::{AgentReport, Outcome};

    fn server(name: &str, denies_calls_by_default: Option<bool>) -> Probe {
        let report = AgentReport { denies_calls_by_default, ..AgentReport::default() };
        Probe {
            node_id: name.into(),
            name: name.into(),
            address: Some("10.0.0.1:8300".into()),
            outcome: Outcome::Responded { report, sent_ms: 0, received_ms: 0 },
        }
    }

    #[test]
    fn names_agents_only_if_a_server_denies() {
        let servers = [server("s1", Some(true)), server("old", None), server("s3", Some(false))];
        let mut pool = PoolFacts::default();
        assert_eq!(finding(&servers[..2], &pool), None);
        pool.default_intentions = vec![("a".into(), "unset".into()), ("b".into(), "allow".into())];
        assert_eq!(finding(&servers[1..], &pool), None);
        let details = finding(&servers, &pool).unwrap().evidence;
        let names = details.iter().filter_map(|line| Some(line.split_once(": ")?.1));
        assert_eq!(Vec::from_iter(names), ["s3", "b", "a"]);
    }
}
