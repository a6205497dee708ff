//! Tests the grouping of faults by their cause.

use model::{peering::Finding as Found, tenancy::DEFAULT};
use std::sync::Arc;

use crate::proxies::Silence;
use model::mesh::proxy_status::{ConfigState, ProxyStatus};

use super::*;

fn end(name: &str) -> FlowEnd {
    let (peer, name) = name.split_once('/').unwrap_or(("", name));
    folded_end(&peer.into(), DEFAULT, DEFAULT, name)
}

fn proxy(service: &str, node: &str, state: ConfigState) -> ProxyReport {
    let is_gateway = service == "mesh-gateway";
    ProxyReport {
        node: node.into(),
        partition: DEFAULT.into(),
        namespace: DEFAULT.into(),
        id: format!("{service}-proxy").into(),
        name: service.into(),
        kind: if is_gateway { ServiceKind::MeshGateway } else { ServiceKind::ConnectProxy },
        service: service.into(),
        passes_checks: state == ConfigState::Current,
        last_report: Some(Arc::new(ProxyStatus { state, ..ProxyStatus::default() })),
        reported_at: Some(Timestamp::default()),
        silence: None,
        agentless: false,
        traffic: None,
        certificates: Vec::new(),
    }
}

fn failing(source: &str, destination: &str) -> Call {
    let finding = Finding::new(Code::TrafficConnect, format!("{destination} is unreachable"));
    Call {
        symptom: Some("all fail".into()),
        ..Call::predicted(end(source), end(destination), finding)
    }
}

fn group(proxies: &[ProxyReport], calls: Vec<Call>) -> Causes {
    let reporting_nodes = proxies.iter().map(|it| it.node.folded()).collect();
    let support = Support { reporting_nodes, ..Support::default() };
    Causes::new(proxies, &support, calls, Timestamp::default())
}

/// Returns the code, the status and the affected calls of each finding.
fn describe(causes: Causes) -> Vec<String> {
    let findings = causes.into_findings(&[(end("web"), end("db"))].into());
    let describe = |it: &Finding| {
        let calls = it.effect.split_inclusive('.').next().unwrap_or_default();
        format!("{} {}: {calls}", it.status, it.code)
    };
    findings.iter().map(describe).collect()
}

#[test]
fn only_gateway_explains_the_calls_to_peers_and_their_peering() {
    let calls = || vec![failing("web", "east/api"), failing("job", "north/db"), failing("a", "b")];
    let dead = proxy("mesh-gateway", "n1", ConfigState::Disconnected);
    let mut causes = group(std::slice::from_ref(&dead), calls());
    causes.add_peering(PeeringFault::new(
        &"east".into(),
        Finding::new(Code::PeeringDisconnected, "down"),
        true,
    ));
    let expected = [
        "BROKEN proxy.disconnected: Affects web -> peer:east/api, job -> peer:north/db.",
        "BROKEN traffic.connect: Affects a -> b.",
    ];
    assert_eq!(describe(causes), expected);

    let both = [dead, proxy("mesh-gateway", "n2", ConfigState::Current)];
    assert_eq!(describe(group(&both, calls())).len(), 4);
}

#[test]
fn failed_node_is_one_finding_which_is_broken_once_calls_fail() {
    let failed = |service| ProxyReport {
        silence: Some(Silence::AgentFailed),
        reported_at: None,
        ..proxy(service, "n1", ConfigState::Current)
    };
    let proxies = [failed("api"), failed("web")];
    let idle = describe(group(&proxies, Vec::new()));
    assert_eq!(idle, ["UNKNOWN proxy.agent-failed: Affects web -> db."]);
    let busy = describe(group(&proxies, vec![failing("job", "api")]));
    assert_eq!(busy, ["BROKEN proxy.agent-failed: Affects job -> api, web -> db."]);
}

