//! Findings from the recent calls across a peering, in both directions.

use std::collections::BTreeSet;

use mesh::DefaultPolicy;
use model::{
    PeerName, Scope, ServiceKind, Str,
    mesh::traffic::{CURRENT_AGE, FlowEnd, FlowState},
    peering::{Finding, Peering},
};
use state::{
    Reader, Store,
    exports::is_mesh_service,
    query::{InstancesOfKind, LeaderView, Query},
};

use super::{DiagnosisInput, Findings};
use crate::{
    destination::{DestinationQuery, Facts, Inquiry, Subject, cached_peer_facts},
    pairs::{Pair, PairFlows, folded},
    report::{Code, Status},
    traffic::{Assessment, Hop, assess},
};

/// Maximum number of pairs of services about which one diagnosis asks the peer. It limits the rate
/// of inquiries.
const MAX_INQUIRIES: usize = 12;
/// Maximum number of failing pairs that are listed.
const MAX_FINDINGS: usize = 10;

/// A summary of the recent mesh calls across a peering.
pub(super) struct Activity {
    pub(super) line: String,
    /// The reason why the absence of failures is weak evidence, such as `no recent calls`.
    pub(super) caveat: Option<&'static str>,
}

/// A pair of services whose calls cross the peering.
struct Crossing {
    pair: Pair,
    subject: Subject,
    /// The verdict on the calls from this cluster's proxies alone, without the peer's observations.
    assessment: Assessment,
}

/// Returns the inquiries whose replies the diagnosis reads through [`LeaderView::peer_reply`].
pub fn inquiries(
    store: &Store,
    leader: &dyn LeaderView,
    peering: &Peering,
    datacenter: &Str,
) -> Vec<Inquiry> {
    let reader = Reader::new(store);
    let flows = PairFlows::read(&reader, leader, &peering.partition, datacenter);
    let outgoing =
        crossings(&reader, &flows, peering).into_iter().filter(|it| !it.subject.peer.is_local());
    outgoing.take(MAX_INQUIRIES).map(|it| Inquiry::about(&it.subject, true)).collect()
}

/// Returns the pairs with recent calls or with an upstream, those with the worst state first.
fn crossings(reader: &Reader<'_>, flows: &PairFlows, peering: &Peering) -> Vec<Crossing> {
    let Peering { partition, name: peer, .. } = peering;
    let mut pairs: BTreeSet<Pair> = flows.pairs().cloned().collect();
    for sidecar in reader
        .query(&InstancesOfKind { scope: Scope::local(partition), kind: ServiceKind::ConnectProxy })
    {
        let row = &sidecar.service;
        for upstream in row.proxy.upstreams.iter().filter(|it| it.destination_peer.matches(peer)) {
            let namespace = &upstream.destination_namespace;
            let namespace = if namespace.is_empty() { &row.namespace } else { namespace };
            let source = FlowEnd::new(
                &PeerName::local(),
                partition,
                &row.namespace,
                &row.proxy.destination_service_name,
            );
            let destination = FlowEnd::new(peer, partition, namespace, &upstream.destination_name);
            pairs.insert((Some(folded(&source)), Some(folded(&destination))));
        }
    }
    let crossing = |pair: Pair| {
        let (source, destination) = pair.0.as_ref().zip(pair.1.as_ref())?;
        let subject = if source.peer.matches(peer) {
            Subject::between(&FlowEnd { peer: peer.clone(), ..source.clone() }, destination)
        } else {
            Subject::between(source, flows.targets(destination).find(|it| it.peer.matches(peer))?)
        };
        Some(Crossing { assessment: assess(flows.of(&pair)), subject, pair })
    };
    let mut all: Vec<Crossing> = pairs.into_iter().filter_map(crossing).collect();
    all.sort_by_key(|it| std::cmp::Reverse(it.assessment.state));
    all
}

