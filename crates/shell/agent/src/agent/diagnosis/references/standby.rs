//! Checks failover targets with the rules for a call's destination, without making connections.

use std::{collections::BTreeMap, time::Duration};

use futures_util::future::join_all;
use mesh::failover::{Standby, StandbyQuery};
use model::{
    Caller, PeerName, Str,
    intention::{self, Service},
};
use server::{InquireOfPeer, RpcError};
use tokio::time::timeout;
use troubleshoot::{
    call::Target,
    destination::{DestinationQuery, Inquiry, Subject},
    report::{Code, Finding, Group},
};

use super::{merge, read};
use crate::agent::Agent;

const INQUIRY_TIMEOUT: Duration = Duration::from_secs(2);
/// Maximum number of paths that are checked at each peer. A peer admits 16 inquiries at a time, and
/// failing calls need some of them.
const MAX_PEER_PATHS: usize = 8;
const MAX_LOCAL_PATHS: usize = 64;

/// Returns the first broken hop at `target` for calls from `source`. Returns `None` also if the
/// caller may not check it, or the peer does not reply.
pub(crate) async fn fault(
    agent: &Agent,
    caller: &Caller,
    source: &Service,
    target: &Target,
) -> Option<Finding> {
    let subject = Subject {
        source: intention::Caller { peer: PeerName::local(), service: source.clone() },
        destination: target.service.clone(),
        peer: target.peer.clone(),
        port: None,
    };
    let facts = if target.is_local() {
        let query = DestinationQuery {
            source: subject.source.clone(),
            destination: subject.destination.clone(),
            port: None,
            datacenter: agent.startup_config().node.datacenter.as_str().into(),
            default: agent.proxy_configs().default_policy(),
        };
        read(agent, caller, &query).await.ok()?
    } else {
        let request = InquireOfPeer {
            partition: target.service.tenancy.partition.clone(),
            peer: target.peer.clone(),
            inquiry: Inquiry::about(&subject, true),
        };
        let reply = timeout(INQUIRY_TIMEOUT, agent.cluster().operate(caller, request)).await;
        reply.ok()?.ok()?.ok()?
    };
    facts.findings(&subject).into_iter().find(Finding::is_broken)
}

/// Gives a warning about a failover target the remedy of its `cause`.
pub(crate) fn with_cause(warning: Finding, cause: Finding) -> Finding {
    cause.restated(warning.code, warning.summary).with_status(warning.status)
}

pub(super) async fn findings(
    agent: &Agent,
    caller: &Caller,
    partition: Option<&Str>,
) -> Result<Vec<Finding>, RpcError> {
    let datacenter = agent.startup_config().node.datacenter.as_str().into();
    let query = StandbyQuery { datacenter, partition: partition.cloned() };
    let standbys = read(agent, caller, &query).await?;
    let (paths, total) = select_paths(&standbys);
    let mut checks = Vec::new();
    for (standby, source) in &paths {
        checks.push(Box::pin(check(agent, caller, standby, source)));
    }
    let mut unusable: Vec<Finding> = join_all(checks).await.into_iter().flatten().collect();
    // The catalog shows an unhealthy target even if its paths were not selected.
    for standby in standbys.iter().filter(|it| !paths.iter().any(|(other, _)| other == it)) {
        unusable.extend(standby.error.map(|error| warning(standby, &error.to_string())));
    }
    unusable.dedup_by(|a, b| a.summary == b.summary);
    let failed_over = standbys.iter().filter(|it| it.is_serving).map(|standby| {
        let destination = Target::local(&standby.destination);
        let summary = format!(
            "calls to {destination} fail over to {}, because the preferred target is unhealthy",
            target_of(standby)
        );
        Finding::new(Code::RouteFailedOver, summary)
    });
    let mut findings = Vec::from_iter(merge(unusable));
    findings.extend(merge(failed_over.collect()));
    if paths.len() < total {
        let summary = format!("{} of {total} failover paths were checked", paths.len());
        findings.push(Finding::new(Code::Route, summary));
    }
    Ok(findings)
}

fn target_of(standby: &Standby) -> Target {
    Target { peer: standby.peer.clone(), service: standby.target.clone() }
}

fn warning(standby: &Standby, why: &str) -> Finding {
    let destination = Target::local(&standby.destination);
    let target = target_of(standby);
    let summary = format!("calls to {destination} could not fail over to {target}: {why}");
    Finding::new(Code::RouteFailoverUnusable, summary)
}

async fn check(
    agent: &Agent,
    caller: &Caller,
    standby: &Standby,
    source: &Service,
) -> Option<Finding> {
    match fault(agent, caller, source, &target_of(standby)).await {
        Some(cause) => {
            // A source that may not call the preferred target either is denied on purpose.
            let is_denial = |hop: &Finding| hop.code.group() == Group::Intention;
            let preferred = Target::local(&standby.destination);
            let is_deliberate = is_denial(&cause)
                && fault(agent, caller, source, &preferred).await.as_ref().is_some_and(is_denial);
            (!is_deliberate).then(|| with_cause(warning(standby, &cause.summary), cause))
        }
        None => standby.error.map(|error| warning(standby, &error.to_string())),
    }
}

/// Selects one source of every target before a second source of any, within the limits. Also
/// returns the number of all paths.
fn select_paths(standbys: &[Standby]) -> (Vec<(&Standby, &Service)>, usize) {
    let mut paths: Vec<(usize, &Standby, &Service)> = Vec::new();
    // Another subset of the destination has the same intentions.
    for standby in standbys.iter().filter(|it| !it.peer.is_local() || it.target != it.destination) {
        paths.extend(standby.sources.iter().enumerate().map(|(rank, it)| (rank, standby, it)));
    }
    paths.sort_by_key(|(rank, ..)| *rank);
    let total = paths.len();
    let mut counts: BTreeMap<&PeerName, usize> = BTreeMap::new();
    let mut selected = Vec::new();
    for (_, standby, source) in paths {
        let count = counts.entry(&standby.peer).or_default();
        *count += 1;
        if *count <= if standby.peer.is_local() { MAX_LOCAL_PATHS } else { MAX_PEER_PATHS } {
            selected.push((standby, source));
        }
    }
    (selected, total)
}

#[test]
fn every_target_is_checked_before_a_second_source_of_any() {
    let standby = |number| Standby {
        destination: Service::in_default_tenancy("db"),
        sources: ["a", "b", "c"].map(Service::in_default_tenancy).into(),
        target: Service::in_default_tenancy(&format!("db{number}")),
        peer: "east".into(),
        error: None,
        is_serving: false,
    };
    let standbys: Vec<Standby> = (0..6).map(standby).collect();
    let (paths, total) = select_paths(&standbys);
    let sources: String = paths.iter().map(|(_, source)| source.name.as_str()).collect();
    assert_eq!((sources.as_str(), total), ("aaaaaabb", 18));
}
