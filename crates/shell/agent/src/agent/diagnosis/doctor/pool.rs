//! Gathers the state of the gossip pool's members and keys.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use mesh::consul_agent::{Capabilities, DefaultDependentRules};
use model::{
    Caller, Scope, Str, Tenancy,
    acl::{Access, Names, Permission, Resource},
    join::Removal,
    member::{MemberStatus, tag},
};
use serf::{KeyReport, KeyUsage};
use server::{Identity, ReadOptions};
use state::query::ExcludedHosts;
use tokio::{sync::Mutex, time::Instant};
use troubleshoot::cluster::agents::{Outcome, Probe};
use troubleshoot::cluster::pool::{
    DependentRules, FailedMember, KeySpread, KeySurvey, Keys, PoolFacts,
};

use super::{require_read, viewer::Viewer};
use crate::Agent;

/// Maximum wait for the members to list their gossip keys.
const KEY_TIMEOUT: Duration = Duration::from_secs(4);
/// Time in which a rotation ends if every member responds.
const ROTATION_TIME: Duration = Duration::from_secs(1);
const RULES_TIMEOUT: Duration = Duration::from_secs(3);
const MAX_CACHED_AGE: Duration = Duration::from_secs(60);

/// The last survey of the gossip keys. It is locked during a query, so that concurrent diagnoses
/// share one query.
pub(super) type KeyCache = Mutex<Option<CachedSurvey>>;

#[derive(Debug)]
pub(super) struct CachedSurvey {
    end: Instant,
    /// Number of living members at the start. After a change, the survey may omit a member.
    members: usize,
    keys: Keys,
}

pub(super) async fn facts(
    agent: &Agent,
    viewer: &Viewer,
    identity: &Identity,
    allow_cached: bool,
) -> PoolFacts {
    let caller = &viewer.reader;
    let mut facts = PoolFacts { is_filtered: viewer.misses_nodes(), ..PoolFacts::default() };
    let mut agents = BTreeMap::new();
    for member in agent.pool().members().values().filter(|it| viewer.sees_member(it)) {
        let tenancy = Tenancy::of_partition(member.partition());
        let names = Names::Every;
        let read_all =
            Permission { resource: Resource::Node, access: Access::Read, names, tenancy };
        facts.is_filtered |= !identity.allows(&read_all);
        if !identity.can_read_node(&Scope::local(member.partition()), &(&member.name).into()) {
            continue;
        }
        let name = || member.name.to_string();
        if member.status == MemberStatus::Alive
            && let Some(policy) = member.tag(tag::DEFAULT_INTENTION)
        {
            facts.default_intentions.push((name(), policy.to_owned()));
        }
        if member.status == MemberStatus::Alive && member.tag(tag::STALE).is_some() {
            facts.stale.push(name());
        }
        if member.status != MemberStatus::Left {
            facts.names_by_ip.entry(member.address.ip().to_string()).or_default().push(name());
        }
        match member.status {
            MemberStatus::Failed => {
                let partition = member.partition().to_owned();
                facts.failed.push(FailedMember { name: name(), partition });
            }
            MemberStatus::Left => facts.left.push(name()),
            MemberStatus::Alive if member.is_consul_server() => facts.consul_servers.push(name()),
            MemberStatus::Alive if !member.is_proconsul() => {
                let build = member.tag(tag::BUILD);
                agents.insert(
                    name().to_lowercase(),
                    Capabilities::of_version(build.unwrap_or_default()),
                );
                facts.consul_clients.extend((!is_supported(build)).then(name));
            }
            _ => {}
        }
    }
    if !agents.is_empty() {
        facts.dependent_rules =
            Box::pin(dependent_rules(agent, caller, &DefaultDependentRules { agents })).await;
    }
    // The keys belong to the whole cluster, so they are no part of a team's diagnosis.
    facts.keys = if viewer.rules().is_some() || !agent.pool().serf().is_encrypted() {
        Keys::Unused
    } else if require_read(agent, caller, Resource::Keyring).is_err() {
        Keys::Denied
    } else {
        list_keys(agent, allow_cached).await
    };
    facts
}