#[test]
fn dead_gateway_of_a_peer_absorbs_the_untraced_calls_but_no_other_cause() {
    let calls = ["a", "b", "c", "d"].map(|name| failing("web", &format!("east/{name}")));
    let mut causes = group(&[], calls.to_vec());
    let down = |name| Finding::new(Code::GatewayDown, name).in_peer("east");
    let traced = [down("a"), Finding::new(Code::IntentionDenied, "b"), down("c")];
    for (group, hop) in causes.groups.iter_mut().zip(&traced) {
        group.apply_trace(std::slice::from_ref(hop));
    }
    causes.merge(traced.len());
    let expected = [
        "BROKEN gateway.down: Affects web -> peer:east/a, web -> peer:east/c, web -> peer:east/d.",
        "BROKEN intention.denied: Affects web -> peer:east/b.",
    ];
    assert_eq!(describe(causes), expected);
}

#[test]
fn trace_overrules_a_prediction_but_no_observed_failure() {
    let finding = Finding::new(Code::EndpointsMissing, "no instance");
    let calls = vec![Call::predicted(end("web"), end("db"), finding), failing("web", "api")];
    let mut causes = group(&[], calls);
    causes.groups.iter_mut().for_each(|it| it.apply_trace(&[Finding::new(Code::Endpoints, "")]));
    causes.merge(2);
    assert_eq!(describe(causes), ["BROKEN traffic.connect: Affects web -> api."]);
}

#[test]
fn trace_lowers_a_lack_of_endpoints_that_has_ended_for_the_only_caller() {
    let finding = Finding::new(Code::TrafficNoEndpoint, "no endpoint").with_status(Status::Broken);
    let call = |source: &str| Call { finding: finding.clone(), ..failing(source, "east/api") };
    for (calls, traced, expected) in [
        (vec![call("web")], Status::Warning, Status::Warning),
        (vec![call("web")], Status::Broken, Status::Broken),
        (vec![call("web"), call("job")], Status::Warning, Status::Broken),
    ] {
        let mut causes = group(&[], calls);
        causes.groups[0].apply_trace(&[finding.clone().with_status(traced)]);
        causes.merge(1);
        assert_eq!(causes.groups[0].finding.status, expected);
    }
}

#[test]
fn dead_end_is_a_warning_until_it_has_callers() {
    let finding = Finding::new(Code::EndpointsMissing, "no instance");
    let call = |source, is_unused| Call {
        is_unused,
        ..Call::predicted(end(source), end("db"), finding.clone())
    };
    for (is_unused, expected) in [(true, "WARNING upstream.unused"), (false, "BROKEN endpoints")] {
        let mut causes = group(&[], vec![call("web", true), call("job", is_unused)]);
        causes.merge(0);
        let found = describe(causes);
        assert!(found.len() == 1 && found[0].starts_with(expected), "{found:?}");
    }
}

fn status(causes: Causes) -> Status {
    Status::of(&causes.into_findings(&BTreeSet::new()))
}

fn exited(service: &str) -> ProxyReport {
    let state = ConfigState::Disconnected;
    let last_acknowledged_at = Some(Timestamp::default());
    let exit = ProxyStatus { state, stopped: true, last_acknowledged_at, ..ProxyStatus::default() };
    ProxyReport { last_report: Some(Arc::new(exit)), ..proxy(service, "n1", state) }
}

#[test]
fn clean_exit_is_broken_once_the_application_has_outlasted_it() {
    let proxies = [exited("web")];
    let key = (proxies[0].node.clone(), proxies[0].namespace.clone(), proxies[0].id.clone());
    let calling =
        |it| ProxyUsage { was_calling: [(key.clone(), it)].into(), ..ProxyUsage::default() };
    for (usage, broken_from) in [
        (calling(true), Some(20)),
        (ProxyUsage::default(), Some(60)),
        (calling(false), None),
        (ProxyUsage { without_application: [key.clone()].into(), ..calling(true) }, None),
        (ProxyUsage { in_maintenance: [key.clone()].into(), ..calling(true) }, None),
    ] {
        let support = Support { usage, ..Support::default() };
        for second in 0..300 {
            let now = Timestamp::from_millis(second * 1_000);
            let with = |calls| status(Causes::new(&proxies, &support, calls, now));
            let is_broken = broken_from.is_some_and(|from| second >= from);
            let expected = if is_broken { Status::Broken } else { Status::Warning };
            assert_eq!(with(Vec::new()), expected, "second {second} with {support:?}");
            assert_eq!(with(vec![failing("job", "web")]), Status::Broken);
        }
    }
    let killed = [proxy("web", "n1", ConfigState::Disconnected)];
    let idle = Support { usage: calling(false), ..Support::default() };
    assert_eq!(
        status(Causes::new(&killed, &idle, Vec::new(), Timestamp::default())),
        Status::Broken
    );
}

