//! Explains the lookups of services that this agent's DNS keeps answering without an address.
//!
//! Each name is traced again with the DNS token, so that a finding ends with the repair. A name
//! that has lost its answers is reported even without a cause, until it gets an answer.

use std::time::Duration;

use dns::{Cluster, ParsedName};
use futures_util::future::{BoxFuture, join_all};
use model::{Str, Tenancy, peering::UNREACHABLE_HOST, tenancy::DEFAULT};
use server::{ReadOptions, RpcError};
use state::query::{PreparedQueryResolve, QueryLookupError};
use tokio::time::{Instant, timeout_at};
use troubleshoot::{
    call::{
        CallRequest, Target,
        dns::{DnsAccess, token},
    },
    cluster::one_line,
    report::{Code, Finding, Group},
};

use crate::{Agent, agent::diagnosis::call_trace, net::dns::empty_answers::FailingName};

const MAX_TRACES: usize = 8;
/// Time for the traces. It leaves time to respond to a server that surveys the agents.
const TIMEOUT: Duration = Duration::from_millis(1_500);

pub(super) fn findings(agent: &Agent) -> BoxFuture<'_, Vec<Finding>> {
    Box::pin(async move {
        let now = Instant::now();
        let mut pending = Vec::new();
        for name in agent.shared.dns.failing_names(now) {
            let own = own_labels(agent, &name.labels);
            let target = own.as_deref().and_then(|labels| target(agent, labels));
            let query = own.as_deref().and_then(|labels| prepared_query(agent, labels));
            let lapse = lapse(agent, &name, own.is_some());
            if (target.is_some() || lapse.is_some()) && pending.len() < MAX_TRACES {
                pending.push(async move {
                    let deadline = now + TIMEOUT;
                    // A trace explains the placeholder of hidden instances, but no other alias.
                    if name.alias.as_deref().is_some_and(|it| it != UNREACHABLE_HOST) {
                        return lapse;
                    }
                    if let Some(query) = query {
                        return missing_query(agent, &name, query, deadline).await.or(lapse);
                    }
                    let Some(target) = target else { return lapse };
                    // A trace that finds no cause proves a repair only if the lookups have paused.
                    let lapse = lapse.filter(|_| name.is_error || name.is_current);
                    explain(agent, name, target, deadline).await.or(lapse)
                });
            }
        }
        join_all(pending).await.into_iter().flatten().collect()
    })
}

fn failing(agent: &Agent, name: &FailingName, cause: &str) -> Finding {
    let node = agent.local().node().node.as_str();
    let text = one_line(&name.labels.join("."));
    let summary = format!("DNS on node {node} has no answer for {text}: {cause}");
    let labels = own_labels(agent, &name.labels).unwrap_or_default();
    let names = name.labels.iter().chain(&name.alias).map(String::as_str);
    let partition = partition_of(&labels, names, &agent.local().node().partition);
    Finding { partition, ..Finding::new(Code::DnsFailing, summary) }
}

/// Returns the partition that the `labels` before the domain select on an agent of `own`. Returns
/// `None` if the `quoted` name or its alias has a further keyword `ap`, which may name another.
pub(super) fn partition_of<'a>(
    labels: &[&str],
    quoted: impl Iterator<Item = &'a str>,
    own: &str,
) -> Option<Str> {
    let named = dns::parse(labels, true).and_then(|it| it.location()?.partition.clone());
    let keywords = quoted.flat_map(|it| it.split('.')).filter(|it| it.eq_ignore_ascii_case("ap"));
    (keywords.count() == usize::from(named.is_some()))
        .then(|| named.as_deref().unwrap_or(own).into())
}

