//! Compares the diagnosis for every kind of peering finding with `recorded.txt`.
//!
//! A case has its status, verdict and summary, its details (`|`), steps (`$`) and findings (`=`),
//! and the finding of `consul doctor` (`>`). A failure prints the new content of the file.

use std::collections::BTreeSet;

use model::{
    import_quota::{ImportLimits, ImportUsage, OverQuota, QuotaStatus},
    intention::{Caller, Service},
    mesh::proxy_status::{ConfigState, ProxyStatus},
    mesh::traffic::{Direction, FlowEnd, FlowKey, Reason},
    tunnel::{TunnelError, TunnelFailure},
};

use super::{calls::sidecar, gateways::with_gateway, *};
use crate::destination::DestinationQuery;

/// Number of the variants of [`Finding`], which are frozen.
const KINDS: usize = 58;

type Change = fn(&mut Fixture);

fn describe(diagnosis: &Diagnosis) -> String {
    let Diagnosis { verdict, summary, details, steps, findings, .. } = diagnosis;
    let mut lines = vec![format!("{} {verdict:?} {summary}", status(diagnosis))];
    lines.extend(details.iter().map(|it| format!("| {it}")));
    for step in steps {
        let texts =
            [&step.purpose, &step.location, &step.command, &step.remark, &step.peer, &step.host];
        lines.push(format!("$ {texts:?} {}", json!(step.credential)));
    }
    lines.extend(findings.iter().map(|it| format!("= {}", json!(it))));
    if let Some(found) = finding(diagnosis) {
        // The summary and the evidence are abbreviated to references to the lines above.
        let summary = found.summary.replace(summary, "..");
        let position = |line: &String| details.iter().position(|it| it == line).unwrap();
        let evidence: Vec<usize> = found.evidence.iter().map(position).collect();
        let remedy = &found.remedy;
        lines.push(format!("> {} {} {summary} {evidence:?}", found.code, found.status));
        let fix = json!([remedy.text, remedy.place(), remedy.commands(), remedy.credential]);
        lines.push(format!("> {fix}"));
    }
    lines.join("\n") + "\n"
}

fn outages() -> Vec<Diagnosis> {
    let cause = |kind: &str| -> Finding {
        let time = "2026-12-20T00:00:00Z";
        let fields = json!({"Kind": kind, "Address": ADDRESS, "Reason": "why", "Proxy": "p:3128",
            "Begins": time, "Ended": time, "Here": "2026-12-18T00:00:00Z"});
        serde_json::from_value(fields).unwrap()
    };
    let kinds = "NobodyListens NoAnswer Unreachable NoSuchHost ClocksDiffer CertificateEnded \
        Stranger Starting NoPeerThere Forgotten Superseded Refused Lost Silent LocalGatewayFailed \
        ProxyFailed CompetingDialers Other";
    let mut fixture = Fixture::new();
    let mut all: Vec<_> =
        kinds.split(' ').map(|it| fixture.diagnose_dial_failure(cause(it))).collect();
    let awaiting =
        |it: &Fixture, state| it.diagnose("cluster-b", state, ConnectionProbe::AwaitingDialer);
    use PeeringState::{Deleting, Failing, Pending, Terminated};
    all.extend([Pending, Failing, Terminated, Deleting].map(|it| awaiting(&fixture, it)));
    all.push(awaiting(&with_gateway("critical"), Failing));
    let error = TunnelError { cause: TunnelFailure::ProxyRefused, ..TunnelError::default() };
    for other in [with_gateway("critical"), with_gateway("passing"), Fixture::site(0, Some(error))]
    {
        all.push(other.diagnose_dial_failure(cause("LocalGatewayFailed")));
    }
    fixture.import("web", "passing");
    all.push(fixture.diagnose_dial_failure(cause("Forgotten")));
    let both = ConnectionProbe::DialFailed(vec![cause("NobodyListens"), cause("NoAnswer")]);
    all.push(fixture.diagnose("cluster-a", Failing, both));
    all.push(fixture.diagnose_with(
        "cluster-a",
        PeeringState::Active,
        ConnectionProbe::Responsive,
        Some("why"),
    ));
    fixture.export_to("clustr-b", &[("default", "web")]);
    let partition = &"default".into();
    for name in ["clustr-b", "elsewhere", "group:g"] {
        all.push(diagnose_unknown_peer(
            &fixture.store,
            partition,
            &name.into(),
            &["cluster-b".into()],
        ));
    }
    all.push(diagnose_group(partition, &"group:g".into(), all[..2].to_vec()));
    all
}