#[test]
fn stopped_agent_fails_the_command_after_two_minutes() {
    for silence in [Silence::AgentFailed, Silence::Expired] {
        let proxies =
            [ProxyReport { silence: Some(silence), ..proxy("web", "n1", ConfigState::Current) }];
        let reporting_nodes = [proxies[0].node.folded()].into();
        let support = Support { reporting_nodes, ..Support::default() };
        let found = [119_999, 120_000, 120_001].map(|millis| {
            let now = Timestamp::from_millis(millis);
            let worst = status(Causes::new(&proxies, &support, Vec::new(), now));
            (worst, worst.exit_code())
        });
        let expected = [(Status::Warning, 0), (Status::Unknown, 3), (Status::Unknown, 3)];
        assert_eq!(found, expected, "{silence:?}");
    }
}

#[test]
fn caller_has_time_to_reconnect_to_its_agent() {
    let proxies = [proxy("web", "n1", ConfigState::NeverConnected)];
    let web = || BTreeSet::from([end("web")]);
    for (reconnecting, expected) in [(web(), Status::Warning), (BTreeSet::new(), Status::Broken)] {
        let usage = ProxyUsage { interrupted: web(), reconnecting, ..ProxyUsage::default() };
        let support = Support { usage, ..Support::default() };
        let causes = Causes::new(&proxies, &support, Vec::new(), Timestamp::default());
        assert_eq!(status(causes), expected);
    }
}

fn peering_fault(verdict: &str, millis: u64, findings: &[Found]) -> PeeringFault {
    let diagnosis = serde_json::json!({
        "Name": "east", "Verdict": verdict, "Summary": "", "Details": [], "Steps": [],
        "Findings": findings, "State": model::PeeringState::Failing, "BrokenForMs": millis,
        "Addresses": [], "Imported": [], "Exported": [],
    });
    PeeringFault::of(&"east".into(), &serde_json::from_value(diagnosis).unwrap()).unwrap()
}

#[test]
fn stream_has_time_to_reconnect_unless_calls_fail() {
    for (millis, found, calls, expected) in [
        (5_000, Found::DialerDisconnected, vec![], Status::Warning),
        (5_000, Found::DialerDisconnected, vec![failing("web", "east/api")], Status::Broken),
        (5_000, Found::Superseded { address: "a".into() }, vec![], Status::Broken),
        (60_000, Found::DialerDisconnected, vec![], Status::Broken),
    ] {
        let mut causes = group(&[], calls);
        causes.add_peering(peering_fault("BROKEN", millis, &[found]));
        assert_eq!(status(causes), expected);
    }
}

#[test]
fn neither_an_idle_import_nor_a_stopped_gateway_hides_failing_writes() {
    let idle = Found::ImportsUncallable { services: Vec::new() };
    let findings = [idle, Found::CannotWrite { reason: String::new() }];
    let mut causes = group(&[exited("mesh-gateway")], Vec::new());
    causes.add_peering(peering_fault("IMPAIRED", 0, &findings));
    assert_eq!(status(causes), Status::Broken);
}

#[test]
fn planned_stop_is_a_warning_until_own_calls_fail() {
    let killed = proxy("api", "n1", ConfigState::Disconnected);
    let exited = exited("api");
    let off =
        ProxyReport { silence: Some(Silence::AgentFailed), reported_at: None, ..killed.clone() };
    let key = (killed.node.clone(), killed.namespace.clone(), killed.id.clone());
    let closed = ProxyUsage { in_maintenance: [key].into(), ..ProxyUsage::default() };
    assert_eq!(status(group(std::slice::from_ref(&killed), Vec::new())), Status::Broken);
    for (proxy, usage) in [(exited, ProxyUsage::default()), (killed, closed.clone()), (off, closed)]
    {
        let (proxies, support) = ([proxy], Support { usage, ..Support::default() });
        let with = |call| status(Causes::new(&proxies, &support, vec![call], Timestamp::default()));
        let stale = Call { finding: Finding::new(Code::TrafficStale, ""), ..failing("api", "db") };
        assert_eq!(with(stale), Status::Warning);
        assert_eq!(with(failing("east/web", "api")), Status::Warning);
        assert_eq!(with(failing("web", "api")), Status::Broken);
    }
}