/// Describes a name by its replies alone. Returns `None` if they show no fault.
fn lapse(agent: &Agent, name: &FailingName, is_own: bool) -> Option<Finding> {
    let config = agent.config();
    let finding = |cause: &str, advice: &str| Some(failing(agent, name, cause).fix(advice));
    let node = agent.local().node().node.as_str();
    let on_agent = |cause: &str, advice: &str| finding(cause, advice).map(|it| it.on_host(node));
    // Only a restart changes the domain, so the earlier answers are not known.
    if !is_own && name.is_current && !name.was_answered && is_in_default_domain(&name.labels) {
        let cause = format!("its domain is {}", config.dns.domain);
        return on_agent(&cause, "Set `domain` or `alt_domain` to consul, or change the clients.");
    }
    if !name.has_lapsed {
        return None;
    }
    if let Some(alias) = &name.alias {
        let labels: Vec<String> = alias.split('.').map(str::to_owned).collect();
        let resolves = !config.dns.recursors.is_empty() || own_labels(agent, &labels).is_some();
        let (cause, advice) = alias_fault(alias, resolves)?;
        return finding(&cause, &advice);
    }
    match (is_own, name.is_error) {
        (false, _) if name.is_refused => on_agent(
            "the lookup is refused",
            "Set `recursors` to DNS servers that resolve the name for this agent.",
        ),
        (false, true) => on_agent("no recursor responds", &Code::FailureRecursors.advice()),
        // That a name outside the agent's domains no longer exists is no fault of this cluster.
        (false, false) => None,
        (true, true) => on_agent(
            "the servers reject the lookup, or do not respond",
            "Check that the agent's DNS token still exists. Its log has the error.",
        ),
        (true, false) => finding(
            "nothing healthy matches it any more",
            "Check the tags, filter and health that the name or its prepared query selects, \
             their addresses, and that the agent's DNS token may read them.",
        ),
    }
}

/// Returns the cause and the remedy for an alias without an address. Unless this agent `resolves`
/// it, that is up to the client, but no client can resolve the placeholder of hidden instances.
fn alias_fault(alias: &str, resolves: bool) -> Option<(String, String)> {
    if alias == UNREACHABLE_HOST {
        return Some(("the exporter hides its addresses".to_owned(), Code::TermsHidden.advice()));
    }
    let cause = format!("its address is the host name {}, which does not resolve", one_line(alias));
    let advice = "Correct the address in the registration, or add the name to the DNS servers in \
                  `recursors`.";
    resolves.then(|| (cause, advice.to_owned()))
}

fn is_in_default_domain(labels: &[String]) -> bool {
    let labels: Vec<&str> = labels.iter().map(String::as_str).collect();
    labels.strip_suffix(&["consul"]).is_some_and(|rest| dns::parse(rest, true).is_some())
}

/// Returns the query for the local prepared query that a name selects.
fn prepared_query(agent: &Agent, labels: &[&str]) -> Option<PreparedQueryResolve> {
    let ParsedName::PreparedQuery { name, location } = dns::parse(labels, true)? else {
        return None;
    };
    let is_local = match &location.cluster {
        Cluster::Local => true,
        Cluster::Datacenter(name) => *name == agent.config().node.datacenter,
        Cluster::Peer(_) => false,
    };
    let own = &agent.local().node().partition;
    let partition = location.partition.as_deref().unwrap_or(own).into();
    is_local.then_some(PreparedQueryResolve { partition, name: name.as_str().into() })
}

fn missing_query<'a>(
    agent: &'a Agent,
    name: &'a FailingName,
    query: PreparedQueryResolve,
    deadline: Instant,
) -> BoxFuture<'a, Option<Finding>> {
    Box::pin(async move {
        let caller = agent.agent_tokens().dns_caller();
        let read = agent.cluster().query(&caller, &query, ReadOptions::STALE);
        let found = timeout_at(deadline, read).await.ok()?.ok()?.result.into_value();
        matches!(found, Err(QueryLookupError::Unknown)).then(|| {
            let cause = format!("the prepared query {} does not exist", one_line(&query.name));
            failing(agent, name, &cause)
                .fix("Create it again with POST /v1/query, or change the clients.")
        })
    })
}

