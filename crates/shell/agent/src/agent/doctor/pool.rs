//! Gathers the state of the gossip pool's members and keys.

use std::time::Duration;

use model::{
    Caller, Scope, Str, Tenancy,
    acl::{Access, Names, Permission, Resource},
    member::MemberStatus,
};
use serf::{KeyOperation, KeyReport, KeyUsage};
use server::Identity;
use tokio::{sync::Mutex, time::Instant};
use troubleshoot::cluster::pool::{KeySpread, KeySurvey, Keys, PoolFacts};

use crate::{Agent, permissions::AgentAction};

/// Exceeds the time for which the query waits for a silent member of a pool of thousands.
const KEY_TIMEOUT: Duration = Duration::from_secs(15);
const MAX_CACHED_AGE: Duration = Duration::from_secs(60);

/// The last survey with the time of its start. It is locked during a query, so that concurrent
/// diagnoses share the next one.
pub(super) type KeyCache = Mutex<Option<(Instant, Keys)>>;

pub(super) async fn facts(
    agent: &Agent,
    caller: &Caller,
    identity: &Identity,
    allow_cached: bool,
) -> PoolFacts {
    let mut facts = PoolFacts::default();
    for member in agent.pool().members().values() {
        let tenancy = Tenancy::of_partition(member.partition());
        let names = Names::Every;
        let read_all =
            Permission { resource: Resource::Node, access: Access::Read, names, tenancy };
        facts.is_filtered |= !identity.allows(&read_all);
        if !identity.can_read_node(&Scope::local(member.partition()), &member.name) {
            continue;
        }
        if member.status == MemberStatus::Failed {
            facts.failed.push(member.name.to_string());
        } else if member.status == MemberStatus::Alive && member.is_consul_server() {
            facts.consul_servers.push(member.name.to_string());
        }
    }
    facts.keys = if !agent.pool().serf().is_encrypted() {
        Keys::Unused
    } else if agent.authorize(caller, AgentAction::ReadKeyring).is_err() {
        Keys::Denied
    } else {
        let keys = tokio::time::timeout(KEY_TIMEOUT, list_keys(agent, allow_cached)).await;
        keys.unwrap_or_else(|_| Keys::Failed(format!("no result within {KEY_TIMEOUT:?}")))
    };
    facts
}

async fn list_keys(agent: &Agent, allow_cached: bool) -> Keys {
    let arrival = Instant::now();
    let mut cache = agent.shared.node.doctor.keys.lock().await;
    if let Some((start, keys)) = &*cache
        && (*start > arrival || allow_cached && arrival < *start + MAX_CACHED_AGE)
    {
        return keys.clone();
    }
    let start = Instant::now();
    let keys = match Box::pin(agent.pool().serf().keyring(KeyOperation::List, 0)).await {
        Ok(report) => Keys::Listed(survey(&report)),
        Err(error) => return Keys::Failed(error.to_string()),
    };
    *cache = Some((start, keys.clone()));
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