#[test]
fn spare_covers_a_gateway_and_a_start_but_no_crashed_caller() {
    for (service, state, expected) in [
        ("mesh-gateway", ConfigState::Disconnected, Status::Warning),
        ("web", ConfigState::NeverConnected, Status::Warning),
        ("web", ConfigState::Disconnected, Status::Broken),
        ("mesh-gateway", ConfigState::Unresponsive, Status::Warning),
        ("web", ConfigState::Unresponsive, Status::Broken),
        ("mesh-gateway", ConfigState::Denied, Status::Broken),
    ] {
        let both = [proxy(service, "n1", state), proxy(service, "n2", ConfigState::Current)];
        assert_eq!(status(group(&both, Vec::new())), expected, "{service} {state}");
    }
}

#[test]
fn closed_peering_is_a_warning_until_it_is_called() {
    for code in [Code::PeeringEnded, Code::TermsSuspended] {
        for (is_unused, expected) in [(true, Status::Warning), (false, Status::Broken)] {
            let mut causes = group(&[], vec![Call { is_unused, ..failing("web", "east/api") }]);
            let finding = Finding::new(code.clone(), "");
            causes.add_peering(PeeringFault::new(&"east".into(), finding, true));
            assert_eq!(status(causes), expected);
        }
    }
}

#[test]
fn frozen_proxy_absorbs_the_calls_that_hang() {
    let mut agents = [Finding::new(Code::ProxyFrozen, "frozen")];
    let mut mesh = group(&[], vec![failing("web", "api")]).into_findings(&BTreeSet::new());
    mesh.push(Finding::new(Code::IntentionDenied, "denied"));
    fold_into_frozen(&mut agents, &mut mesh);
    assert!(agents[0].effect.starts_with("Affects web -> api."), "{agents:?}");
    assert_eq!(mesh, [Finding::new(Code::IntentionDenied, "denied")]);
}

#[test]
fn frozen_proxy_is_a_warning_only_while_a_spare_takes_all_of_its_calls() {
    use ConfigState::{Current, Disconnected};
    for (service, spare, hosts, fails, expected) in [
        ("mesh-gateway", Current, &["n1"][..], false, Status::Warning),
        ("mesh-gateway", Current, &["n1"], true, Status::Broken),
        ("mesh-gateway", Current, &["n1", "n2"], false, Status::Broken),
        ("mesh-gateway", Disconnected, &["n1"], false, Status::Broken),
        ("web", Current, &["n1"], false, Status::Broken),
    ] {
        let both = [proxy(service, "n1", Current), proxy(service, "n2", spare)];
        let nodes = ProxyUsage::default().redundant_nodes(&both, Timestamp::default());
        let mut agents =
            Vec::from_iter(hosts.iter().map(|it| Finding::from(Code::ProxyFrozen).on_host(*it)));
        let mesh = Vec::from_iter(fails.then(|| failing("web", "api").finding));
        crate::doctor::harm::settle_frozen(&mut agents, &mesh, &nodes);
        assert_eq!(Status::of(&agents), expected, "{service} {spare} {hosts:?}");
    }
}

#[test]
fn dead_gateway_hides_no_denial() {
    let finding = Finding::new(Code::IntentionDenied, "denied").in_peer("east");
    let dead = proxy("mesh-gateway", "n1", ConfigState::Disconnected);
    let found = describe(group(&[dead], vec![Call { finding, ..failing("web", "east/api") }]));
    assert_eq!(found[0], "BROKEN intention.denied: Affects web -> peer:east/api.");
}

#[test]
fn proxy_that_passes_its_checks_without_a_status_is_no_fault() {
    let silent = ProxyReport {
        last_report: None,
        silence: Some(Silence::NotReported),
        ..proxy("web", "n1", ConfigState::Current)
    };
    let causes = group(&[silent], Vec::new());
    assert_eq!(causes.unsupported, ["web-proxy on node n1"]);
    assert!(describe(causes).is_empty());
}

