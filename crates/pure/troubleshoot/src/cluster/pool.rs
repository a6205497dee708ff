//! Evaluates the members of the LAN gossip pool and their keys. The facts hold no key material.

use std::collections::{BTreeMap, BTreeSet};

use super::{MAX_LISTED, agents::Probe, list_names};
use crate::commands::{Command, Scope};
use crate::report::{Code, Finding, Status};

/// The gossip pool as the asking agent sees it.
#[derive(Clone, Debug, Default)]
pub struct PoolFacts {
    /// Failed members that the caller may read.
    pub failed: Vec<FailedMember>,
    /// Members that the caller may read and that have left.
    pub left: Vec<String>,
    /// Living members that the caller may read and that say that they cannot sync.
    pub stale: Vec<String>,
    /// Names of the members that the caller may read and that have not left, by IP address.
    pub names_by_ip: BTreeMap<String, Vec<String>>,
    /// Living HashiCorp Consul servers that the caller may read.
    pub consul_servers: Vec<String>,
    /// Living Consul client agents of an unsupported version that the caller may read.
    pub consul_clients: Vec<String>,
    /// Living client agents that the caller may read, with their `default_intention` tags.
    pub default_intentions: Vec<(String, String)>,
    /// `true` if ACLs may hide members from the caller.
    pub is_filtered: bool,
    pub keys: Keys,
    pub dependent_rules: DependentRules,
}

/// The intentions that Consul's client agents enforce only if they deny by default.
#[derive(Clone, Debug, Default)]
pub struct DependentRules {
    pub nodes_by_rule: BTreeMap<String, BTreeSet<String>>,
    /// The reason why `nodes_by_rule` may be incomplete, such as a failed or filtered query.
    pub error: Option<String>,
}

#[derive(Clone, Debug)]
pub struct FailedMember {
    pub name: String,
    pub partition: String,
}

/// The result of asking all members for their gossip keys.
#[derive(Clone, Debug, Default)]
pub enum Keys {
    /// Gossip is not encrypted.
    #[default]
    Unused,
    Denied,
    /// The query could not be made, for this reason.
    Failed(String),
    Listed(KeySurvey),
}

#[derive(Clone, Debug, Default)]
pub struct KeySurvey {
    pub keys: Vec<KeySpread>,
    /// Living members that did not respond.
    pub silent: Vec<String>,
    /// Members that responded with an error, usually because they have no key.
    pub failing: Vec<String>,
}

/// The distribution of one key.
#[derive(Clone, Debug, Default)]
pub struct KeySpread {
    /// Number of members that encrypt with the key.
    pub primary: usize,
    /// Members that lack the key.
    pub missing: Vec<String>,
}

/// Evaluates the gossip pool. Unreachable `servers` are not reported as failed members, because
/// they have their own findings. Likewise, a member that did not list its keys is not reported if
/// `is_explained` returns `true` for it.
pub(super) fn findings(
    pool: &PoolFacts,
    servers: &[&Probe],
    is_explained: &dyn Fn(&str) -> bool,
) -> Vec<Finding> {
    let unreachable = servers.iter().filter(|server| server.is_unreachable());
    let unreachable: Vec<&str> = unreachable.map(|server| server.name.as_str()).collect();
    let is_new = |member: &&FailedMember| !unreachable.contains(&member.name.as_str());
    let failed: Vec<&FailedMember> = pool.failed.iter().filter(is_new).collect();
    let evaluate = |member: &&FailedMember| {
        failed_member(member, servers.iter().any(|server| server.name == member.name))
    };
    let mut findings: Vec<_> = failed.iter().take(MAX_LISTED).map(evaluate).collect();
    if let more @ 1.. = failed.len().saturating_sub(MAX_LISTED) {
        findings.push(
            Finding::new(Code::MemberFailed, format!("{more} more agents have failed"))
                .fix("List them with `consul members -status=failed`."),
        );
    }
    if !pool.consul_servers.is_empty() {
        let names = list_names(&pool.consul_servers);
        findings.push(
            Finding::new(Code::VersionConsulServer, format!("Consul servers are alive: {names}"))
                .effect(
                    "They answer Consul's agents with outdated data, and accept deleted tokens.",
                ),
        );
    }
    if !pool.consul_clients.is_empty() {
        let summary =
            format!("unsupported Consul client agents: {}", list_names(&pool.consul_clients));
        findings.push(Finding::new(Code::VersionConsulClient, summary));
    }
    findings.extend(rule_findings(&pool.dependent_rules));
    if pool.is_filtered {
        let subject = "the state of the other agents";
        findings.push(Finding::needs(Code::MemberNotChecked, subject, "node:read on all nodes"));
    }
    let subject = "the state of the gossip keys";
    match &pool.keys {
        Keys::Unused => {}
        Keys::Denied => {
            findings.push(Finding::needs(Code::GossipNotChecked, subject, "keyring:read"))
        }
        Keys::Failed(cause) => findings
            .push(Finding::new(Code::GossipNotChecked, format!("{subject} is unknown: {cause}"))),
        Keys::Listed(survey) => findings.extend(key_findings(survey, is_explained)),
    }
    findings
}

