//! Explains the lookups of services that this agent's DNS keeps answering without an address.
//!
//! Each name is traced again with the DNS token, so that a finding ends with the repair. A name
//! that has lost its answers is reported even without a cause, until it gets an answer.

use std::time::Duration;

use dns::{Cluster, ParsedName};
use futures_util::future::{BoxFuture, join_all};
use model::{Tenancy, tenancy::DEFAULT};
use server::RpcError;
use tokio::time::Instant;
use troubleshoot::{
    call::{
        CallRequest, Target,
        dns::{DnsAccess, token},
    },
    cluster::one_line,
    report::{Code, Finding, Group},
};

use crate::{Agent, agent::call_trace, net::dns::empty_answers::FailingName};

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
            // That a name outside the agent's domains no longer exists is no fault of this cluster.
            let has_lapsed = name.has_lapsed && (own.is_some() || name.is_error);
            let lapse = has_lapsed.then(|| lapse(agent, &name, own.is_some()));
            if (target.is_some() || has_lapsed) && pending.len() < MAX_TRACES {
                pending.push(async move {
                    let Some(target) = target else { return lapse };
                    // A trace finds the cause of an empty answer, but not that of every error.
                    let lapse = lapse.filter(|_| name.is_error);
                    explain(agent, name, target, now + TIMEOUT).await.or(lapse)
                });
            }
        }
        join_all(pending).await.into_iter().flatten().collect()
    })
}

fn lapse(agent: &Agent, name: &FailingName, is_own: bool) -> Finding {
    let node = agent.local().node().node.as_str();
    let text = one_line(&name.labels.join("."));
    let (outcome, advice) = match (is_own, name.is_error) {
        (false, _) => ("no recursor responds", Code::FailureRecursors.advice()),
        (true, true) => (
            "the servers reject the lookup, or do not respond",
            "Check that the agent's DNS token still exists. Its log has the error.".to_owned(),
        ),
        (true, false) => (
            "nothing healthy matches it any more",
            "Check the tags, filter and health that the name or its prepared query selects."
                .to_owned(),
        ),
    };
    let summary = format!("DNS on node {node} has no answer for {text}: {outcome}");
    Finding::new(Code::DnsFailing, summary).detail(advice)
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
    let denied = |access| token(&target, node, access, true);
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
    let name = one_line(&name.labels.join("."));
    let summary = format!("DNS on node {node} has no answer for {name}: {}", cause.summary);
    Some(Finding { code: Code::DnsFailing, summary, details: cause.explanation(), ..cause })
}
