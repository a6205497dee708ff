//! A server's diagnosis of every proxy, peering and pair of services.
//!
//! It reads the results that the other diagnostic commands print, so that it cannot contradict
//! them, groups them by their [`Causes`], and traces one call of each of the worst groups. Whatever
//! has not finished by the deadline keeps the cause that the servers know without dialing.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use futures_util::future::{BoxFuture, join_all};
use mesh::DefaultPolicy;
use model::{
    Caller, NodeName, PeerName, PeeringState, Scope, Str, Tenancy,
    member::tag,
    mesh::traffic::FlowEnd,
    peering::{Diagnosis, StoredPeering},
};
use serde::{Deserialize, Serialize};
use server::{DiagnosePeerings, ReadOptions, RpcError, Server};
use state::query::{PartitionList, PeeringList, has_proxies};
use tokio::time::{Instant, sleep, timeout_at};
use troubleshoot::{
    call::{CallRequest, Target},
    changes::Requester,
    cluster::{FailingCall, dataplanes, list_names, one_line},
    destination::Subject,
    doctor::{harm, unreported},
    pairs::{TrafficList, TrafficQuery},
    peerings::PeeringFault,
    proxies::{ProxyReport, ProxyStatusQuery},
    report::{Code, Finding, Status},
};

use super::{
    causes::{Call, Cause, Causes, Support, service_of},
    unobserved::{Unobserved, UnobservedQuery},
    viewer::Viewer,
};
use crate::{
    Agent,
    agent::diagnosis::{call_trace, references},
};

/// Time after which traces and the tests of peerings are canceled. A dial takes up to 3 s.
const TIME_BUDGET: Duration = Duration::from_millis(4_200);
/// Time to wait for each inquiry about calls that the server sends to a peer.
const INQUIRY_TIME: Duration = Duration::from_millis(300);
const MAX_AWAITED_INQUIRIES: u32 = 6;
/// Maximum number of calls that are traced in one partition.
const MAX_TRACES: usize = 8;
/// Time for the leader to evaluate the peerings after their tests have ended.
const EVALUATION_TIME: Duration = Duration::from_secs(2);
const TOO_SLOW: &str = "the test takes too long";

/// The response of a server. Agents of different releases exchange it, so every field has a
/// default.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct MeshSurvey {
    pub(super) findings: Vec<Finding>,
    pub(super) calls: Vec<FailingCall>,
    /// The nodes whose proxies all have a spare or a failover target.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub(super) redundant_nodes: BTreeMap<String, bool>,
}

impl MeshSurvey {
    pub(super) fn unchecked(status: Status, cause: &str) -> Self {
        let finding = not_checked("the proxies, peerings and calls", cause).with_status(status);
        Self { findings: vec![finding], ..Self::default() }
    }
}

fn not_checked(subject: &str, cause: &str) -> Finding {
    Finding::new(Code::MeshNotChecked, format!("{subject} were not checked: {}", one_line(cause)))
}

/// Diagnoses the partitions that `viewer` may see, including their stored configuration.
pub(super) async fn run(agent: &Agent, server: &Server, viewer: &Viewer) -> MeshSurvey {
    let partition = viewer.team.as_ref().map(|team| &team.tenancy.partition);
    let reader = viewer.mesh_reader();
    let stored = references::findings(agent, &reader, partition);
    let (mut survey, mut stored) = tokio::join!(diagnose_partitions(agent, server, viewer), stored);
    // An expired certificate is also the fault of the gateway that serves it.
    let known: BTreeSet<&String> = survey.findings.iter().map(|it| &it.summary).collect();
    stored.retain(|it| it.status != Status::Ok && !known.contains(&it.summary));
    survey.findings.extend(stored);
    // Without its peering, every upstream to a peer also looks like a mistake in the configuration.
    let is_gone = |it: &Finding| matches!(it.code, Code::PeeringEnded | Code::PeeringMissing);
    if survey.findings.iter().any(is_gone) {
        let is_effect =
            |it: &Finding| matches!(it.code, Code::ProxyUnsupported | Code::ReferenceImport);
        survey.findings.retain(|it| it.status != Status::Warning || !is_effect(it));
    }
    survey
}

