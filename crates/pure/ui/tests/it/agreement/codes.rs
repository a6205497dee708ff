//! All five reports name the same root cause, for each combination of faults on a call's path.

use std::{collections::BTreeSet, time::Duration};

use model::{
    Tenancy,
    catalog::Deregistration,
    mesh::{
        history::{PairHistory, STEPS},
        traffic::{Direction, FailureHistory, Flow, Reason},
    },
    peering::{Period, TunnelRole},
};
use troubleshoot::{
    call::{Crossing, PathFacts, causes, evidence::Evidence, root_cause},
    cluster::ClusterReport,
    doctor::{
        causes::{Call, Causes, Support},
        unobserved::UnobservedQuery,
    },
    groups,
    pairs::TrafficQuery,
    report::{Code, Finding},
    topology::{CallContext, Calls, Links, evaluate},
};
use ui::report::{Report, ReportContent, ReportKind};

use super::*;
use crate::{sample_mesh::flow, text::visible};

/// The faults of the peering precede those of the destination.
#[derive(Clone, Copy, Debug, PartialEq, PartialOrd)]
pub(super) enum Fault {
    Suspended,
    EndedByPeer,
    NotAllowed,
    Withheld,
    NoTunnel,
    NoTunnelAtSite,
    NoStream,
    ScaledToZero,
    Maintenance,
    StoppedSidecar,
    NoIntention,
    /// Only the calls show it.
    Observed,
}

pub(super) fn plant_at_destination(sample: &mut SampleCluster, faults: &[Fault]) {
    let has = |fault| faults.contains(&fault);
    if has(Fault::NoIntention) {
        let mut entry = intention("allow");
        entry["Sources"][0]["Name"] = json!("other");
        sample.write_config_entry(&entry);
    }
    if has(Fault::StoppedSidecar) || has(Fault::Maintenance) {
        sidecar(sample, "first", "critical");
    }
    if has(Fault::Maintenance) {
        let mut check = HealthCheck::new("n1".into(), "_service_maintenance:db".into());
        (check.service_id, check.service_name) = ("db".into(), "db".into());
        check.status = "critical".into();
        sample.apply(Command::Register(Registration {
            scope: Scope::default(),
            node: serde_json::from_value(json!({"Node": "n1", "Address": "10.1.4.21"})).unwrap(),
            skip_node_update: true,
            service: None,
            checks: vec![check],
        }));
    }
    for id in ["first", "db"].into_iter().filter(|_| has(Fault::ScaledToZero)) {
        sample.apply(Command::Deregister(Deregistration {
            scope: Scope::default(),
            node: "n1".into(),
            namespace: "default".into(),
            service_id: id.into(),
            check_id: "".into(),
        }));
    }
}

/// Plants `faults`, with the terms set for `owner`, and returns the peering with its live state.
pub(super) fn plant(sample: &mut SampleCluster, faults: &[Fault], owner: &str) -> StoredPeering {
    let has = |fault| faults.contains(&fault);
    let mut terms = json!({"Partition": "default", "Name": owner,
        "Suspended": has(Fault::Suspended), "HideInstances": has(Fault::Withheld)});
    if has(Fault::NotAllowed) {
        terms["Imports"] = json!(["other"]);
    }
    let id = row(sample, PeeringState::Active).peering.id;
    let tunnel = json!({"PeeringTunnel": {"id": id, "is_site": true}});
    let commands = [
        json!({"PeerGroupPut": {"partition": "default", "name": PEER, "group": "g"}}),
        json!({"PeeringTermsPut": {"terms": terms}}),
    ];
    sample.apply(Command::RaiseApplyVersion { version: state::TUNNELS_VERSION });
    for command in commands.into_iter().chain(has(Fault::NoTunnel).then_some(tunnel)) {
        sample.apply(serde_json::from_value(command).unwrap());
    }
    sample.tunnel = has(Fault::NoTunnelAtSite).then_some(TunnelRole::Site);
    let suspended = has(Fault::EndedByPeer);
    let live = LiveStatus {
        terms: Reader::new(&sample.store).peering_terms("default", PEER),
        member_terms: groups::member_terms(&Reader::new(&sample.store), "default", PEER),
        peer_period: Period { suspended, ends_at: suspended.then(|| sample.now()) },
        ..LiveStatus::default()
    };
    let state = if has(Fault::NoStream) { PeeringState::Failing } else { PeeringState::Active };
    let mut row = StoredPeering { live: Some(live), ..row(sample, state) };
    row.tunnel = sample.tunnel.or(row.tunnel);
    sample.set_peering(&row);
    row
}

