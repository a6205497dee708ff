//! Findings about the pairs of services whose calls cross a peering, in both directions.

use std::collections::{BTreeMap, BTreeSet};

use model::{
    PeerName, QualifiedName, ServiceName, Str,
    mesh::traffic::{CURRENT_AGE, FlowEnd, FlowState},
    peering::{Finding, Peering},
};
use state::{Reader, exports::is_mesh_service, query::LeaderView};

use super::{DiagnosisInput, Findings, Overview, exports::Exports, report::Report};
use crate::{
    basis::Basis,
    call::{PathFacts, StoredPaths, root_cause, source_faults},
    changes::with_changes,
    commands::Command,
    destination::{Inquiry, Subject, cached_peer_facts, service_name},
    pairs::Pair,
    ports,
    report::{Code, Finding as Hop, Group, Status},
    topology::{Link, Origin, ServiceRef},
    traffic::assess,
};

/// Maximum number of pairs of services about which one diagnosis asks the peer. It limits the rate
/// of inquiries.
const MAX_INQUIRIES: usize = 12;
/// Maximum number of failing pairs that are listed.
const MAX_FINDINGS: usize = 10;

/// A summary of the recent mesh calls across a peering.
#[derive(Default)]
pub(super) struct Activity {
    /// `None` for a peering that is used only for service discovery.
    pub(super) line: Option<String>,
    /// The reason why the absence of failures is weak evidence, such as `no recent calls`.
    pub(super) caveat: Option<&'static str>,
    /// The exports, case-folded, to which the peer's latest calls succeeded.
    pub(super) working: BTreeSet<QualifiedName>,
    /// The imports, case-folded, to which the latest calls of a local service succeeded.
    pub(super) reached: BTreeSet<ServiceName>,
}

/// Reads with the requester's permissions, unlike the rest of the diagnosis.
fn add_changes(input: &DiagnosisInput<'_>, pair: &Pair, cause: Hop) -> Hop {
    let Some(requester) = &input.observed.requester else { return cause };
    with_changes(cause, &requester.reader(input.store), &input.overview.flows.datacenter, pair)
}

/// Returns the inquiries whose replies the diagnosis reads through [`LeaderView::peer_reply`].
pub fn inquiries(overview: &Overview, peering: &Peering) -> Vec<Inquiry> {
    let all = crossings(overview, peering);
    let outgoing = all.iter().filter(|(_, subject)| !subject.peer.is_local());
    outgoing.take(MAX_INQUIRIES).map(|(_, subject)| Inquiry::about(subject, true)).collect()
}

/// Returns the pairs with recent calls or with an upstream, those with the worst state first. A
/// pair has one entry for each port.
fn crossings(overview: &Overview, peering: &Peering) -> Vec<(Pair, Subject)> {
    let flows = &overview.flows;
    let Peering { partition, name: peer, .. } = peering;
    let mut all = BTreeMap::new();
    for link in overview.upstreams(peer) {
        let source = link.source.flow_end();
        let destination = FlowEnd { partition: partition.clone(), ..link.destination.flow_end() };
        for name in &link.upstreams {
            let pair = (Some(source.clone()), Some(name.flow_end()));
            all.insert((pair, link.port.clone()), Subject::between(&source, &destination));
        }
    }
    for pair in overview.pairs(peer) {
        let (Some(source), Some(destination)) = pair else { continue };
        for port in flows.ports(pair) {
            let target = if source.peer.matches(peer) {
                Some(destination)
            } else {
                flows.peer_target(destination, port.as_deref()).filter(|it| it.peer.matches(peer))
            };
            all.extend(target.map(|it| ((pair.clone(), port), Subject::between(source, it))));
        }
    }
    let mut all =
        Vec::from_iter(all.into_iter().map(|((pair, port), it)| (pair, it.at_port(port))));
    all.sort_by_cached_key(|(pair, subject)| {
        std::cmp::Reverse(assess(flows.at_port(pair, subject.port.as_deref())).state)
    });
    all
}