fn diagnose_partitions<'a>(
    agent: &'a Agent,
    server: &'a Server,
    viewer: &'a Viewer,
) -> BoxFuture<'a, MeshSurvey> {
    Box::pin(async move {
        let deadline = Instant::now() + TIME_BUDGET;
        let store = server.store();
        let mut partitions = Vec::new();
        for partition in store.query(&PartitionList) {
            let partition = partition.name.clone();
            let peerings = store.query(&PeeringList { partition: partition.clone() });
            if viewer.sees_partition(&partition) && (has_proxies(&store) || !peerings.is_empty()) {
                let reader = viewer.mesh_reader();
                partitions.push(Survey { agent, viewer, reader, partition, peerings, deadline });
            }
        }
        drop(store);
        if !partitions.is_empty() && agent.cluster().known_status().leader.is_none() {
            return MeshSurvey::unchecked(Status::Unknown, "there is no leader");
        }
        let permits = &agent.shared.node.doctor.survey_permits;
        let Ok(_permit) = timeout_at(deadline, permits.acquire()).await else {
            return MeshSurvey::unchecked(Status::Unknown, "too many diagnoses are running");
        };
        let mut pending = Vec::new();
        for partition in &partitions {
            pending.push(partition.run());
        }
        let mut all = MeshSurvey::default();
        for found in join_all(pending).await {
            all.findings.extend(found.findings);
            all.calls.extend(found.calls);
            all.redundant_nodes.extend(found.redundant_nodes);
        }
        all
    })
}

/// The diagnosis of one partition.
struct Survey<'a> {
    agent: &'a Agent,
    viewer: &'a Viewer,
    reader: Caller,
    partition: Str,
    /// Not filtered by ACLs.
    peerings: Vec<Arc<StoredPeering>>,
    deadline: Instant,
}

struct Facts {
    proxies: Vec<ProxyReport>,
    traffic: TrafficList,
    unobserved: Unobserved,
    /// Stands for the team's own proxies and failing calls that ACLs have removed from the rest.
    withheld: Vec<Finding>,
}

/// The findings about a partition's peerings.
#[derive(Default)]
struct Peerings {
    faulty: Vec<PeeringFault>,
    unchecked: Option<Finding>,
}