fn add_caller(fixture: &mut Fixture) {
    let upstream =
        json!({"DestinationName": "web", "DestinationPeer": "cluster-a", "LocalBindPort": 81});
    let mut caller = sidecar("caller", "");
    caller["Proxy"] = json!({"DestinationServiceName": "shop", "Upstreams": [upstream]});
    fixture.register_on(&node(), &caller, &[]);
}

fn import_sidecars(fixture: &mut Fixture, statuses: &[&str]) {
    let Reply::Index(epoch) = fixture.apply(&json!({"ImportBegin": {"id": "a"}})) else { panic!() };
    let name = "web-sidecar-proxy";
    let instance = |status: &&str| {
        let mut proxy = sidecar(status, "");
        proxy["Service"] = json!(name);
        json!({"Node": node(), "Service": proxy, "Checks": [check(status, status, "")]})
    };
    let instances: Vec<Value> = statuses.iter().map(instance).collect();
    let service = json!({"namespace": "default", "name": name, "instances": instances});
    fixture.apply(&json!({"ReplaceImported": {"id": "a", "epoch": epoch, "services": [service]}}));
}

/// Lets the peer reply that no intention allows the call.
fn deny_at_peer(fixture: &mut Fixture) {
    let mut peer = Fixture::exporting_web();
    peer.register_sidecar("envoy", "", "passing");
    let query = DestinationQuery {
        port: None,
        source: Caller { peer: "cluster-b".into(), service: Service::in_default_tenancy("shop") },
        destination: Service::in_default_tenancy("web"),
        datacenter: "dc1".into(),
        default: mesh::DefaultPolicy::Explicit(false),
    };
    let facts = query::Query::run(&query, &Reader::new(&peer.store), &peer.leader);
    fixture.leader.peer_reply = Some(facts.to_reply().into());
}

fn quota(instances: u64, missing: u64, throttled: bool) -> Option<Box<QuotaStatus>> {
    let rejected = (missing > 0).then(|| OverQuota {
        services: vec![model::QualifiedName::in_default_namespace("web")],
        service_count: 1,
        missing: ImportUsage { instances: missing, bytes: 0 },
    });
    let limits = ImportLimits {
        max_instances: Some(10),
        max_bytes: None,
        max_bytes_per_second: Some(1 << 20),
    };
    Some(Box::new(QuotaStatus {
        usage: ImportUsage { instances, bytes: 0 },
        limits,
        rejected,
        throttled,
    }))
}

fn fail_calls(fixture: &mut Fixture, source: Option<&str>) {
    let end = |peer: &str, name: &str| FlowEnd::new(&peer.into(), "default", "default", name);
    let mut flow = crate::traffic::tests::healthy();
    let source = source.map(|it| end("cluster-b", it));
    flow.key = FlowKey {
        direction: Direction::Inbound,
        source,
        destination: Some(end("", "web")),
        port: None,
    };
    flow.latest.failures = [(Reason::ConnectFailed, flow.latest.calls)].into();
    fixture.leader.flows.push(flow);
}

/// Applies each list of changes to a new cluster, and diagnoses its connected `peer`.
fn connected(peer: &str, start: fn() -> Fixture, cases: &[&[Change]]) -> Vec<Diagnosis> {
    let diagnose = |changes: &&[Change]| {
        let mut fixture = start();
        changes.iter().for_each(|change| change(&mut fixture));
        fixture.connected(peer)
    };
    cases.iter().map(diagnose).collect()
}