fn stopped(service: &str, silence: Silence) -> [ProxyReport; 1] {
    let proxy = proxy(service, "N1", ConfigState::NeverConnected);
    [ProxyReport { last_report: None, silence: Some(silence), ..proxy }]
}

#[test]
fn stopped_proxy_of_an_agent_that_cannot_report_is_only_unchecked() {
    for service in ["batch", "mesh-gateway"] {
        for silence in [Silence::NotReported, Silence::Expired] {
            let proxies = stopped(service, silence);
            let causes = Causes::new(&proxies, &Support::default(), vec![], Timestamp::default());
            assert_eq!(causes.unverified, [format!("{service}-proxy on node N1")]);
            assert_eq!(causes.unsupported, causes.unverified);
            assert!(describe(causes).is_empty());
            assert!(describe(group(&proxies, Vec::new()))[0].starts_with("WARNING proxy."));
        }
    }
}

#[test]
fn agent_that_cannot_report_hides_no_failure() {
    let found = |silence, support: &Support, calls| {
        describe(Causes::new(&stopped("api", silence), support, calls, Timestamp::default()))
    };
    let idle = Support::default();
    let called = found(Silence::NotReported, &idle, vec![failing("web", "api")]);
    assert_eq!(called, ["BROKEN traffic.connect: Affects web -> api."]);
    let dead = found(Silence::AgentFailed, &idle, Vec::new());
    assert!(dead[0].starts_with("WARNING proxy.agent-failed"), "{dead:?}");
    let usage = ProxyUsage { interrupted: [end("api")].into(), ..ProxyUsage::default() };
    let busy = Support { usage, ..Support::default() };
    let calling = found(Silence::NotReported, &busy, Vec::new());
    assert_eq!(calling, ["UNKNOWN proxy.unreported: "]);
}

#[test]
fn dead_node_precedes_its_effects_but_no_other_fault() {
    let order = |codes: &[Code]| {
        let mut findings: Vec<_> = codes.iter().map(|it| Finding::new(it.clone(), "")).collect();
        lead_with_dead_nodes(&mut findings);
        findings.iter().map(|it| it.code.as_str()).collect::<Vec<_>>().join(" ")
    };
    let mixed =
        [Code::IntentionDenied, Code::TrafficConnect, Code::ProxyAgentFailed, Code::MemberFailed];
    assert_eq!(order(&mixed), "intention.denied member.failed proxy.agent-failed traffic.connect");
    let unrelated = [Code::IntentionDenied, Code::MemberFailed];
    assert_eq!(order(&unrelated), "intention.denied member.failed");
    let many = [Code::TrafficConnect, Code::MemberFailed, Code::MemberFailed, Code::MemberFailed];
    assert_eq!(order(&many), "member.failed member.failed traffic.connect member.failed");
}

#[test]
fn sites_that_are_off_explain_the_calls_that_a_router_sends_there() {
    let sites: Vec<PeerName> = (0..90).map(|it| format!("site-{it}").as_str().into()).collect();
    let call = |site: &PeerName| {
        let finding = Finding::new(Code::EndpointsUnhealthy, format!("{site} has no endpoint"));
        Call { routed_to: Some(site.clone()), ..Call::predicted(end("web"), end("sites"), finding) }
    };
    let mut causes = group(&[], sites.iter().map(call).collect());
    let down = Finding::new(Code::PeeringDisconnected, "down");
    let faults = sites.iter().map(|site| PeeringFault::new(site, down.clone(), true)).collect();
    for fault in PeeringFault::merge(faults) {
        causes.add_peering(fault);
    }
    let codes: Vec<Code> =
        causes.into_findings(&BTreeSet::new()).into_iter().map(|it| it.code).collect();
    assert_eq!(codes, [Code::PeeringDisconnected]);
}

#[test]
fn effect_has_the_figures_of_the_call_that_failed_first() {
    let call = |source: &str, start: i64| {
        let mut call = failing(source, "api");
        call.finding = call.finding.effect(format!("{start} failed.")).since(Timestamp(start));
        call
    };
    let found = group(&[], vec![call("web", 9), call("job", 5)]).into_findings(&BTreeSet::new());
    assert_eq!(found[0].effect, "Affects web -> api, job -> api. job -> api: 5 failed.");
    assert_eq!(found[0].since, Some(Timestamp(5)));
}