impl Survey<'_> {
    fn run(&self) -> BoxFuture<'_, MeshSurvey> {
        Box::pin(async move {
            let (calls, peerings) = tokio::join!(self.diagnose_calls(), self.diagnose_peerings());
            let (mut causes, declared, mut gaps, redundant_nodes) = calls.unwrap_or_else(|error| {
                let unchecked = MeshSurvey::unchecked(Status::Unknown, &error.to_string());
                (Causes::default(), BTreeSet::new(), unchecked.findings, BTreeMap::new())
            });
            for fault in PeeringFault::merge(peerings.faulty) {
                causes.add_peering(fault);
            }
            gaps.extend(peerings.unchecked);
            self.add_changes(&mut causes);
            let calls = causes.calls().map(describe).collect();
            let mut findings = causes.into_findings(&declared);
            findings.extend(gaps);
            MeshSurvey { findings, calls, redundant_nodes }
        })
    }

    /// Reads with the presented token, because `reader` may have more permissions.
    fn add_changes(&self, causes: &mut Causes) {
        let identity = self.agent.cluster().identify(&self.viewer.presented);
        let (Some(server), Ok(identity)) = (self.agent.server(), identity) else { return };
        let requester = Requester(identity.authorizer().cloned());
        let datacenter: Str = self.agent.startup_config().node.datacenter.as_str().into();
        causes.add_changes(&requester.reader(&server.store()), &datacenter);
    }

    fn read(&self) -> BoxFuture<'_, Result<Facts, RpcError>> {
        Box::pin(async move {
            let cluster = self.agent.cluster();
            let caller = &self.reader;
            let partition = self.partition.clone();
            let datacenter: Str = self.agent.startup_config().node.datacenter.as_str().into();
            let proxies =
                ProxyStatusQuery { tenancy: Tenancy::all_namespaces(&partition), service: None };
            let traffic = TrafficQuery {
                partition: partition.clone(),
                datacenter: datacenter.clone(),
                only_failing: true,
                ..TrafficQuery::default()
            };
            let unobserved = UnobservedQuery { partition, datacenter };
            let options = ReadOptions::STALE;
            let mut facts = Facts {
                proxies: cluster.query(caller, &proxies, options).await?.result.into_value(),
                traffic: cluster.query(caller, &traffic, options).await?.result.into_value(),
                unobserved: cluster
                    .query_page(caller, &unobserved, options)
                    .await?
                    .result
                    .into_value(),
                withheld: Vec::new(),
            };
            if self.viewer.confined().is_some() {
                let own = Caller::Agent;
                let proxies: Vec<ProxyReport> =
                    cluster.query(&own, &proxies, options).await?.result.into_value();
                let traffic: TrafficList =
                    cluster.query(&own, &traffic, options).await?.result.into_value();
                facts.withheld = self.withheld(&proxies, &traffic)?;
            }
            Ok(facts)
        })
    }

    /// Reports what the reader may not see of the team's part of the unfiltered results, so that
    /// it does not pass as healthy.
    fn withheld(
        &self,
        proxies: &[ProxyReport],
        traffic: &TrafficList,
    ) -> Result<Vec<Finding>, RpcError> {
        let identity = self.agent.cluster().identify(&self.reader)?;
        let is_own = |end: &FlowEnd| self.viewer.sees_service(end);
        let is_hidden = |end: &FlowEnd| {
            let scope = Scope { partition: end.partition.clone(), peer: end.peer.clone() };
            !identity.can_read_service(&scope, &end.service.namespace, &end.service.name)
        };
        let mut findings = Vec::new();
        if proxies.iter().map(service_of).any(|it| is_own(&it) && is_hidden(&it)) {
            let cause = "the token needs service:read in every namespace";
            findings
                .push(not_checked("some proxies and calls", cause).with_status(Status::Unknown));
        }
        let mut status = Status::Ok;
        for pair in &traffic.pairs {
            let ends = || pair.ends.0.iter().chain(&pair.ends.1);
            if ends().any(|it| is_own(it) && !is_hidden(it)) && ends().any(is_hidden) {
                status = status.worse(harm::observed(&pair.to_finding()));
            }
        }
        if status != Status::Ok {
            let subject = "calls from or to other partitions or namespaces have findings";
            findings.push(self.viewer.hidden(status, subject));
        }
        Ok(findings)
    }

    /// Returns the causes, the declared calls, the findings about what was left out, and the
    /// redundant nodes.
    fn diagnose_calls(&self) -> BoxFuture<'_, Result<Diagnosed, RpcError>> {
        Box::pin(async move {
            let mut facts = self.read().await?;
            // A TCP proxy does not see every failure at a peer, and the first read has made the
            // server ask. If other calls are known to fail, their traces need the time instead.
            let unanswered = facts.traffic.pairs_without_peer_reply.min(MAX_AWAITED_INQUIRIES);
            if unanswered > 0 && !facts.traffic.has_certain_fault() {
                sleep(INQUIRY_TIME * (unanswered + 1)).await;
                facts = self.read().await?;
            }
            let Facts { mut proxies, traffic, unobserved, withheld } = facts;
            let Unobserved { calls: predicted, mut declared, usage, caller_headers, is_partial } =
                unobserved;
            let now = self.agent.cluster().now();
            let mut calls = merge_calls(&traffic, predicted);
            let sees = |end: &FlowEnd| self.viewer.sees_service(end);
            let redundant_nodes =
                if is_partial { BTreeMap::new() } else { usage.redundant_nodes(&proxies, now) };
            let support = Support { reporting_nodes: reporting_nodes(self.agent), usage };
            let other_calls =
                calls.extract_if(.., |it| !self.viewer.sees_call(it.ends())).collect();
            let others: Vec<_> = proxies.extract_if(.., |it| !sees(&service_of(it))).collect();
            let hidden = Causes::new(&others, &support, other_calls, now);
            let hidden = Status::of(&hidden.into_findings(&BTreeSet::new()));
            declared.retain(|(source, _)| sees(source));
            let mut causes = Causes::new(&proxies, &support, calls, now);
            let mut gaps = Vec::from_iter(gap(&causes, &traffic, &proxies, is_partial));
            gaps.extend(withheld);
            gaps.extend(caller_headers.finding(&nodes_without_caller_header(self.agent), sees));
            if self.viewer.confined().is_some() {
                // The leader's own finding counts the proxies of all partitions.
                gaps.extend(dataplanes::findings(&proxies, now));
            }
            if hidden != Status::Ok && self.viewer.is_host() {
                gaps.push(self.viewer.hidden(hidden, "other namespaces have findings"));
            }
            let mut traces = Vec::new();
            for group in causes.groups.iter_mut().take(MAX_TRACES) {
                traces.push(self.trace(group));
            }
            join_all(traces).await;
            causes.merge(MAX_TRACES);
            Ok((causes, declared, gaps, redundant_nodes))
        })
    }

    fn trace<'s>(&'s self, group: &'s mut Cause) -> BoxFuture<'s, ()> {
        Box::pin(async move {
            let Some(call) = group.calls.first() else { return };
            // A trace cannot improve on a missing proxy, and must not raise an observed warning.
            let has_cause =
                matches!(group.finding.code, Code::SourceNoSidecar | Code::ProxyMissing);
            if has_cause || call.symptom.is_some() && !group.finding.is_broken() {
                return;
            }
            let Some(request) = request(call) else { return };
            let caller = &self.reader;
            let may_dial = self.viewer.team.is_none();
            let hops =
                call_trace::trace_until(self.agent, caller, &request, self.deadline, may_dial)
                    .await;
            group.apply_trace(&hops.unwrap_or_default());
        })
    }

    fn diagnose_peerings(&self) -> BoxFuture<'_, Peerings> {
        Box::pin(async move {
            let mut found = Peerings::default();
            if self.peerings.is_empty() || self.agent.cluster().require_peering().is_err() {
                return found;
            }
            let query = PeeringList { partition: self.partition.clone() };
            let read = self.agent.cluster().query(&self.reader, &query, ReadOptions::STALE);
            let mut rows = match Box::pin(read).await {
                Ok(read) => read.result.into_value(),
                Err(error) => {
                    found.unchecked = Some(not_checked("the peerings", &error.to_string()));
                    return found;
                }
            };
            rows.retain(|row| row.peering.state != PeeringState::Deleting);
            if rows.is_empty() {
                return found;
            }
            let (diagnoses, reason) = match self.test_peerings().await {
                Ok(diagnoses) => (diagnoses, TOO_SLOW.to_owned()),
                Err(reason) => (Vec::new(), reason),
            };
            let by_name: BTreeMap<&Str, &Diagnosis> =
                diagnoses.iter().map(|it| (&it.name, it)).collect();
            let mut untested = Vec::new();
            for row in &rows {
                let name = &row.peering.name;
                if let Some(diagnosis) = by_name.get(name.as_shared()) {
                    found.faulty.extend(PeeringFault::of(name, diagnosis));
                } else if let Some(finding) = stream_fault(row) {
                    found.faulty.push(PeeringFault::new(name, finding, true));
                } else {
                    untested.push(name.to_string());
                }
            }
            let subject = format!("the imports and exports of {}", list_names(&untested));
            found.unchecked = (!untested.is_empty())
                .then(|| not_checked(&subject, &reason).fix("Run `consul peering doctor`."));
            found
        })
    }

    /// Returns the diagnoses of the peerings whose tests end by the deadline.
    fn test_peerings(&self) -> BoxFuture<'_, Result<Vec<Diagnosis>, String>> {
        Box::pin(async move {
            let time_left = self.deadline.saturating_duration_since(Instant::now());
            let policy = self.agent.proxy_configs().default_policy();
            let request = DiagnosePeerings {
                partition: self.partition.clone(),
                name: PeerName::local(),
                time_limit_ms: u32::try_from(time_left.as_millis()).ok(),
                domain: self.agent.config().dns.domain.trim_end_matches('.').into(),
                default_allow: policy == DefaultPolicy::Explicit(true),
                // Each agent checks its own DNS token.
                is_dns_denied: false,
                is_dns_required: false,
                requester: None,
                hides_imports: false,
                skips_export_dials: self.viewer.team.is_some(),
            };
            // The leader may be another server, and the result concerns only this partition.
            let caller = if self.viewer.is_host() { &self.viewer.reader } else { &self.reader };
            let test = self.agent.cluster().operate(caller, request);
            let diagnoses = timeout_at(self.deadline + EVALUATION_TIME, test).await;
            diagnoses.map_err(|_| TOO_SLOW.to_owned())?.map_err(|error| error.to_string())
        })
    }
}