/// Adds the findings about recent calls across the peering to `found`, and summarizes the calls.
/// Returns `None` for a peering that is used only for service discovery.
pub(super) fn add_findings(
    reader: &Reader<'_>,
    input: &DiagnosisInput<'_>,
    found: &mut Findings,
) -> Option<Activity> {
    let peering = &input.row.peering;
    let flows = PairFlows::read(reader, input.leader, &peering.partition, &input.local_name.into());
    let all = crossings(reader, &flows, peering);
    let mut outgoing = 0;
    let mut failing = 0;
    for crossing in &all {
        let subject = &crossing.subject;
        let facts = if subject.peer.is_local() {
            (crossing.assessment.cause.is_some() && failing < MAX_FINDINGS)
                .then(|| local_facts(reader, input, subject))
        } else {
            outgoing += 1;
            (outgoing <= MAX_INQUIRIES)
                .then(|| cached_peer_facts(reader, input.leader, subject))
                .flatten()
        };
        if let Some((finding, is_broken)) = crossing.failure(&flows, facts.as_ref()) {
            failing += 1;
            if failing <= MAX_FINDINGS {
                found.add(finding, is_broken);
            }
        } else if crossing.assessment.state == FlowState::Idle {
            found.inconclusive.extend(facts.and_then(|facts| restriction(&facts, subject)));
        }
    }
    let exports = reader.exports(&peering.partition).to_peer(&peering.name);
    let exports = exports.into_iter().filter(|it| is_mesh_service(reader, &peering.partition, it));
    let exports = exports.map(|service| {
        folded(&FlowEnd { partition: peering.partition.clone(), service, peer: PeerName::local() })
    });
    let mut involved: BTreeSet<FlowEnd> = exports.collect();
    found.inconclusive.extend(
        involved
            .iter()
            .filter_map(|it| unattributed_failure(&flows, it))
            .take(MAX_FINDINGS.saturating_sub(failing)),
    );
    involved.extend(all.iter().filter_map(|it| it.pair.0.clone()));
    let active = all.iter().filter(|it| it.assessment.state != FlowState::Idle).count();
    let silent = flows.unreported.iter().filter(|it| involved.contains(&folded(it))).count();
    let mut line = match (active, silent) {
        (0, 0) => "No recent calls through the mesh.".to_owned(),
        (0, _) => "No recent calls are reported.".to_owned(),
        _ => format!("Pairs of services with recent calls: {active}."),
    };
    if failing > MAX_FINDINGS {
        line += &format!(" Only {MAX_FINDINGS} of the {failing} with failures are listed.");
    }
    if silent > 0 {
        line += &format!(" Proxies that do not report their calls: {silent}.");
    }
    if outgoing > MAX_INQUIRIES {
        line += &format!(" The peer was asked about {MAX_INQUIRIES} of {outgoing} upstreams.");
    }
    let last_call = all.iter().filter_map(|it| it.assessment.last_call_age).min();
    let caveat = match (active, silent) {
        (0, 0) => Some("no recent calls"),
        (_, 0) if last_call.is_some_and(|age| age > CURRENT_AGE) => Some("calls have paused"),
        (_, 0) => None,
        _ => Some("some proxies do not report their calls"),
    };
    (!involved.is_empty()).then_some(Activity { line, caveat })
}

fn local_facts(reader: &Reader<'_>, input: &DiagnosisInput<'_>, subject: &Subject) -> Facts {
    let Subject { source, destination, .. } = subject.clone();
    let default = DefaultPolicy::Explicit(input.default_allow);
    DestinationQuery { source, destination, datacenter: input.local_name.into(), default }
        .run(reader, input.leader)
}

impl Crossing {
    fn failure(&self, flows: &PairFlows, facts: Option<&Facts>) -> Option<(Finding, bool)> {
        // Put the flows of `facts` first, so that `cause.flow` is also a valid index into them.
        let remote: Vec<_> = facts.into_iter().flat_map(Facts::flows).collect();
        let repeats_facts = self.subject.peer.is_local() && !remote.is_empty();
        let found =
            assess(remote.into_iter().chain(flows.of(&self.pair).filter(|_| !repeats_facts)));
        let cause = found.cause.filter(|_| found.status() != Status::Ok)?;
        // Explain the failure only if both ends are in the default namespace, because the doctor
        // checks the token's read access only there.
        let ends = [&self.subject.source.service, &self.subject.destination];
        let is_readable = ends.iter().all(|it| &*it.tenancy.namespace == model::tenancy::DEFAULT);
        let explanation = facts.filter(|_| is_readable).and_then(|facts| {
            let predicted = facts.findings(&self.subject).into_iter().find(|it| it.is_broken());
            let observed = facts.explain(&self.subject, cause.flow, cause.reason);
            predicted.or_else(|| observed.filter(|_| cause.hop != Hop::Source))
        });
        let advice = explanation.into_iter().flat_map(|it| {
            let cluster = if it.actor.is_empty() { "this cluster" } else { &it.actor };
            [format!("In {cluster}, {}.", it.summary)].into_iter().chain(it.details)
        });
        let is_broken = found.status() == Status::Broken;
        let finding = Finding::CallsFailed {
            source: self.pair.0.as_ref()?.to_string().into(),
            destination: self.pair.1.as_ref()?.to_string().into(),
            reason: found.summary(),
            advice: advice.collect(),
            is_broken,
        };
        Some((finding, is_broken))
    }
}

/// Reports failing calls to `export` whose source is unknown, because they failed before a proxy
/// identified the caller. They may or may not come from the peer, so the finding is inconclusive.
fn unattributed_failure(flows: &PairFlows, export: &FlowEnd) -> Option<Finding> {
    let found = flows.assess_unknown_source(&(None, Some(export.clone())));
    (found.state == FlowState::Failing).then(|| Finding::CallsUnchecked {
        services: vec![export.service.to_string().into()],
        reason: format!("among unidentified callers, {}", found.summary()),
    })
}

/// Reports a JWT rule, an Envoy extension or a closed listener at the peer. Each may reject calls,
/// but only a real call would show whether it does.
fn restriction(facts: &Facts, subject: &Subject) -> Option<Finding> {
    let mut hops = facts.findings(subject).into_iter();
    let hop = hops.find(|it| {
        matches!(it.code, Code::IntentionJwt | Code::ExtensionInbound | Code::ListenerClosed)
    })?;
    Some(Finding::CallsRestricted {
        services: vec![subject.destination.name.clone().into()],
        reason: hop.summary,
    })
}
