//! The checks of stored configuration for `consul doctor`: references to missing objects, the dates
//! of stored certificates, and failover targets.
//!
//! Every read uses the caller's token and may be stale, so that the checks need no leader.

pub(crate) mod standby;

use std::{collections::BTreeSet, time::Duration};

use futures_util::future::BoxFuture;
use model::{Caller, Str, Timestamp, certificate::Validity, peering::StoredPeering};
use server::{ReadOptions, RpcError, RpcQuery};
use state::{
    query::{CaRootsGet, PeeringList},
    references::{
        CertificateRole, CheckConfiguration, ConfigurationFacts, Missing, MissingKind,
        PartitionExport, StoredCertificate,
    },
};
use tokio::time::timeout;
use troubleshoot::{
    certificates,
    report::{Code, Finding, Status},
    terms,
};

use crate::Agent;

const TIMEOUT: Duration = Duration::from_secs(3);
/// Time to wait for the peerings, of which only a leader knows the live state.
const PEERINGS_TIMEOUT: Duration = Duration::from_secs(1);
/// Maximum number of objects that one finding lists.
const MAX_LISTED: usize = 5;

/// Checks one partition, or all. Returns at most one finding of each kind, and a warning for a
/// check that cannot be made.
pub(crate) fn findings<'a>(
    agent: &'a Agent,
    caller: &'a Caller,
    partition: Option<&'a Str>,
) -> BoxFuture<'a, Vec<Finding>> {
    Box::pin(async move {
        let stored = timeout(TIMEOUT, Box::pin(stored_findings(agent, caller, partition)));
        let standbys = timeout(TIMEOUT, Box::pin(standby::findings(agent, caller, partition)));
        let (stored, standbys) = tokio::join!(stored, standbys);
        let mut findings: Vec<Finding> = Vec::new();
        for (subject, result) in [("stored configuration", stored), ("failover targets", standbys)]
        {
            let reason = match result {
                Ok(Ok(found)) => {
                    findings.extend(found);
                    continue;
                }
                Ok(Err(error)) => error.to_string(),
                Err(_) => format!("no result within {TIMEOUT:?}"),
            };
            let summary = format!("the {subject} could not be checked: {reason}");
            findings.push(Finding::new(Code::ReferenceNotChecked, summary));
        }
        findings
    })
}

pub(crate) async fn read<Q: RpcQuery>(
    agent: &Agent,
    caller: &Caller,
    query: &Q,
) -> Result<Q::Output, RpcError> {
    Ok(agent.cluster().query(caller, query, ReadOptions::STALE).await?.result.into_value())
}

async fn stored_findings(
    agent: &Agent,
    caller: &Caller,
    partition: Option<&Str>,
) -> Result<Vec<Finding>, RpcError> {
    let query = CheckConfiguration { partition: partition.cloned() };
    let checked = agent.cluster().query(caller, &query, ReadOptions::STALE).await?;
    let is_partial = checked.filtered_by_acls;
    let mut facts = checked.result.into_value();
    let roots = read(agent, caller, &CaRootsGet).await?;
    let active = roots.iter().flat_map(|it| &it.roots).find(|root| root.active);
    facts.certificates.extend(active.and_then(pki::external_ca::signing_intermediate).map(|it| {
        StoredCertificate {
            subject: "the intermediate certificate of the mesh CA".to_owned(),
            role: CertificateRole::Signer,
            validity: Validity { not_before: it.not_before, not_after: it.not_after },
        }
    }));
    let omission = Box::pin(omit_suspended(agent, caller, &mut facts));
    timeout(PEERINGS_TIMEOUT, omission).await.unwrap_or_default();
    let mut findings = evaluate(&facts, agent.cluster().now());
    if is_partial {
        let cause = model::error_phrase::HIDDEN_BY_ACLS;
        let summary = format!("some stored configuration was not checked, because {cause}");
        findings.push(Finding::new(Code::ReferenceNotChecked, summary));
    }
    Ok(findings)
}

/// Omits the imports that a suspension has removed. Those of unreadable peerings remain.
async fn omit_suspended(agent: &Agent, caller: &Caller, facts: &mut ConfigurationFacts) {
    let partitions: BTreeSet<Str> =
        facts.missing.iter().filter_map(|it| Some(it.peer.as_ref()?.partition.clone())).collect();
    for partition in partitions {
        let query = PeeringList { partition };
        for row in Box::pin(read(agent, caller, &query)).await.unwrap_or_default() {
            omit_if_suspended(facts, &row, agent.cluster().now());
        }
    }
}

fn omit_if_suspended(facts: &mut ConfigurationFacts, row: &StoredPeering, now: Timestamp) {
    if !terms::periods(row, now).iter().any(Finding::is_broken) {
        return;
    }
    let before = facts.missing.len();
    facts.missing.retain(|missing| {
        !missing.peer.as_ref().is_some_and(|scope| {
            scope.partition == row.peering.partition && scope.peer.matches(&row.peering.name)
        })
    });
    let omitted = before - facts.missing.len();
    for (_, total) in facts.totals.iter_mut().filter(|it| it.0 == MissingKind::Import) {
        *total = total.saturating_sub(omitted);
    }
}