type Diagnosed = (Causes, BTreeSet<(FlowEnd, FlowEnd)>, Vec<Finding>, BTreeMap<String, bool>);

fn reporting_nodes(agent: &Agent) -> BTreeSet<NodeName> {
    let members = agent.pool().members();
    let ours = members.values().filter(|it| it.is_proconsul());
    ours.map(|it| NodeName::of(&it.name).folded()).collect()
}

fn nodes_without_caller_header(agent: &Agent) -> BTreeSet<NodeName> {
    let members = agent.pool().members();
    let unaware = members.values().filter(|it| it.tag(tag::CALLER_HEADER).is_none());
    unaware.map(|it| NodeName::of(&it.name).folded()).collect()
}

/// Returns the failing pairs, followed by the `predicted` failures of other pairs.
fn merge_calls(traffic: &TrafficList, predicted: Vec<Call>) -> Vec<Call> {
    let mut calls = Vec::new();
    // A proxy reports a call under the name of its upstream, wherever that leads. The peer is
    // known only if all of the upstream's targets without an endpoint are there.
    let mut routes = BTreeMap::new();
    let ends = |call: &Call| ((call.source.clone(), call.destination.clone()), call.port.clone());
    for call in &predicted {
        let entry = routes.entry(ends(call));
        let peer = entry.or_insert_with(|| call.routed_to.clone());
        if *peer != call.routed_to {
            *peer = None;
        }
    }
    let failing = traffic.pairs.iter().filter(|pair| pair.status != Status::Ok);
    for pair in failing {
        let (source, destination) = pair.ends.clone();
        let finding = pair.finding.clone().unwrap_or_else(|| pair.to_finding());
        calls.push(Call {
            source,
            destination,
            port: pair.port.clone(),
            finding,
            symptom: Some(pair.summary.clone()),
            routed_to: routes.get(&(pair.ends.clone(), pair.port.clone())).cloned().flatten(),
            is_unused: false,
        });
    }
    let is_broken = |call: &&Call| call.finding.is_broken();
    let broken: BTreeSet<_> = calls.iter().filter(is_broken).map(ends).collect();
    let mut predicted: Vec<Call> =
        predicted.into_iter().filter(|call| !broken.contains(&ends(call))).collect();
    let seen = traffic.pairs.iter().filter(|pair| harm::confirms(pair));
    let seen: BTreeSet<_> = seen.map(|pair| (pair.ends.clone(), pair.port.clone())).collect();
    for call in &mut predicted {
        call.is_unused &= !seen.contains(&ends(call));
    }
    // A lasting fault says more than the failures that have paused.
    let explained: BTreeSet<_> = predicted.iter().filter(is_broken).map(ends).collect();
    calls.retain(|call| !explained.contains(&ends(call)));
    calls.extend(predicted);
    calls
}