#[test]
fn stream_that_is_down_does_not_change_the_code_of_a_failing_call() {
    for code in [Code::PeeringDown, Code::TermsSuspended] {
        let finding = Finding::new(code.clone(), "call").with_status(Status::Broken);
        let mut call = Call::predicted(end("web"), end("api"), finding);
        call.routed_to = Some("east".into());
        let mut causes = group(&[], vec![call]);
        let down = Finding::new(Code::PeeringUnreachable, "refused");
        causes.add_peering(PeeringFault::new(&"east".into(), down, true));
        assert_eq!(causes.into_findings(&BTreeSet::new())[0].code, code);
    }
}

#[test]
fn frozen_proxy_needs_a_spare_to_which_its_callers_turn() {
    let twin = || BTreeSet::from([("n2".into(), DEFAULT.into(), "gw-proxy".into())]);
    let none = ProxyUsage::default;
    for (kind, usage, expected) in [
        (ServiceKind::MeshGateway, none(), Status::Warning),
        (ServiceKind::IngressGateway, none(), Status::Broken),
        (ServiceKind::ApiGateway, none(), Status::Broken),
        (ServiceKind::MeshGateway, ProxyUsage { in_maintenance: twin(), ..none() }, Status::Broken),
        (
            ServiceKind::MeshGateway,
            ProxyUsage { without_application: twin(), ..none() },
            Status::Broken,
        ),
    ] {
        let both = [("n1", ConfigState::Unresponsive), ("n2", ConfigState::Current)]
            .map(|(node, state)| ProxyReport { kind: kind.clone(), ..proxy("gw", node, state) });
        let now = Timestamp::default();
        assert_eq!(usage.redundant_nodes(&both, now).is_empty(), expected == Status::Broken);
        let support = Support { usage, ..Support::default() };
        assert_eq!(status(Causes::new(&both, &support, Vec::new(), now)), expected, "{kind:?}");
    }
}

#[test]
fn frozen_instances_with_a_failover_are_a_named_warning_until_calls_fail() {
    let both = ["n1", "n2"].map(|node| proxy("api", node, ConfigState::Unresponsive));
    let now = Timestamp::default();
    for (has_failover, fails, expected) in [
        (true, false, Status::Warning),
        (true, true, Status::Broken),
        (false, false, Status::Broken),
    ] {
        let usage = ProxyUsage {
            inbound_only: both.iter().map(key_of).collect(),
            with_failover: has_failover.then(|| end("api")).into_iter().collect(),
            unresponsive: [(key_of(&both[1]), "10.0.0.2:21000".to_owned())].into(),
            ..ProxyUsage::default()
        };
        let nodes = usage.redundant_nodes(&both, now);
        let support = Support { usage, ..Support::default() };
        let calls = Vec::from_iter(fails.then(|| failing("web", "api")));
        let mesh = Causes::new(&both, &support, calls, now).into_findings(&BTreeSet::new());
        assert!(mesh[0].evidence.concat().contains("10.0.0.2:21000"), "{mesh:?}");
        let mut agents = ["n1", "n2"].map(|it| Finding::from(Code::ProxyFrozen).on_host(it));
        crate::doctor::harm::settle_frozen(&mut agents, &mesh, &nodes);
        assert_eq!([Status::of(&mesh), Status::of(&agents)], [expected; 2]);
    }
}

#[test]
fn ended_calls_belong_to_a_suspension_but_not_to_a_lost_stream() {
    let report = |code: Code, is_down: bool| {
        let finding = Finding::new(Code::TrafficEnded, "ended");
        let mut causes = group(&[], vec![Call { finding, ..failing("east/web", "api") }]);
        causes.merge(0);
        causes.add_peering(PeeringFault::new(&"east".into(), Finding::new(code, ""), is_down));
        describe(causes)
    };
    let suspended = report(Code::TermsSuspended, false);
    assert_eq!(suspended, ["WARNING terms.suspended: Affects peer:east/web -> api."]);
    let lost = report(Code::PeeringDisconnected, true);
    assert_eq!(lost[1..], ["WARNING traffic.ended: Affects peer:east/web -> api."]);
}