fn imports() -> Vec<Diagnosis> {
    let plain: Change = |it| it.import("web", "passing");
    let meshed: Change = |it| it.import_sidecar("10.8.0.1", "");
    let reject_token: Change = |fixture| {
        fixture.leader.status =
            Some(ProxyStatus { state: ConfigState::Denied, ..ProxyStatus::default() });
    };
    let cases: &[&[Change]] = &[
        &[plain],
        &[|it| it.observed.write_failure = Some("full".into())],
        &[|it| it.observed.peer_cannot_write = true],
        &[plain, |it| it.observed.is_dns_denied = true, |it| it.observed.is_dns_required = true],
        &[|it| it.leader.gateway_problem = Some(Finding::NoMeshGateway)],
        &[|it| it.leader.gateway_problem = Some(Finding::GatewayBypassed { reason: "why".into() })],
        &[|it| it.import("web", "critical")],
        &[|it| import_sidecars(it, &["critical"])],
        &[|it| import_sidecars(it, &["critical", "passing"])],
        &[|it| it.import_sidecar("10.9.0.1", "127.0.0.1")],
        &[add_caller],
        &[add_caller, plain],
        &[add_caller, meshed, |it| it.fail_dials(1)],
        &[add_caller, meshed, |it| it.fail_dials(2)],
        &[add_caller, meshed, |it| it.dial(1, &DialOutcome::Closed)],
        &[add_caller, meshed, deny_at_peer],
        &[add_caller, meshed, reject_token],
        &[|it| it.leader.import_quota = quota(10, 2, false)],
        &[|it| it.leader.import_quota = quota(9, 0, false)],
        &[|it| it.leader.import_quota = quota(1, 0, true)],
        &[|it| it.leader.export_quota = quota(10, 2, true)],
        &[|it| it.set_terms("cluster-a", json!({"Suspended": true}))],
        &[|it| it.set_terms("cluster-a", json!({"EndsAt": "2026-12-20T00:00:00Z"}))],
        &[|it| it.leader.peer_period.suspended = true],
    ];
    connected("cluster-a", Fixture::upgraded, cases)
}

fn exports() -> Vec<Diagnosis> {
    let meshed: Change = |it| it.register_sidecar("envoy", "", "passing");
    let stopped: Change = |it| it.register_sidecar("other", "", "critical");
    let allow: Change = Fixture::allow_shop;
    let redirect: Change = |fixture| {
        let http = json!({"protocol": "http"});
        fixture.write(&json!({"Kind": "proxy-defaults", "Name": "global", "Config": http}));
        let target = json!({"Service": "api"});
        fixture.write(&json!({"Kind": "service-resolver", "Name": "web", "Redirect": target}));
    };
    let compete: Change = |fixture| {
        fixture.observed.competing_dialers =
            Some(Finding::CompetingDialers { reason: "why".into() });
    };
    let cases: &[&[Change]] = &[
        &[|it| it.export(&["weeb"])],
        &[|it| it.export(&["unlike"])],
        &[|it| it.register("web", "critical", "refused")],
        &[allow],
        &[meshed],
        &[allow, stopped],
        &[allow, meshed, stopped],
        &[allow, meshed, redirect],
        &[allow, |it| it.register_sidecar("envoy", "127.0.0.1", "passing")],
        &[allow, meshed, |it| fail_calls(it, None)],
        &[allow, meshed, |it| fail_calls(it, Some("shop")), |it| fail_calls(it, Some("till"))],
        &[compete],
        &[renew_secret],
    ];
    connected("cluster-b", Fixture::exporting_web, cases)
}

fn renew_secret(fixture: &mut Fixture) {
    let row = json!({"peering": {"ID": "b", "Name": "cluster-b", "State": "ACTIVE"}});
    for command in [
        json!({"PeeringExchange": {"id": "b", "establishment": "t", "pending": "old"}}),
        json!({"PeeringPromote": {"id": "b", "pending": "old", "remote": {"Datacenter": "dc1"}}}),
        json!({"PeeringGenerate": {"peering": row, "establishment": "u"}}),
        json!({"PeeringExchange": {"id": "b", "establishment": "u", "pending": "new"}}),
    ] {
        fixture.apply(&command);
    }
}

fn shared_ca(datacenter: &str) -> Diagnosis {
    Fixture::sharing_a_ca(datacenter).connected("east")
}

#[test]
fn every_kind_of_finding_is_reported_as_recorded() {
    let all = [outages(), imports(), exports(), ["DC3", "a|b"].map(shared_ca).into()].concat();
    let text = all.iter().map(describe).collect::<Vec<_>>().join("\n");
    assert!(text == include_str!("recorded.txt"), "recorded.txt differs from:\n{text}(end)");
    let findings = all.iter().flat_map(|it| &it.findings);
    let kinds: BTreeSet<String> = findings.map(|it| json!(it)["Kind"].to_string()).collect();
    assert_eq!(kinds.len(), KINDS, "{kinds:?}");
}