/// Reports the proxies whose faults or calls the diagnosis cannot see.
fn gap(
    causes: &Causes,
    traffic: &TrafficList,
    proxies: &[ProxyReport],
    is_partial: bool,
) -> Option<Finding> {
    if is_partial {
        let cause = "the token needs service:read and node:read on everything";
        return Some(not_checked("some proxies and calls", cause));
    }
    if !causes.unsupported.is_empty() {
        return Some(unreported::finding(&causes.unsupported, &causes.unverified));
    }
    // A faulty proxy does not report either, and has its own finding.
    let silent = traffic.proxies_not_reporting;
    (silent > 0 && !causes.has_faulty_proxies()).then(|| {
        let subject = format!("the calls of {silent} of {} proxies", traffic.proxies);
        let reason = proxies.iter().find_map(|proxy| {
            let gap = proxy.current()?.report_gap.as_ref()?;
            Some(format!("For {} on node {}: {gap}", proxy.id, proxy.node))
        });
        let advice = reason.unwrap_or_else(|| Code::TrafficUnreported.advice());
        not_checked(&subject, "they do not report them").fix(advice)
    })
}

/// Describes a peering by its state alone, if that shows that it has no stream.
fn stream_fault(row: &StoredPeering) -> Option<Finding> {
    let code = match row.peering.state {
        PeeringState::Failing | PeeringState::Establishing => Code::PeeringDisconnected,
        PeeringState::Terminated => Code::PeeringEnded,
        _ => return None,
    };
    let error = row.live.as_ref().and_then(|live| live.trouble.as_deref());
    let error = one_line(error.unwrap_or("it has no stream"));
    let summary = format!("the peering with {} is down: {error}", row.peering.name);
    Some(Finding::new(code, summary))
}

fn request(call: &Call) -> Option<CallRequest> {
    let (source, destination) = call.source.as_ref().zip(call.destination.as_ref())?;
    let Subject { source, destination, peer, .. } = Subject::between(source, destination);
    let request = CallRequest::new(source.service, Target { peer, service: destination });
    Some(CallRequest { source_peer: source.peer.into(), port: call.port.clone(), ..request })
}

fn describe(call: &Call) -> FailingCall {
    FailingCall {
        source: call.source.as_ref().map(ToString::to_string),
        destination: call.destination.as_ref().map(ToString::to_string),
        port: call.port.as_ref().map(ToString::to_string),
        status: call.finding.status,
        summary: call.symptom.clone().unwrap_or_else(|| call.finding.summary.clone()),
    }
}