fn evaluate(facts: &ConfigurationFacts, now: Timestamp) -> Vec<Finding> {
    let dates = facts.certificates.iter().filter_map(|it| certificates::finding(it, now));
    let (invalid, expiring): (Vec<_>, Vec<_>) = dates.partition(|it| it.status == Status::Broken);
    let mut findings: Vec<Finding> = [invalid, expiring].into_iter().filter_map(merge).collect();
    let newer = facts.newer_consumers.iter().filter_map(PartitionExport::warning);
    findings
        .extend(merge(newer.map(|it| Finding::new(Code::ReferenceNewerPartition, it)).collect()));
    for (kind, total) in &facts.totals {
        let missing = facts.missing.iter().filter(|it| it.kind == *kind);
        let mut lines = missing.take(MAX_LISTED).map(describe);
        let Some(first) = lines.next() else { continue };
        let code = match kind {
            MissingKind::Peer => Code::ReferencePeer,
            MissingKind::Tenancy => Code::ReferenceTenancy,
            MissingKind::Entry => Code::ReferenceEntry,
            MissingKind::Import => Code::ReferenceImport,
            MissingKind::Service => Code::ReferenceService,
        };
        let mut finding = Finding::new(code, first);
        finding.evidence.extend(lines.map(|line| format!("Also, {line}")));
        finding.evidence.extend(omitted(*total));
        findings.push(finding);
    }
    findings
}

fn describe(missing: &Missing) -> String {
    format!("{}: {}", missing.referrers.join(", "), missing.problem)
}

fn omitted(total: usize) -> Option<String> {
    (total > MAX_LISTED).then(|| format!("There are {} more.", total - MAX_LISTED))
}

/// Returns the first finding, with the summaries of the next ones as evidence.
fn merge(findings: Vec<Finding>) -> Option<Finding> {
    let total = findings.len();
    let mut findings = findings.into_iter().take(MAX_LISTED);
    let mut first = findings.next()?;
    first.evidence.extend(findings.map(|it| format!("Also, {}.", it.summary)));
    first.evidence.extend(omitted(total));
    Some(first)
}

#[cfg(test)]
mod tests {
    use model::{
        Scope,
        peering::{LiveStatus, Period},
    };
    use serde_json::json;

    use super::*;

    const fn day(number: i64) -> Timestamp {
        Timestamp(number * 86_400 * 1_000_000_000)
    }

    fn certificate(role: CertificateRole, first: i64, last: i64) -> StoredCertificate {
        let validity = Validity { not_before: day(first), not_after: day(last) };
        StoredCertificate { subject: "it".to_owned(), role, validity }
    }

    #[test]
    fn certificate_warns_before_it_expires_and_is_broken_afterwards_if_needed() {
        use CertificateRole::{PeerRoot, Served, Signer, Spare, TrustedCa};
        for (role, first, last, expected) in [
            (Served, 0, 129, Status::Ok),
            (Served, 0, 127, Status::Warning),
            (Served, 99, 102, Status::Warning),
            (Served, 0, 99, Status::Broken),
            (Served, 101, 200, Status::Broken),
            (Spare, 0, 99, Status::Warning),
            (PeerRoot, 0, 99, Status::Broken),
            (TrustedCa, 0, 99, Status::Broken),
            // The leader renews an intermediate certificate after half of its lifetime.
            (Signer, 98, 102, Status::Ok),
            (Signer, 91, 101, Status::Warning),
        ] {
            let certificates = vec![certificate(role, first, last)];
            let facts = ConfigurationFacts { certificates, ..Default::default() };
            assert_eq!(Status::of(&evaluate(&facts, day(100))), expected, "{role:?} {last}");
        }
    }

    #[test]
    fn suspension_hides_only_the_imports_of_its_peer() {
        let missing = |peer: &str| Missing {
            kind: MissingKind::Import,
            problem: peer.to_owned(),
            referrers: vec!["web".into()],
            peer: Some(Scope { partition: "default".into(), peer: peer.into() }),
        };
        let mut facts = ConfigurationFacts {
            missing: vec![missing("east"), missing("west")],
            totals: vec![(MissingKind::Import, 2)],
            ..Default::default()
        };
        for (partition, name, suspended) in
            [("default", "east", true), ("default", "west", false), ("team", "west", true)]
        {
            let peering = json!({"ID": name, "Name": name, "State": "ACTIVE"});
            let mut row: StoredPeering =
                serde_json::from_value(json!({"peering": peering})).unwrap();
            row.peering.partition = partition.into();
            let peer_period = Period { suspended, ends_at: None };
            row.live = Some(LiveStatus { peer_period, ..LiveStatus::default() });
            omit_if_suspended(&mut facts, &row, day(100));
        }
        assert_eq!(facts.missing, [missing("west")]);
        assert_eq!(facts.totals, [(MissingKind::Import, 1)]);
    }

    #[test]
    fn many_objects_of_one_kind_are_one_finding() {
        let missing = |number| Missing {
            kind: MissingKind::Service,
            problem: format!("no service \"s{number}\" is registered"),
            referrers: vec!["tcp-route \"db\"".into()],
            peer: None,
        };
        let facts = ConfigurationFacts {
            missing: (0..100).map(missing).collect(),
            totals: vec![(MissingKind::Service, 5_000)],
            certificates: vec![certificate(CertificateRole::Served, 0, 99); 50],
            ..Default::default()
        };
        let findings = evaluate(&facts, day(100));
        let [expired, services] = &findings[..] else { panic!("{findings:?}") };
        assert_eq!(expired.evidence.last().unwrap(), "There are 45 more.");
        assert_eq!(services.status, Status::Warning);
        assert_eq!(services.summary, "tcp-route \"db\": no service \"s0\" is registered");
        assert_eq!(services.evidence[MAX_LISTED - 1], "There are 4995 more.");
    }
}