/// Removes the members that `viewer` may not see from what the other members have reported.
pub(super) fn hide_members(
    agent: &Agent,
    viewer: &Viewer,
    pool: &mut PoolFacts,
    probes: &mut [Probe],
) {
    if viewer.confined().is_none() {
        return;
    }
    let members = agent.pool().members();
    let hide = |names: &mut Vec<String>| {
        names.retain(|name| members.get(name.as_str()).is_some_and(|it| viewer.sees_member(it)));
    };
    if let Keys::Listed(survey) = &mut pool.keys {
        hide(&mut survey.silent);
        hide(&mut survey.failing);
        survey.keys.iter_mut().for_each(|key| hide(&mut key.missing));
    }
    for probe in probes {
        if let Outcome::Responded { report, .. } = &mut probe.outcome {
            hide(&mut report.udp_failures);
        }
    }
}

/// Returns the removed hosts. Returns none if no server can list them, which is a finding of its
/// own or means that the servers keep no such records.
pub(super) async fn excluded_hosts(agent: &Agent, viewer: &Viewer) -> Vec<Arc<Removal>> {
    let read = agent.cluster().query(&viewer.reader, &ExcludedHosts, ReadOptions::STALE);
    match tokio::time::timeout(RULES_TIMEOUT, read).await {
        Ok(Ok(read)) => {
            let mut removals: Vec<Arc<Removal>> = read.result.into_value();
            removals.retain(|it| viewer.sees_node(&it.partition, &it.node));
            removals
        }
        Ok(Err(_)) | Err(_) => Vec::new(),
    }
}

async fn list_keys(agent: &Agent, allow_cached: bool) -> Keys {
    let arrival = Instant::now();
    let mut cache = agent.shared.node.doctor.keys.lock().await;
    let members =
        agent.pool().members().values().filter(|it| it.status == MemberStatus::Alive).count();
    if let Some(last) = &*cache {
        let is_recent = arrival < last.end + MAX_CACHED_AGE && members == last.members;
        if last.end > arrival || allow_cached && is_recent {
            return last.keys.clone();
        }
    }

    let serf = agent.pool().serf();
    let mut listed = Box::pin(serf.list_keys(KEY_TIMEOUT)).await;
    // The members differ for a moment while the servers replace the key after a removal.
    if serf.is_managed() && listed.as_ref().is_ok_and(|report| report.keys.len() > 1) {
        tokio::time::sleep(ROTATION_TIME).await;
        listed = Box::pin(serf.list_keys(KEY_TIMEOUT)).await;
    }
    let keys = match listed {
        Ok(report) => Keys::Listed(survey(&report)),
        Err(error) => return Keys::Failed(error.to_string()),
    };
    *cache = Some(CachedSurvey { end: Instant::now(), members, keys: keys.clone() });
    keys
}

/// Drops the key material.
fn survey(report: &KeyReport) -> KeySurvey {
    let names = |names: &[Str]| -> Vec<String> { names.iter().map(ToString::to_string).collect() };
    let spread =
        |usage: &KeyUsage| KeySpread { primary: usage.primary, missing: names(&usage.missing) };
    // Without failures, a message is only a warning.
    let failing =
        report.messages.keys().filter(|it| report.failures > 0 && !report.silent.contains(it));
    KeySurvey {
        keys: report.keys.iter().map(spread).collect(),
        silent: names(&report.silent),
        failing: failing.map(ToString::to_string).collect(),
    }
}

/// Returns `true` if the servers serve Consul's client agents of this build, such as `1.22.0:abc`.
fn is_supported(build: Option<&str>) -> bool {
    let minor = build.and_then(|it| it.strip_prefix("1.")?.split('.').next()?.parse::<u8>().ok());
    matches!(minor, Some(14..=22))
}

async fn dependent_rules(
    agent: &Agent,
    caller: &Caller,
    query: &DefaultDependentRules,
) -> DependentRules {
    let read = agent.cluster().query(caller, query, ReadOptions::STALE);
    let failed = |cause| DependentRules { error: Some(cause), ..DependentRules::default() };
    match tokio::time::timeout(RULES_TIMEOUT, read).await {
        Ok(Ok(read)) => DependentRules {
            error: read
                .filtered_by_acls
                .then(|| "the token may not read all intentions".to_owned()),
            nodes_by_rule: read.result.into_value(),
        },
        Ok(Err(error)) => failed(error.to_string()),
        Err(_) => failed(format!("no result within {RULES_TIMEOUT:?}")),
    }
}