fn predictions(sample: &SampleCluster) -> Vec<Call> {
    let query = UnobservedQuery { partition: "default".into(), datacenter: "fra1".into() };
    query.run(&Reader::new(&sample.store), sample).calls
}

/// Returns a cluster that imports sidecars with these statuses from a peer with `faults`.
fn caller(statuses: &[&str], faults: &[Fault]) -> SampleCluster {
    let mut exporter = cluster(|_| {});
    plant_at_destination(&mut exporter, faults);
    let mut sample = importer(statuses);
    sample.peer_reply = Some(facts(&exporter, false).1.to_reply().into());
    sample
}

fn outbound(reason: Reason, failed: u64) -> Flow {
    flow(Direction::Outbound, ["web", "ams1/api"], &[(reason, failed)])
}

/// Returns the hops of a trace of the pair of `seen`, without dials.
fn traced(sample: &SampleCluster, row: &StoredPeering, seen: &Flow) -> Vec<Finding> {
    let key = &seen.key;
    let subject = Subject::between(key.source.as_ref().unwrap(), key.destination.as_ref().unwrap())
        .at_port(key.port.clone());
    let tunnel = state::tunnels::summary(&Reader::new(&sample.store), sample, row);
    let crossing = Crossing::new(Arc::new(row.clone()), tunnel.as_ref(), true, sample.now());
    let reply = sample.peer_reply.as_ref().map(|it| Facts::from_reply(it).unwrap());
    let known = reply.unwrap_or_else(|| facts(sample, false).1);
    let destination = known.findings(&subject);
    let path = PathFacts { peering: Some(&crossing), destination, ..PathFacts::default() };
    let hops = causes(&subject, path);
    let sent = sample.flows.get("web-sidecar-proxy").into_iter().flatten();
    let outbound = sent.map(|it| (it.clone(), String::new())).collect();
    Evidence { outbound, destinations: vec![(subject, known)], ..Evidence::default() }
        .conclude(hops)
}

/// Returns the first finding of `traffic`.
fn listed(sample: &SampleCluster) -> Finding {
    let query = TrafficQuery {
        partition: "default".into(),
        datacenter: "fra1".into(),
        ..TrafficQuery::default()
    };
    query.run(&Reader::new(&sample.store), sample).pairs[0].to_finding()
}

/// Returns the topology's first code for the pair of `seen`.
fn shown(sample: &SampleCluster, peering: Option<PeeringState>, seen: &Flow) -> Code {
    let reader = &Reader::new(&sample.store);
    let (from, to) = (seen.key.source.as_ref().unwrap(), seen.key.destination.as_ref().unwrap());
    let mut links = Links::read(reader, &Tenancy::default(), &"fra1".into(), None).all.into_iter();
    let link = links
        .find(|it| it.source.name == from.service.name && it.destination.name == to.service.name);
    let mut calls = Calls::new(reader, sample, &"default".into(), &"fra1".into());
    let context = CallContext {
        destination: "",
        allows_by_default: false,
        peering,
        is_peering_degraded: false,
    };
    evaluate(&calls.resolve(reader, link.unwrap()), &context).remove(0).code
}

/// Returns the first finding of `doctor`, once it has traced the calls.
fn surveyed(mut grouped: Causes, row: &StoredPeering, diagnosis: &Diagnosis) -> Finding {
    grouped.merge(1);
    if let Some(finding) = peerings::finding(diagnosis) {
        let is_down = row.peering.state != PeeringState::Active;
        grouped.add_peering(peerings::PeeringFault::new(&row.peering.name, finding, is_down));
    }
    grouped.into_findings(&BTreeSet::new()).remove(0)
}