/// Adds the findings about the calls across the peering to `found`, and summarizes the calls.
pub(super) fn add_findings(
    input: &DiagnosisInput<'_>,
    exports: &Exports,
    upstreams: &[Link],
    found: &mut Findings<'_>,
) -> Activity {
    let reader = &Reader::new(input.store);
    let peering = &input.row.peering;
    let partition = &peering.partition;
    let flows = &input.overview.flows;
    let in_mesh = exports.keys().filter(|it| is_mesh_service(reader, partition, it));
    let end = |service: &QualifiedName| FlowEnd {
        partition: partition.clone(),
        service: service.case_folded(),
        peer: PeerName::local(),
    };
    let in_mesh: BTreeSet<FlowEnd> = in_mesh.map(end).collect();
    let declared: BTreeSet<_> =
        upstreams.iter().flat_map(|it| &it.upstreams).map(|it| it.flow_end()).collect();
    let mut involved = in_mesh.clone();
    let mut activity = Activity::default();
    let mut failures = Failures::default();
    let mut paths = StoredPaths::of_peering(reader, input.leader, input.row);
    let mut ages = Vec::new();
    let mut outgoing = 0;
    for (pair, subject) in crossings(input.overview, peering) {
        let (Some(source), Some(destination)) = &pair else { continue };
        let is_outgoing = !subject.peer.is_local();
        outgoing += usize::from(is_outgoing);
        involved.insert(source.clone());
        let mut verdict = flows.verdict_at(reader, input.leader, &pair, subject.port.clone());
        let call = (source, destination, subject.port.as_deref());
        let is_readable = input.overview.may_read_call(source, destination);
        let status = verdict.status();
        for dial in verdict.assessment.failed_dials.iter_mut().filter(|_| !is_readable) {
            dial.endpoint = "an endpoint".into();
        }
        let seen = &verdict.assessment;
        ages.extend(seen.last_call_age);
        // The last calls to a service that has since been removed need no action.
        let exists = if is_outgoing {
            let name = service_name(&subject.destination);
            declared.contains(destination)
                || input.store.has_imported(partition, &peering.name, &name)
        } else {
            in_mesh.contains(destination)
        };
        if !exists && !seen.is_now() {
            continue;
        }
        let is_current = seen.last_call_age.is_some_and(|age| age <= CURRENT_AGE);
        let works = status == Status::Ok && seen.state == FlowState::Succeeding && is_current;
        // An avoided endpoint is a warning even if every call succeeds.
        let succeeds_elsewhere = status == Status::Warning
            && is_current
            && seen.is_about_endpoints()
            && seen.latest.calls > 0
            && seen.latest.failed() == 0;
        let is_callable = works || succeeds_elsewhere;
        activity.working.extend((is_callable && !is_outgoing).then(|| destination.service.clone()));
        // The calls to a local name may have gone to another of its targets.
        if works && destination.peer.matches(&peering.name) {
            activity.reached.insert(ServiceName::of(&destination.service.to_string()).folded());
        }
        let is_undecided = matches!(status, Status::Ok | Status::Unknown)
            && !works
            && !seen.is_denied_on_purpose();
        let trace =
            || predict(reader, input.leader, &mut paths, &subject, outgoing <= MAX_INQUIRIES);
        match (is_outgoing && is_undecided).then(trace).flatten() {
            // An intention may deny an upstream on purpose.
            Some(hop) if hop.code.group() == Group::Intention => {
                let services = vec![subject.destination.name.clone().into()];
                let finding = Finding::CallsRestricted { services, reason: hop.summary.clone() };
                found.add(finding, false, Report::of(&hop));
            }
            Some(hop) => {
                let reason = format!("a trace finds {}", hop.code);
                let is_idle = status == Status::Ok
                    && input.overview.unreported(&BTreeSet::from([source.clone()])) == 0;
                let is_planned = is_idle && matches!(Basis::of_calls(&hop.code), Basis::Planned);
                let basis = if is_planned { Basis::Planned } else { Basis::Fault };
                // Scripts wait for a healthy peering before they register the first instance.
                let is_absent = hop.code == Code::DestinationUnregistered;
                let status = if is_absent { status.worse(Status::Warning) } else { Status::Broken };
                let cause = || is_readable.then_some(hop);
                failures.add(call, reason, (status, basis), cause, found);
            }
            None if status != Status::Ok => {
                let find = || verdict.finding(reader, input.leader, &mut paths);
                let cause = || {
                    is_readable.then(|| {
                        input.overview.causes.get((pair.clone(), subject.port.clone()), find)
                    })
                };
                let cause = || cause().map(|it| add_changes(input, &pair, it));
                let severity = (status, Basis::Fault);
                failures.add(call, seen.summary(), severity, cause, found);
            }
            None => {}
        }
    }
    for export in in_mesh {
        failures.add_unidentified(input, &export, found);
    }
    let silent = input.overview.unreported(&involved);
    if !involved.is_empty() {
        activity.line = Some(summarize(ages.len(), failures.count, silent, outgoing));
        activity.caveat = match (ages.into_iter().min(), silent) {
            (None, 0) => Some("no recent calls"),
            (Some(age), 0) => (age > CURRENT_AGE).then_some("calls have paused"),
            _ => Some("some proxies do not report their calls"),
        };
    }
    activity
}