/// Returns the labels before the agent's domain, or `None` for a name outside its domains.
fn own_labels<'l>(agent: &Agent, labels: &'l [String]) -> Option<Vec<&'l str>> {
    let config = agent.config();
    let labels: Vec<&str> = labels.iter().map(String::as_str).collect();
    let mut domains = [&config.dns.domain].into_iter().chain(&config.dns.alt_domain);
    domains.find_map(|domain| {
        let domain = domain.to_ascii_lowercase();
        let domain: Vec<&str> = domain.trim_end_matches('.').split('.').collect();
        let (rest, suffix) = labels.split_at(labels.len().checked_sub(domain.len())?);
        (suffix == domain).then(|| rest.to_vec())
    })
}

/// Returns the service that a name selects as a whole. Search domains produce names that only look
/// like a service with a tag.
fn target(agent: &Agent, labels: &[&str]) -> Option<Target> {
    let config = agent.config();
    let ParsedName::Service { name, tag: None, location, .. } = dns::parse(labels, true)? else {
        return None;
    };
    let peer = match &location.cluster {
        _ if location.group.is_some() => return None,
        Cluster::Local => "",
        Cluster::Datacenter(name) if *name == config.node.datacenter => "",
        Cluster::Datacenter(_) => return None,
        Cluster::Peer(name) => name.as_str(),
    };
    let own = &agent.local().node().partition;
    let partition = location.partition.as_deref().unwrap_or(own).into();
    let namespace = location.namespace.as_deref().unwrap_or(DEFAULT).into();
    Some(Target::new(peer, Tenancy { partition, namespace }, &name.into()))
}

async fn explain(
    agent: &Agent,
    name: FailingName,
    target: Target,
    deadline: Instant,
) -> Option<Finding> {
    let node = agent.local().node().node.as_str();
    let source = target.service.clone();
    let request = CallRequest { uses_dns: true, ..CallRequest::new(source, target.clone()) };
    let caller = agent.agent_tokens().dns_caller();
    let partition = &agent.local().node().partition;
    let denied = |access| token(&target, node, partition, access, true);
    // A local name that never had an answer may be a stray lookup, or hidden on purpose.
    let is_expected = name.was_answered || !target.is_local();
    // No connection explains a missing answer, and any host's diagnosis can start this trace.
    let may_dial = false;
    let cause = match call_trace::trace_until(agent, &caller, &request, deadline, may_dial).await {
        Err(RpcError::TokenNotFound { .. }) => denied(DnsAccess::UnknownToken),
        Err(_) => return None,
        Ok(hops) if hops.iter().any(|hop| hop.code == Code::InstancesHidden) => {
            let has_token = agent.agent_tokens().has_dns_token();
            if has_token && !is_expected {
                return None;
            }
            denied(if has_token { DnsAccess::Denied } else { DnsAccess::Unset })
        }
        Ok(hops) => hops.into_iter().find(|hop| {
            let is_stray = match hop.code {
                Code::PeeringMissing => !name.was_answered,
                Code::DestinationMissing => !is_expected,
                _ => false,
            };
            hop.is_broken() && hop.code.group() != Group::Reach && !is_stray
        })?,
    };
    let Finding { code, summary, partition, .. } = failing(agent, &name, &cause.summary);
    Some(Finding { partition, peering: None, ..cause.restated(code, summary) })
}

#[test]
fn only_names_of_lookups_are_in_the_default_domain() {
    let check =
        |name: &str| is_in_default_domain(&name.split('.').map(str::to_owned).collect::<Vec<_>>());
    assert!(check("web.service.consul"));
    assert!(!check("web.service.example") && !check("www.consul"));
}

#[test]
fn hidden_instances_are_a_fault_even_without_recursors() {
    for resolves in [false, true] {
        assert_eq!(alias_fault(UNREACHABLE_HOST, resolves).unwrap().1, Code::TermsHidden.advice());
        assert_eq!(alias_fault("db.example", resolves).is_some(), resolves);
    }
}