/// Expects that the start page asks for the report of `doctor`, and shows its verdict and cause.
fn assert_start_page_shows(sample: &SampleCluster, finding: &Finding) {
    let data = sample.data(&ui::Page::home("fra1", Tenancy::default()));
    let kind = ReportKind::requested(&data.page.topic, "report=doctor").unwrap();
    let found = ClusterReport { findings: vec![finding.clone()], ..ClusterReport::default() };
    let content = ReportContent::Cluster(Box::new(found));
    let report = Report { kind, checked_at: data.now, content };
    let html = data.html_with_report(&shell(), Some(&report));
    let text = visible(html.split_once("Needs attention").unwrap().1).replace("&#39;", "'");
    let cause = finding.summary.split(" at 20").next().unwrap();
    for part in [&format!("{} 1 finding.", finding.status), cause] {
        assert!(text.to_lowercase().contains(&part.to_lowercase()), "{part}: {text}");
    }
}

/// Returns the first code of the trace, `traffic`, `peering doctor`, `doctor` and the topology.
fn first_codes(sample: &SampleCluster, row: &StoredPeering, seen: &Flow) -> [Code; 5] {
    let (from, to) = (seen.key.source.clone().unwrap(), seen.key.destination.clone().unwrap());
    let diagnosis = diagnose(sample, row, false);
    let pair = listed(sample);
    let calls = vec![Call::predicted(from, to, pair.clone())];
    let grouped = Causes::new(&[], &Support::default(), calls, sample.now());
    let first = surveyed(grouped, row, &diagnosis);
    assert_start_page_shows(sample, &first);
    [
        root_cause(&traced(sample, row, seen)).unwrap().code.clone(),
        pair.code,
        peerings::code(&diagnosis.findings[0]),
        first.code,
        shown(sample, Some(row.peering.state), seen),
    ]
}