/// `silent` is the number of proxies that do not report. The other arguments count pairs.
fn summarize(active: usize, failing: usize, silent: usize, outgoing: usize) -> String {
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
    line
}

/// Returns the first failing call across a peering that has no stream, with the cause that the
/// other reports give for it.
pub(super) fn during_outage(input: &DiagnosisInput<'_>) -> Option<Finding> {
    let reader = &Reader::new(input.store);
    let overview = input.overview;
    crossings(overview, &input.row.peering).into_iter().find_map(|(pair, Subject { port, .. })| {
        let (source, destination) = pair.0.as_ref().zip(pair.1.as_ref())?;
        let verdict = overview.flows.verdict_at(reader, input.leader, &pair, port.clone());
        if verdict.status() != Status::Broken {
            return None;
        }
        let cause = overview.causes.get((pair.clone(), port), || {
            let mut paths = StoredPaths::of_peering(reader, input.leader, input.row);
            verdict.finding(reader, input.leader, &mut paths)
        });
        let is_readable =
            cause.code == Code::PeeringDown || overview.may_read_call(source, destination);
        is_readable.then(|| Finding::CallsFailed {
            source: source.to_string().into(),
            destination: destination.to_string().into(),
            cause: Some(cause.code.as_str().into()),
            reason: cause.summary,
            advice: Vec::new(),
            is_broken: true,
        })
    })
}

/// Returns the broken hop of a trace for an upstream without current calls: at the caller's
/// sidecar, which counts no call while it is down, or in the peer.
fn predict(
    reader: &Reader<'_>,
    leader: &dyn LeaderView,
    paths: &mut StoredPaths,
    subject: &Subject,
    may_ask: bool,
) -> Option<Hop> {
    let reply = may_ask.then(|| cached_peer_facts(reader, leader, subject)).flatten();
    let end = |peer: &str, service: &model::intention::Service| {
        ServiceRef::new(peer, &service.tenancy.partition, &service.tenancy.namespace, &service.name)
    };
    let link = Link::new(
        end("", &subject.source.service),
        end(&subject.peer, &subject.destination),
        Origin::Upstream,
    );
    let at_port = paths.port_fault(reader, leader, &Link { port: subject.port.clone(), ..link });
    let facts = PathFacts {
        source: source_faults(reader, leader, subject).into_iter().flatten().collect(),
        has_instances: true,
        destination: reply.map(|it| it.findings(subject)).unwrap_or_default(),
        ..at_port.unwrap_or_default()
    };
    let hops = paths.causes(reader, leader, subject, facts);
    let hop = root_cause(&hops).filter(|it| it.is_broken())?.clone();
    // Tunnels and missing imports have their own findings, and an explicit denial is deliberate.
    let is_covered = hop.code.group() == Group::Tunnel
        || matches!(hop.code, Code::TermsNotAllowed | Code::ExportMissing | Code::IntentionDenied);
    (!is_covered).then_some(hop)
}