fn rule_findings(rules: &DependentRules) -> Vec<Finding> {
    let mut findings = Vec::new();
    if !rules.nodes_by_rule.is_empty() {
        let nodes: BTreeSet<&String> = rules.nodes_by_rule.values().flatten().collect();
        let summary = "some intentions are enforced only if Consul's client agents deny by default";
        findings.push(
            Finding::new(Code::IntentionConsulAgent, summary)
                .evidence(format!(
                    "Intentions: {}",
                    list_names(&Vec::from_iter(rules.nodes_by_rule.keys()))
                ))
                .evidence(format!("Agents: {}", list_names(&Vec::from_iter(nodes)))),
        );
    }
    if let Some(cause) = &rules.error {
        let summary = format!("the intentions on Consul's client agents were not checked: {cause}");
        findings.push(Finding::new(Code::IntentionNotChecked, summary));
    }
    findings
}

fn failed_member(member: &FailedMember, is_running: bool) -> Finding {
    let FailedMember { name, partition } = member;
    let finding =
        Finding::new(Code::MemberFailed, format!("agent {name} does not respond to gossip"));
    if is_running {
        return finding
            .evidence("It is running.")
            .fix("Allow TCP and UDP on its port 8301.")
            .on_host(name);
    }
    finding
        .effect("Its services are critical.")
        .fix(format!(
            "Start {name} if it has stopped, and otherwise open TCP and UDP port 8301 there. \
             Only if it is gone for good, remove it and its services with this command."
        ))
        .command(Command::ForceLeave { scope: Scope::partition(partition), node: name })
}

fn key_findings(survey: &KeySurvey, is_explained: &dyn Fn(&str) -> bool) -> Vec<Finding> {
    let mut findings = Vec::new();
    for key in survey.keys.iter().filter(|key| !key.missing.is_empty()) {
        let (status, effect) = match key.primary {
            0 => (Status::Warning, "No agent encrypts with that key yet."),
            _ => (Status::Broken, "They cannot read the agents that encrypt with that key."),
        };
        let summary = format!("a gossip key is missing on {}", list_names(&key.missing));
        findings
            .push(Finding::new(Code::GossipKeyMissing, summary).with_status(status).effect(effect));
    }
    if !survey.failing.is_empty() {
        let summary = format!("no gossip key is installed on {}", list_names(&survey.failing));
        findings.push(
            Finding::new(Code::GossipKeyMissing, summary)
                .fix("Set encrypt to the pool's primary key there, and restart those agents."),
        );
    }
    if let count @ 2.. = survey.keys.iter().filter(|key| key.primary > 0).count() {
        let summary = format!("the agents encrypt gossip with {count} different primary keys");
        findings.push(Finding::new(Code::GossipPrimaryKey, summary));
    }
    let silent: Vec<&String> = survey.silent.iter().filter(|name| !is_explained(name)).collect();
    if !silent.is_empty() {
        let summary =
            format!("the gossip keys of {} are unknown: no response", list_names(&silent));
        findings.push(
            Finding::new(Code::GossipNotChecked, summary)
                .fix("The query uses UDP. If this persists, allow UDP on their gossip port."),
        );
    }
    findings
}