/// Expects that every page gives `status` to the pair of `seen`.
fn assert_pages_show(sample: &mut SampleCluster, seen: &Flow, status: Status) {
    sample.histories = vec![PairHistory {
        source: seen.key.source.clone().unwrap(),
        destination: seen.key.destination.clone(),
        port: seen.key.port.clone(),
        is_http: true,
        samples: vec![None; STEPS],
    }];
    let (start, query) = if seen.key.direction == Direction::Outbound {
        (OUTBOUND, "source=web&destination=api&destination-peer=ams1")
    } else {
        (INBOUND, "source=app&source-peer=ams1&destination=db")
    };
    let port = seen.key.port.as_ref().map(|it| format!(" port {it}")).unwrap_or_default();
    let row = start.replace("calls api", &format!("calls api{port}"));
    let graph = sample.html("fra1/topology");
    let own = sample.html(&format!("fra1/call?{query}"));
    let texts = [
        call(&sample.html("fra1/overview"), &row),
        call(&graph, start),
        visible(own.split_once(r#"id="pair-status">"#).unwrap().1),
    ];
    // The call's own page marks only faults, and otherwise leaves the verdict to its trace.
    let has_mark = |text: &str, mark: Status| text.to_uppercase().starts_with(&mark.to_string());
    for fault in [Warning, Broken] {
        assert_eq!(has_mark(&texts[2], fault), status == fault, "{status}: {}", texts[2]);
    }
    for text in &texts[..2] {
        assert!(has_mark(text, status), "{status}: {text}");
    }
    assert!(!texts[1].contains('`'), "{}", texts[1]);
}

/// Plants each subset of `path`, and expects the code of its first fault in every report.
fn assert_agreement(path: &[(Fault, Code)], seen: &Flow, build: fn(&[Fault]) -> SampleCluster) {
    let is_caller = seen.key.direction == Direction::Outbound;
    let proxy = if is_caller { "web-sidecar-proxy" } else { "first" };
    for subset in 1..1_u32 << path.len() {
        let chosen = path.iter().enumerate().filter(|(at, _)| subset & (1 << at) != 0);
        let (faults, codes): (Vec<_>, Vec<_>) = chosen.map(|(_, it)| it.clone()).unzip();
        for owner in [PEER, "group:g"] {
            let mut sample = build(&faults);
            let row = plant(&mut sample, &faults, owner);
            // A prediction leaves the peer's own hops to a trace.
            if seen.latest.failed_for(Reason::NoHealthyEndpoint) > 0 && faults[0] <= Fault::NoStream
            {
                assert_eq!(predictions(&sample)[0].finding.code, codes[0], "{faults:?}, {owner}");
            }
            sample.flows.insert(proxy.to_owned(), vec![seen.clone()]);
            let found = first_codes(&sample, &row, seen);
            assert!(found.iter().all(|it| *it == codes[0]), "{faults:?}, {owner}: {found:?}");
            // `doctor` starts from the status in `traffic`.
            let status = listed(&sample).status;
            assert_pages_show(&mut sample, seen, status);
        }
    }
}

#[test]
fn all_five_name_the_first_fault_in_the_calling_cluster() {
    let path = [
        (Fault::Suspended, Code::TermsSuspended),
        (Fault::EndedByPeer, Code::TermsEnded),
        (Fault::NoTunnel, Code::TunnelUnsupported),
        (Fault::NotAllowed, Code::TermsNotAllowed),
        (Fault::Maintenance, Code::ApplicationMaintenance),
        (Fault::StoppedSidecar, Code::SidecarDown),
    ];
    let seen = outbound(Reason::NoHealthyEndpoint, 100);
    assert_agreement(&path, &seen, |faults| caller(&["critical"], faults));
}

#[test]
fn all_five_name_the_first_reason_why_nothing_is_imported() {
    let path = [
        (Fault::Suspended, Code::TermsSuspended),
        (Fault::NoTunnel, Code::TunnelUnsupported),
        (Fault::NoStream, Code::PeeringDown),
        (Fault::ScaledToZero, Code::DestinationUnregistered),
    ];
    let seen = outbound(Reason::NoHealthyEndpoint, 100);
    assert_agreement(&path, &seen, |faults| caller(&[], faults));
}

#[test]
fn all_five_name_an_unknown_port() {
    let mut seen = outbound(Reason::NoHealthyEndpoint, 100);
    seen.key.port = Some("grpc".into());
    let path =
        [(Fault::Suspended, Code::TermsSuspended), (Fault::Observed, Code::EndpointsUnknownPort)];
    assert_agreement(&path, &seen, |faults| {
        let mut sample = caller(&["passing"], faults);
        let mut upstream = upstream("api", PEER);
        upstream["DestinationPort"] = json!("grpc");
        sample.apply(Command::RaiseApplyVersion { version: state::APPLY_VERSION });
        mesh_service(&mut sample, "web", "passing", &json!([upstream]));
        sample
    });
}

#[test]
fn all_five_name_a_forgotten_intention() {
    let path =
        [(Fault::Suspended, Code::TermsSuspended), (Fault::NoIntention, Code::IntentionMissing)];
    let seen = outbound(Reason::ErrorResponse, 100);
    assert_agreement(&path, &seen, |faults| caller(&["passing"], faults));
}

#[test]
fn all_five_name_intermittent_failures_while_the_latest_calls_succeed() {
    // Three episodes are a warning, and five are broken.
    for episodes in [3, 5] {
        let mut seen = outbound(Reason::RequestTimeout, 39);
        seen.latest.failures.clear();
        seen.history = Some(Box::new(FailureHistory {
            counts: seen.recent.clone(),
            length: Duration::from_secs(50),
            episodes,
            has_succeeded: true,
            ..FailureHistory::default()
        }));
        let path = [(Fault::Observed, Code::TrafficRequestTimeout)];
        assert_agreement(&path, &seen, |faults| caller(&["passing"], faults));
    }
}

#[test]
fn all_five_name_the_first_fault_in_the_called_cluster() {
    let path = [
        (Fault::Suspended, Code::TermsSuspended),
        (Fault::EndedByPeer, Code::TermsEnded),
        (Fault::Withheld, Code::TermsNoGateway),
        (Fault::NoTunnelAtSite, Code::TunnelUnsupported),
        (Fault::Maintenance, Code::ApplicationMaintenance),
        (Fault::StoppedSidecar, Code::SidecarDown),
    ];
    let seen = flow(Direction::Inbound, ["ams1/app", "db"], &[(Reason::ConnectFailed, 100)]);
    assert_agreement(&path, &seen, |faults| {
        let mut sample = cluster(|_| {});
        plant_at_destination(&mut sample, faults);
        sample
    });
}

/// `traffic` lists no pair without calls.
#[test]
fn planned_work_without_calls_has_one_code_and_doctor_only_warns() {
    let pair = outbound(Reason::Other, 0);
    let cases: [(Fault, &[&str], Code); 3] = [
        (Fault::Suspended, &[], Code::TermsSuspended),
        (Fault::Maintenance, &["critical"], Code::ApplicationMaintenance),
        (Fault::ScaledToZero, &[], Code::DestinationUnregistered),
    ];
    for (fault, imports, code) in cases {
        let mut sample = caller(imports, &[fault]);
        let row = plant(&mut sample, &[fault], PEER);
        sample.flows.insert("web-sidecar-proxy".to_owned(), Vec::new());
        let hops = traced(&sample, &row, &pair);
        assert_eq!(root_cause(&hops).unwrap().code, code);
        assert_eq!(shown(&sample, Some(row.peering.state), &pair), code);

        let diagnosis = diagnose(&sample, &row, false);
        assert_eq!(peerings::status(&diagnosis), Warning, "{diagnosis:?}");
        assert_eq!(peerings::code(&diagnosis.findings[0]), code, "{diagnosis:?}");
        if fault == Fault::ScaledToZero {
            // Scripts depend on the released verdict and finding.
            assert!(diagnosis.verdict.is_healthy(), "{diagnosis:?}");
            assert!(diagnosis.findings.iter().any(|it| peerings::code(it) == Code::ImportMissing));
        }
        let mut grouped = Causes::new(&[], &Support::default(), predictions(&sample), sample.now());
        grouped.groups[0].apply_trace(&hops);
        let first = surveyed(grouped, &row, &diagnosis);
        assert_start_page_shows(&sample, &first);
        assert_eq!((first.code, first.status), (code, Warning));
    }
}

#[test]
fn topology_and_traffic_name_the_same_cause_of_a_local_call() {
    let failing = |direction, reason| flow(direction, ["web", "db"], &[(reason, 100)]);
    for (sidecar_status, reason, code) in [
        (None, Reason::NoHealthyEndpoint, Code::DestinationMissing),
        (Some("critical"), Reason::NoHealthyEndpoint, Code::SidecarDown),
        (Some("passing"), Reason::ErrorResponse, Code::IntentionMissing),
    ] {
        let mut sample = SampleCluster::empty();
        mesh_service(&mut sample, "web", "passing", &json!([upstream("db", "")]));
        if let Some(status) = sidecar_status {
            mesh_service(&mut sample, "db", status, &json!([]));
        }
        if reason == Reason::ErrorResponse {
            let denied = failing(Direction::Inbound, Reason::Denied);
            sample.flows.insert("db-sidecar-proxy".to_owned(), vec![denied]);
        }
        let seen = failing(Direction::Outbound, reason);
        sample.flows.insert("web-sidecar-proxy".to_owned(), vec![seen.clone()]);
        assert_eq!(shown(&sample, None, &seen), code);
        let pair = listed(&sample);
        assert_eq!((pair.code, pair.status), (code, Broken));
    }
}

#[test]
fn overview_and_topology_agree_on_a_fault_after_the_latest_call() {
    for (faults, status) in
        [(&[][..], Status::Ok), (&[Fault::NoIntention], Broken), (&[Fault::Suspended], Broken)]
    {
        let mut sample = caller(&["passing"], faults);
        plant(&mut sample, faults, PEER);
        let seen = Flow { last_call_age: Duration::from_secs(15), ..outbound(Reason::Other, 0) };
        sample.flows.insert("web-sidecar-proxy".to_owned(), vec![seen.clone()]);
        assert_pages_show(&mut sample, &seen, status);
        for page in ["fra1/overview", "fra1/services/web"] {
            let row = call(&sample.html(page), OUTBOUND);
            assert!(row.to_uppercase().starts_with(&status.to_string()), "{faults:?}: {row}");
        }
    }
}

#[test]
fn deliberate_denials_hide_no_other_fault() {
    let cases: [(Change, Status); 3] = [
        (|_| {}, Status::Ok),
        (stop_second_gateway, Warning),
        (|it| application(it, "critical"), Broken),
    ];
    for (change, status) in cases {
        let mut sample = cluster(change);
        sample.write_config_entry(&intention("deny"));
        let seen = flow(Direction::Inbound, ["ams1/app", "db"], &[(Reason::Denied, 100)]);
        sample.flows.insert("first".to_owned(), vec![seen.clone()]);
        assert_pages_show(&mut sample, &seen, status);
    }
}

#[test]
fn long_cell_shows_its_cause_and_the_rest_on_request() {
    let html = caller(&["critical"], &[Fault::StoppedSidecar]).html("fra1/topology");
    assert!(html.contains("the sidecar of api on node n1 is down.</summary>"), "{html}");
}

#[test]
fn peer_page_gives_its_end_date_once() {
    let mut sample = cluster(|_| {});
    let mut row = plant(&mut sample, &[], PEER);
    let end = model::Timestamp(sample.now().0 + 9 * 86_400 * 1_000_000_000);
    let terms = json!({"Partition": "default", "Name": PEER, "EndsAt": end});
    sample.apply(serde_json::from_value(json!({"PeeringTermsPut": {"terms": terms}})).unwrap());
    row.live.as_mut().unwrap().terms = Reader::new(&sample.store).peering_terms("default", PEER);
    sample.set_peering(&row);
    let content = ReportContent::Diagnoses(vec![diagnose(&sample, &row, false)]);
    let report = Report { kind: ReportKind::Peerings, checked_at: sample.now(), content };
    let text = visible(&sample.data("fra1/peers/ams1").html_with_report(&shell(), Some(&report)));
    for part in [&end.to_string()[..10], "UTC, in 9 days", "ends in 9 days", "Change end date"] {
        assert_eq!(text.matches(part).count(), 1, "{part}: {text}");
    }
    let content =
        ReportContent::Findings(vec![peerings::finding(&diagnose(&sample, &row, false)).unwrap()]);
    let report = Report { kind: ReportKind::Doctor, checked_at: sample.now(), content };
    let text = visible(&sample.data("fra1/overview").html_with_report(&shell(), Some(&report)));
    assert!(text.contains("Change end date"), "{text}");
}

#[test]
fn idle_call_over_a_suspended_peering_is_not_available() {
    let mut sample = cluster(|_| {});
    plant(&mut sample, &[Fault::Suspended], PEER);
    assert!(call(&sample.html("fra1/topology"), INBOUND).starts_with("Blocked"));
}

#[test]
fn router_needs_instances_only_if_its_routes_leave_requests_over() {
    for (prefix, expected) in [("/", 0), ("/v1", 1)] {
        let mut sample =
            cluster(|it| mesh_service(it, "web", "passing", &json!([upstream("sites", "")])));
        sample.write_config_entry(&json!({"Kind": "proxy-defaults", "Name": "global",
            "Config": {"protocol": "http"}}));
        sample.write_config_entry(&json!({"Kind": "service-router", "Name": "sites", "Routes":
            [{"Match": {"HTTP": {"PathPrefix": prefix}}, "Destination": {"Service": "db"}}]}));
        assert_eq!(predictions(&sample).len(), expected, "{prefix}");
    }
}