#[derive(Default)]
struct Failures {
    count: usize,
    /// The causes whose advice has been printed, each with its destination.
    causes: BTreeSet<(Code, Str)>,
}

impl Failures {
    /// Adds the calls to `export` that fail before a proxy identifies the caller. They may or may
    /// not come from the peer.
    fn add_unidentified(
        &mut self,
        input: &DiagnosisInput<'_>,
        export: &FlowEnd,
        found: &mut Findings<'_>,
    ) {
        let reader = &Reader::new(input.store);
        let services: Vec<Str> = vec![export.service.to_string().into()];
        let overview = input.overview;
        let failure = overview.unidentified.get(export.clone(), || {
            let verdict =
                overview.flows.verdict(reader, input.leader, &(None, Some(export.clone())));
            let seen = &verdict.assessment;
            let fails = seen.state == FlowState::Failing && verdict.status() != Status::Ok;
            fails.then(|| {
                (seen.summary(), verdict.finding(reader, input.leader, &mut StoredPaths::default()))
            })
        });
        if let Some((summary, mut cause)) = failure.filter(|_| self.count < MAX_FINDINGS) {
            self.count += 1;
            let reason = format!("among unidentified callers, {summary}");
            if !overview.may_read(export) {
                cause = Hop::new(cause.code, reason.clone()).with_status(cause.status);
            }
            let report = Report::new(cause.summary.clone()).with_cause(&services, &reason);
            let finding = Finding::CallsUnchecked { services, reason };
            found.add(finding, cause.is_broken(), report.merge(Report::of(&cause), true));
        }
    }

    fn add(
        &mut self,
        (source, destination, port): (&FlowEnd, &FlowEnd, Option<&str>),
        reason: String,
        (status, basis): (Status, Basis),
        cause: impl FnOnce() -> Option<Hop>,
        found: &mut Findings<'_>,
    ) {
        self.count += 1;
        if self.count > MAX_FINDINGS {
            return;
        }
        let cause = cause();
        let advice = cause.iter().flat_map(|cause| {
            let cluster =
                if cause.remedy.peer.is_empty() { "this cluster" } else { &cause.remedy.peer };
            [format!("In {cluster}, {}.", cause.summary)].into_iter().chain(cause.details())
        });
        let advice = advice.collect();
        let code = cause.as_ref().map(|it| Str::from(it.code.as_str()));
        let is_broken = basis.alone(status) == Status::Broken;
        let outcome = if is_broken { "fail" } else { "may fail" };
        let command = Command::trace_port(
            source.full_name(),
            destination.full_name(),
            port.unwrap_or_default(),
        );
        let [source, destination] = [source, destination].map(|it| Str::from(it.to_string()));
        let mut report = Report::new(if self.count == 1 {
            format!("recent calls {outcome}")
        } else {
            String::new()
        })
        .with_detail(format!("{source} to {}: {reason}.", ports::label(&destination, port)));
        // The released variant has no field for the port.
        let reason = port.map(|port| format!("port {port}: {reason}")).unwrap_or(reason);
        if let Some(cause) = cause {
            let mut own = Report::of(&cause);
            if self.causes.insert((cause.code, destination.clone())) {
                report.summary = format!("calls {outcome}: {}", cause.summary);
            } else {
                // Only the commands, such as one that creates an intention, differ by caller.
                own.details.clear();
            }
            report = report.merge(own, true);
        }
        if self.count == 1 {
            report = report.with_step("To trace them:", command, "");
        }
        found.add(
            Finding::CallsFailed { source, destination, reason, advice, is_broken, cause: code },
            status == Status::Broken,
            report,
        );
    }
}
